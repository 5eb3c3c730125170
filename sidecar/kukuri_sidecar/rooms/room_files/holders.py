"""The neighbours that may hold one room's files, and how each kind is asked."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from typing import NamedTuple

from kukuri_sidecar.node.topics.admission import is_entitled
from kukuri_sidecar.proto.file_handover import File, Question
from kukuri_sidecar.rooms.room_files.questions import asking
from kukuri_sidecar.rooms.room_files.scanner import Scanner
from kukuri_sidecar.rooms.room_files.shelves import Site
from kukuri_sidecar.rooms.room_files.stakes import is_going, is_party
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.room_files import Hold, Sealing, Status, name_of


class Peer(NamedTuple):
    """What we know of a connected peer."""

    endpoint_id: EndpointId
    is_near: bool  # It is a neighbour in the topic, and a sidecar.
    keeps_files: bool  # It has said so.
    is_keeper: bool  # The group's log or its own proof shows that.
    is_let_in: bool
    is_member: bool


def holders_among(peers: Sequence[Peer], *, is_private: bool) -> tuple[list[EndpointId], list[EndpointId]]:
    """Return the keepers and the members. Only in a public topic is a keeper taken at its word."""
    keepers, members = list[EndpointId](), list[EndpointId]()
    for one in peers:
        if one.is_let_in and (one.is_keeper if is_private else one.keeps_files):
            keepers.append(one.endpoint_id)
        elif one.is_near and one.is_member:
            members.append(one.endpoint_id)
    return keepers, members


class Holders:
    """Implements the core's ``Around``. ``going`` has the devices and persons that leave together with us."""

    def __init__(self, site: Site, room: Scanner) -> None:
        self.going: Collection[bytes] = ()
        self._site, self._room = site, room

    def neighbors(self) -> tuple[Sequence[EndpointId], Sequence[EndpointId]]:
        """Return the keepers and the members that are connected."""
        topic, peers = self._room.topic, self._site.peers
        if not topic.is_open:
            return (), ()
        near = [one for one in topic.join.neighbors if peers.is_sidecar(one)]
        told = [one for one in self._site.keepers_of_files(topic) if peers.connection(one)]
        known = [
            Peer(
                one,
                one in near,
                one in told,
                topic.is_keeper(one),
                topic.access.lets_in(one),
                self._is_member(one),
            )
            for one in dict.fromkeys((*told, *near))
            if peers.is_holder(one)
        ]
        return holders_among(known, is_private=topic.keys is not None)

    def may_hold(self, file: File, member: EndpointId) -> bool:
        """Return whether a member may hear of a file."""
        return not self._goes_too(file, member) and is_party(self._room.topic.access, file.parties, member)

    def may_vouch(self, file: File, peer: EndpointId) -> bool:
        """Return whether a peer that has downloaded a file can give a member's receipt."""
        is_member = self._is_member(peer) and self._site.peers.is_holder(peer)
        return is_member and not self._goes_too(file, peer) and peer not in self.neighbors()[0]

    def takes_copies(self) -> bool:
        """Return whether members fetch a file when they are asked to."""
        return self._room.topic.keys is not None

    def served_bytes(self, peer: EndpointId) -> int:
        """Return a number that changes whenever a peer gets data of any file from us."""
        return self._site.blobs.transfers.uploads.served_bytes(peer)

    async def ask(self, question: Question) -> Status:
        """Return the peer's answer. Raises TransferStalled and the errors of a dial."""
        topic, transfers, file = self._room.topic, self._site.blobs.transfers, question.file
        name = name_of(file.hash, is_collection=file.hash in transfers.store.folders.held)
        held = transfers.store.record(file.hash) if question.kind == "fetch" else None
        hold = None if question.kind == "status" else Hold(held.size if held else None, file.is_for_leave)
        name = Sealing(topic.access).seal_name(name) if topic.keys else name
        async with asking(
            self._site.peers, topic, question.peer, name, wants_data=False, hold=hold
        ) as answer:
            return answer.status

    def _goes_too(self, file: File, device: EndpointId) -> bool:
        return file.is_for_leave and is_going(self._room.topic.access, self.going, device)

    def _is_member(self, peer: EndpointId) -> bool:
        return self._room.topic.is_member(peer) and is_entitled(self._room.topic, peer)
