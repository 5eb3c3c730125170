"""Finds the files that the removal of a connected keeper would lose, by asking it and the other neighbours.

It names only files that it has checked in time. For the others, ``at_risk.py`` has a warning.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

import anyio
from anyio import to_thread

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.file_handover import LAST_POLL_S, PARALLEL_OFFERS, PATIENCE_S, is_orphan
from kukuri_sidecar.rooms.history.steps import PAUSE_S
from kukuri_sidecar.rooms.room_files.holders import Holders
from kukuri_sidecar.rooms.room_files.questions import asking
from kukuri_sidecar.rooms.room_files.scanner import Found, Scanner
from kukuri_sidecar.rooms.room_files.service import RoomFiles
from kukuri_sidecar.rooms.room_files.stakes import is_party
from kukuri_sidecar.wire.blob_request import decode_blob_ticket
from kukuri_sidecar.wire.ids import ID_BYTES, BlobHash, EndpointId
from kukuri_sidecar.wire.private_files import encode_private_ticket, locks_in
from kukuri_sidecar.wire.room_files import Hold, Sealing, Status

READ_S, LONGEST_S = 10.0, 20.0  # Ours: clients give the call 30 s.
MAX_TICKETS = 100  # in one error


class _File(NamedTuple):
    """A file, and one reference to it. ``parties`` may hear of it; None means all members."""

    name: bytes
    ticket: str
    adder: EndpointId
    parties: frozenset[bytes] | None
    is_received: bool  # It came in a private message, so a question would show its receiver to a keeper.


async def only_at(files: RoomFiles, topic: Topic, keeper: EndpointId, *, dry_run: bool) -> list[str]:
    """Return the tickets of up to ``MAX_TICKETS`` such files.

    Those that this device has become spare copies, so that its own leave hands them over.
    """
    scanner = Scanner(topic)
    keepers, members = Holders(files.rooms, scanner).neighbors()
    if keeper not in keepers:
        return []
    search = _Search(files, topic, keeper, [one for one in keepers if one != keeper], members)
    with anyio.move_on_after(LONGEST_S):
        lacking, here = await _orphans(files, scanner)
        orphans = iter(lacking)
        async with anyio.create_task_group() as tasks:
            for _ in range(PARALLEL_OFFERS):
                tasks.start_soon(search.check, orphans)
            for name in () if dry_run else here:
                await files.rooms.begin_handovers().take_over(topic, keeper, name)
    # Another call may have removed a holder meanwhile, counting on this keeper.
    outdated = (ticket for ticket, holder in search.elsewhere.items() if not topic.access.lets_in(holder))
    return [*search.lost, *outdated][:MAX_TICKETS]


async def _orphans(files: RoomFiles, scanner: Scanner) -> tuple[list[_File], list[bytes]]:
    """Of the group's files whose adders have gone, return those that we lack, and the names of the others."""
    latest: dict[bytes, tuple[bytes, list[_File]]] = {}  # by anchor, with the position
    scanner.attach()
    with anyio.move_on_after(READ_S):
        for copy in scanner.copies.values():
            await copy.settle()
        while scanner.is_behind:
            for found in scanner.read():
                before = latest.get(found.anchor)
                if found.position >= before[0] if before else found.tickets:
                    latest[found.anchor] = found.position, list(_files_in(scanner.topic, found))
            await anyio.sleep(PAUSE_S)
    references: dict[bytes, list[_File]] = {}
    for _, named in latest.values():
        for one in named:
            references.setdefault(one.name, []).append(one)
    held, access = await _held(files, list(references)), scanner.topic.access
    orphans = {
        name: min(some, key=lambda one: (one.parties is not None, one.is_received))
        for name, some in references.items()
        if is_orphan(are_adders_in=[access.lets_in(one.adder) for one in some])
    }
    return [one for name, one in orphans.items() if name not in held], [x for x in orphans if x in held]


def _files_in(topic: Topic, found: Found) -> Iterator[_File]:
    access, author, locks = topic.access, EndpointId(found.author), locks_in(found.payload)
    for name, ticket in () if found.is_hidden else found.tickets.items():
        if ticket:
            maker, lock = decode_blob_ticket(ticket)[0].endpoint_id, locks.get(name)
            parties = {*access.own_persons, *access.persons_of(author), *([lock.person] if lock else ())}
            yield _File(
                name,
                encode_private_ticket(lock, ticket) if lock else ticket,
                maker if access.person_of(maker) else author,  # An outsider's file came by its author.
                frozenset(parties) if lock or found.is_private else None,
                found.is_received,
            )


async def _held(files: RoomFiles, names: Sequence[bytes]) -> set[bytes]:
    """A store that does not open holds nothing."""
    with suppress(SidecarError):
        if names and await files.blobs.has_store():
            store = await files.blobs.transfers.loaded()
            return await to_thread.run_sync(
                lambda: {x for x in names if store.is_whole(BlobHash(x[:ID_BYTES]))}
            )
    return set()


class _Search:
    """Has the tickets of the keeper's files, as ``lost`` or with another holder."""

    def __init__(
        self,
        files: RoomFiles,
        topic: Topic,
        keeper: EndpointId,
        keepers: Sequence[EndpointId],
        members: Sequence[EndpointId],
    ) -> None:
        self.lost: list[str] = []
        self.elsewhere: dict[str, EndpointId] = {}
        self._files, self._topic = files, topic
        self._keeper, self._keepers, self._members = keeper, keepers, members
        self._silent: set[EndpointId] = set()

    async def check(self, orphans: Iterator[_File]) -> None:
        for file in orphans:
            if len(self.lost) < MAX_TICKETS and await self._keeps(self._keeper, file):
                if holder := await self._other_holder(file):
                    self.elsewhere[file.ticket] = holder
                else:
                    self.lost.append(file.ticket)

    async def _other_holder(self, file: _File) -> EndpointId | None:
        for peer in self._keepers:
            if await self._keeps(peer, file):
                return peer
        for peer in self._members:
            if is_party(self._topic.access, file.parties, peer) and await self._holds(peer, file):
                return peer
        return None

    async def _keeps(self, keeper: EndpointId, file: _File) -> bool:
        """A keeper of files is taken to have one about which it must not be asked."""
        if file.is_received:
            return keeper in self._files.rooms.keepers_of_files(self._topic)
        return await self._ask(keeper, file, None) is Status.HELD

    async def _holds(self, member: EndpointId, file: _File) -> bool:
        """The flag of a leave tells the member that it cannot count on us for this file."""
        hold, deadline = Hold(None, is_leaving=True), anyio.current_time() + PATIENCE_S
        while (status := await self._ask(member, file, hold)) is Status.WANTED:
            if anyio.current_time() >= deadline:
                break
            await anyio.sleep(LAST_POLL_S)
        return status is Status.HELD

    async def _ask(self, peer: EndpointId, file: _File, hold: Hold | None) -> Status | None:
        if peer not in self._silent:
            with suppress(SidecarError):
                peers, name = self._files.peers, Sealing(self._topic.access).seal_name(file.name)
                async with asking(peers, self._topic, peer, name, wants_data=False, hold=hold) as answer:
                    return answer.status
            self._silent.add(peer)
        return None
