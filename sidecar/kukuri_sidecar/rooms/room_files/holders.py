"""The neighbours that may hold one room's files, and how each kind is asked."""

from __future__ import annotations

from collections.abc import Collection, Sequence

from kukuri_sidecar.node.topics.admission import is_entitled
from kukuri_sidecar.node.topics.comparison import Comparison
from kukuri_sidecar.proto.file_handover import File, Question
from kukuri_sidecar.rooms.room_files.questions import ANSWER_S, asking
from kukuri_sidecar.rooms.room_files.shelves import Site
from kukuri_sidecar.rooms.room_files.spares import wanted_from
from kukuri_sidecar.rooms.room_files.stakes import is_party
from kukuri_sidecar.rooms.room_files.tracker import Tracker
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.room_files import Hold, Sealing, Status, name_of

FIRST_WITH_SPARES = (0, 11)


class Holders:
    """Implements the core's ``Around``. ``going`` has the devices and persons that leave together with us."""

    def __init__(self, site: Site, room: Tracker) -> None:
        self.going: Collection[bytes] = ()
        self._site, self._room = site, room

    def neighbors(self) -> tuple[Sequence[EndpointId], Sequence[EndpointId]]:
        """Return the keepers and the members that are connected."""
        topic, peers = self._room.topic, self._site.peers
        if not topic.is_open:
            return (), ()
        near = [one for one in topic.join.neighbors if peers.is_sidecar(one)]
        told = [one for one in self._site.keepers_of_files(topic) if peers.connection(one)]
        known = dict.fromkeys((*told, *near))
        keepers = [
            one
            for one in known
            if (topic.is_keeper(one) if topic.keys else one in told) and topic.access.lets_in(one)
        ]
        return keepers, [one for one in near if one not in keepers and self._is_member(one)]

    def may_hold(self, file: File, member: EndpointId) -> bool:
        """Return whether a member may hear of a file."""
        is_going = file.is_for_leave and self.is_going(member)
        return not is_going and is_party(self._room.topic.access, file.parties, member)

    def may_vouch(self, file: File, peer: EndpointId) -> bool:
        """Return whether a peer that has downloaded a file can give a member's receipt."""
        is_going = file.is_for_leave and self.is_going(peer)
        return not is_going and self._is_member(peer) and peer not in self.neighbors()[0]

    def takes_copies(self, member: EndpointId) -> bool:
        """Return whether a member fetches a file when it is asked to."""
        return self._room.topic.keys is not None and not self._is_older(member)

    def served_bytes(self, peer: EndpointId) -> int:
        """Return a number that changes whenever a peer gets data of any file from us."""
        return self._site.blobs.transfers.uploads.served_bytes(peer)

    def is_going(self, device: EndpointId) -> bool:
        """Return whether a device is removed together with us."""
        return device in self.going or (self._room.topic.access.person_of(device) or b"") in self.going

    async def ask(self, question: Question) -> Status:
        """Return the peer's answer. Raises TransferStalled and the errors of a dial."""
        topic, transfers, file = self._room.topic, self._site.blobs.transfers, question.file
        name = name_of(file.hash, is_collection=file.hash in transfers.store.folders.held)
        if question.kind != "status" and self._is_older(question.peer):
            # It knows no such question, but proves as any provider does that it has a file.
            has_file = await transfers.is_offered(wanted_from(question.peer, topic, name, 0, ANSWER_S))
            return Status.HELD if has_file else Status.DROPPED
        held = transfers.store.record(file.hash) if question.kind == "fetch" else None
        hold = None if question.kind == "status" else Hold(held.size if held else None, file.is_for_leave)
        name = Sealing(topic.access).seal_name(name) if topic.keys else name
        async with asking(
            self._site.peers, topic, question.peer, name, wants_data=False, hold=hold
        ) as answer:
            return answer.status

    def _is_member(self, peer: EndpointId) -> bool:
        return self._room.topic.is_member(peer) and is_entitled(self._room.topic, peer)

    def _is_older(self, member: EndpointId) -> bool:
        shown = self._room.topic.part(Comparison).theirs.get(member)
        return shown is not None and shown.version < FIRST_WITH_SPARES
