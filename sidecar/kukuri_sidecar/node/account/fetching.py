"""Fetches all that another of the account's devices holds. A group counts as whole only on evidence."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from math import inf

import anyio

from kukuri_sidecar.common_types import MAX_BLOB_BYTES
from kukuri_sidecar.errors import DecodeError, SidecarError, UnknownMember
from kukuri_sidecar.events import AccountFetchingEvent
from kukuri_sidecar.node.account.completeness import Completeness, has_all_of
from kukuri_sidecar.node.account.driver import NodeDriver
from kukuri_sidecar.node.account.giving import PATIENCE_S, answer_s
from kukuri_sidecar.node.account.inventory import POLL_S, Inventory
from kukuri_sidecar.node.blobs.progress import RequestId
from kukuri_sidecar.node.blobs.wanted import Wanted
from kukuri_sidecar.node.replication.local_copy import LocalCopy
from kukuri_sidecar.node.room_files.service import RoomFiles
from kukuri_sidecar.node.topics.joining import Joining
from kukuri_sidecar.proto.group.account.core import Account
from kukuri_sidecar.proto.group.account.driver import Plan
from kukuri_sidecar.proto.group.keyring import random_bytes
from kukuri_sidecar.proto.history.exchange import SLOW_LINE_S
from kukuri_sidecar.wire.account import Answer, decode_answer, encode_name
from kukuri_sidecar.wire.addr import PeerHint
from kukuri_sidecar.wire.blob_request import decode_blob_ticket, names_collection
from kukuri_sidecar.wire.ids import EndpointId, TopicId

ROOMS_AT_ONCE = 4  # Ours: a group that waits must not hold up the others.
ASK_AGAIN_S = 2.0

AWAY = "the other device was not reached: keep both online, and resume the group where it is paused"
OUTSIDE = "this device is not in the group as the same person: see account.get"
LEFT = "this device has left or declined the group: enter it with account.add"
NO_KEY = "the person's key has not reached the account: export it on the other device"
LACKING = "some messages or values did not arrive: check this device's limits for the group, and health.get"
UNSOUND = "some messages or values cannot be read or saved: see health.get on both devices"
UNANSWERED = "the other device has not said what it holds: keep it online, and update it"
WITHHELD = (
    "the other device has not handed over all private messages: unlock this one, and release it if it is held"
)
NO_FILE = "a file was not fetched, which the other device may lack too ({})"


class _Incomplete(Exception):
    """Its text says why."""


class Fetch:
    """One call of `account.fetch`."""

    def __init__(
        self,
        driver: NodeDriver,
        rules: Callable[[], Account],
        files: RoomFiles,
        completeness: Completeness,
        device: EndpointId,
        request_id: RequestId,
    ) -> None:
        self._driver, self._rules, self._files, self._completeness = driver, rules, files, completeness
        self._device, self._request_id = device, request_id
        self._places = anyio.Semaphore(ROOMS_AT_ONCE)
        self._reasons: dict[bytes, str | None] = {}
        self._room_count = self._file_count = self._files_done = 0

    async def run(self, work: Callable[[], Awaitable[object]]) -> tuple[list[bytes], list[bytes], str | None]:
        """Return the whole groups, the others, and why. ``work`` has the account save its copies of keys."""
        with anyio.move_on_after(PATIENCE_S):  # `account.join` returns before this device is let in.
            while self._driver.home.group.standing == "waiting":  # noqa: ASYNC110
                await anyio.sleep(POLL_S)
        self._rules().require_writer()
        standing = self._rules().status().devices.get(self._device)
        if standing not in ("active", "held") or self._device == self._files.peers.own_id:
            raise UnknownMember(
                "the account has no other active or held device with this id: see account.get"
            )
        try:
            await self._compare(self._driver.state)
        except _Incomplete as reason:
            return [], self._completeness.rooms_of(self._device), str(reason)
        # The other device may report further groups meanwhile.
        while rooms := [one for one in self._completeness.rooms_of(self._device) if one not in self._reasons]:
            await work()
            self._room_count += len(rooms)
            self._tell()
            async with anyio.create_task_group() as tasks:
                for room in rooms:
                    tasks.start_soon(self._try, TopicId(room))
        await work()
        names: dict[str, list[str]] = {}
        for one in self._rules().status().rooms:
            if one.topic_id in self._reasons and self._completeness.lacks_key(one, self._device):
                self._reasons[one.topic_id] = self._reasons[one.topic_id] or NO_KEY
            if why := self._reasons.get(one.topic_id):
                names.setdefault(why, []).append(repr(one.name or one.topic_id.hex()))
        whole = sorted(room for room, why in self._reasons.items() if not why)
        note = "; ".join(f"in {', '.join(some)}, {why}" for why, some in names.items())
        return whole, sorted(self._reasons.keys() - whole), note or None

    async def _try(self, room: TopicId) -> None:
        try:
            async with self._places:
                await self._fetch(room)
            self._reasons[room] = None
        except (_Incomplete, SidecarError, DecodeError) as reason:
            self._reasons[room] = str(reason)
        self._tell()

    async def _fetch(self, room: TopicId) -> None:
        report = self._driver.ledger.rooms.get(room)
        if report and report.state == "left" and room not in self._driver.groups():
            raise _Incomplete(LEFT)
        with anyio.move_on_after(PATIENCE_S):
            while not self._completeness.shares(room, self._device):  # noqa: ASYNC110
                await anyio.sleep(POLL_S)
        if not self._completeness.shares(room, self._device):
            raise _Incomplete(OUTSIDE)
        ours, answer = Inventory(self._files.groups.open[room], self._files), None
        await self._catch_up(ours)
        # Version 0.6.0 neither copies labels nor answers, but its handover may come while we wait.
        must_answer = any(one.startswith(b"label/") for one in self._driver.written_by(self._device))
        if must_answer or ours.unopened:
            persons = ours.membership.access.own_persons
            answer = await self._ask(ours)
            await self._catch_up(ours)
            if persons != ours.membership.access.own_persons:  # Messages that were counted open now.
                ours = Inventory(ours.membership, self._files)
                await ours.update()
        await self._get_files(ours)
        if not ours.is_sound or (answer and not answer.is_sound):
            raise _Incomplete(UNSOUND)
        if answer is None:
            if must_answer or ours.unopened:
                raise _Incomplete(UNANSWERED)
        elif (
            ours.unopened
            and ours.digest != answer.digest
            and not (answer.has_handed and len(ours.opened) >= answer.opened)
        ):
            raise _Incomplete(WITHHELD)
        self._completeness.foreign[self._device, room] = len(ours.unopened)

    async def _catch_up(self, ours: Inventory) -> None:
        for copy in ours.copies.values():
            await self._compare(copy)
        await ours.update()
        for copy in ours.copies.values():
            await copy.flush()

    async def _compare(self, copy: LocalCopy) -> None:
        """Wait for a whole pass over the device's store that begins after this call."""
        device, exchange, asked_at = self._device, copy.exchange, -inf
        since = moved_at = anyio.current_time()
        most_bytes, has_failed = exchange.store.size_bytes, False
        while not has_all_of(copy, device, since):
            now, partner = anyio.current_time(), exchange.partners.get(device)
            # Pages for other groups count while we wait our turn, but a full store gets pages for ever.
            has_failed |= bool(partner and partner.result and partner.started_at >= since)
            if partner and (exchange.store.size_bytes > most_bytes or not has_failed):
                moved_at = max(moved_at, exchange.lines.paged_at(device))
            most_bytes = max(most_bytes, exchange.store.size_bytes)
            if not copy.topic.is_open or now >= moved_at + SLOW_LINE_S:
                raise _Incomplete(LACKING if partner and has_failed else AWAY)
            if now >= asked_at + ASK_AGAIN_S and not (partner and partner.is_fetching):
                asked_at = now
                if partner is None:  # In a large group it need not be our neighbour.
                    copy.topic.part(Joining).call(device)
                exchange.fetch_from(device, now)
                copy.wake()
            await anyio.sleep(POLL_S)

    async def _ask(self, ours: Inventory) -> Answer | None:
        room, question = ours.topic.topic_id, random_bytes(self._files.context.rng) + ours.digest
        self._rules().require_writer()
        await self._driver.carry_out(Plan(entries={encode_name("ask", room, self._device): question}), {})
        name = encode_name("answer", room, self._files.peers.own_id)
        with anyio.move_on_after(answer_s(ours)):
            while True:
                if (value := self._driver.written_by(self._device).get(name, b"")).startswith(question):
                    return decode_answer(value[len(question) :])
                await anyio.sleep(POLL_S)
        return None

    async def _get_files(self, ours: Inventory) -> None:
        self._file_count += len(ours.files)
        failure = None
        for ticket, lock in ours.files.values():
            self._tell()
            addr, blob_hash = decode_blob_ticket(ticket)
            wanted = Wanted(
                hash=blob_hash,
                ticket_peer=PeerHint(addr.endpoint_id, (), ()),
                peers=[PeerHint(self._device, (), ())],
                topic_id=ours.topic.topic_id,
                target=None,
                overwrite=False,
                max_bytes=MAX_BLOB_BYTES,
                timeout_s=PATIENCE_S,
                request_id=self._request_id,
                is_collection=names_collection(ticket),
                lock=lock,
            )
            try:
                await self._files.get(wanted)
                self._files_done += 1
            except SidecarError as error:
                failure = error.message
                if self._device not in self._files.peers.links.peers:
                    raise _Incomplete(AWAY) from error
        if failure:
            raise _Incomplete(NO_FILE.format(failure))

    def _tell(self) -> None:
        counts = len(self._reasons), self._room_count, self._files_done, self._file_count
        self._files.context.emit(AccountFetchingEvent(self._device.hex(), *counts))
