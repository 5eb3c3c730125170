"""Fetches all that another of the account's devices holds. A group counts as whole only on evidence."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Container
from math import inf
from typing import TYPE_CHECKING, NamedTuple

import anyio

from kukuri_sidecar.errors import DecodeError, SidecarError, UnknownMember
from kukuri_sidecar.events import AccountFetchingEvent
from kukuri_sidecar.node.topics.joining import Joining
from kukuri_sidecar.notes import Note
from kukuri_sidecar.proto.group.account.core import Account
from kukuri_sidecar.proto.group.account.driver import Plan
from kukuri_sidecar.proto.group.account.status import SPLIT
from kukuri_sidecar.proto.group.keyring import random_bytes
from kukuri_sidecar.proto.history.exchange import SLOW_LINE_S
from kukuri_sidecar.rooms.account.completeness import Completeness, has_all_of
from kukuri_sidecar.rooms.account.driver import NodeDriver
from kukuri_sidecar.rooms.account.giving import FILES_AT_ONCE, PATIENCE_S, answer_s
from kukuri_sidecar.rooms.account.inventory import POLL_S, Inventory
from kukuri_sidecar.rooms.blobs.progress import RequestId
from kukuri_sidecar.rooms.replication.local_copy import LocalCopy
from kukuri_sidecar.rooms.room_files.service import RoomFiles
from kukuri_sidecar.wire.account import Answer, decode_answer, encode_name
from kukuri_sidecar.wire.ids import EndpointId, TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.account.fetching_files import Unreadable

MAX_UNREADABLE = 1_000  # The result names this many files of one group.
ROOMS_AT_ONCE = 4  # Ours: a group that waits must not hold up the others.
ASK_AGAIN_S = 2.0

AWAY = Note(
    "device_unreached",
    "the other device was not reached: keep both online, and resume the group where it is paused",
)
OUTSIDE = Note("not_same_person", "this device is not in the group as the same person: see account.get")
LEFT = Note("group_left", "this device has left or declined the group: enter it again, or give it up")
NO_KEY = Note(
    "person_key_unshared", "the person's key has not reached the account: export it on the other device"
)
LACKING = Note(
    "data_lacking",
    "some messages or values did not arrive: check this device's limits for the group, and health.get",
)
UNSOUND = Note(
    "data_unreadable", "some messages or values cannot be read or saved: see health.get on both devices"
)
UNANSWERED = Note(
    "device_unanswered", "the other device has not said what it holds: keep it online, and update it"
)
WITHHELD = Note(
    "private_messages_withheld",
    "the other device has not handed over all private messages: unlock this one, and release it if it is "
    "held",
)
NO_FILE = Note("file_unfetched", "a file was not fetched ({})")
FAILED = Note("fetch_failed", "{}", "kind")
NO_LIST = Note(
    "file_unfetched_unlisted",
    f"{NO_FILE}, and the other device has not said whether it holds it: update it, and call again",
)
UNREADABLE = Note(
    "files_unreadable",
    "the other device can no longer read a file that it held ({} in all): restore them, or give them up",
    "count",
)


class Outcome(NamedTuple):
    """The whole groups, the others, why, and the files of those groups that lack nothing else."""

    fetched: list[bytes]
    incomplete: list[bytes]
    notes: list[Note]
    unreadable: list[Unreadable]
    has_home: bool = True  # Whether the settings and the sealed keys have arrived.


class _Incomplete(Exception):
    """Its note says why."""

    def __init__(self, note: Note) -> None:
        self.note = note


def require_other_device(rules: Account, device: EndpointId) -> None:
    """Raise unless this device and the other are both in the account."""
    rules.require_writer()
    standing = rules.status().devices.get(device)
    if standing not in ("active", "held") or device == rules.home.device.endpoint_id:
        raise UnknownMember("the account has no other active or held device with this id: see account.get")


class Fetch:
    """One call of `account.fetch`, or one question of the other device about ``only`` some groups."""

    def __init__(
        self,
        driver: NodeDriver,
        rules: Callable[[], Account],
        files: RoomFiles,
        completeness: Completeness,
        device: EndpointId,
        request_id: RequestId,
        only: Container[bytes] | None = None,
    ) -> None:
        self._driver, self._rules, self._files, self._completeness = driver, rules, files, completeness
        self._device, self._request_id, self._only = device, request_id, only
        self._places = anyio.Semaphore(ROOMS_AT_ONCE)
        self._file_places = anyio.Semaphore(FILES_AT_ONCE)
        self._unreadable: dict[bytes, list[Unreadable]] = {}
        self._reasons: dict[bytes, Note | None] = {}
        self._room_count = self._file_count = self._files_done = 0

    async def run(self, work: Callable[[], Awaitable[object]]) -> Outcome:
        """Fetch all groups. ``work`` has the account save its copies of keys."""
        with anyio.move_on_after(PATIENCE_S):  # `account.join` returns before this device is let in.
            while self._driver.home.group.standing == "waiting":  # noqa: ASYNC110
                await anyio.sleep(POLL_S)
        require_other_device(self._rules(), self._device)
        try:
            await self._compare(self._driver.state)
        except _Incomplete as reason:
            rooms = self._completeness.rooms_of(self._device)
            note = reason.note.about(dict.fromkeys(one.hex() for one in rooms), "{note}")
            return Outcome([], rooms, [note], [], has_home=False)
        # The other device may report further groups meanwhile.
        while rooms := [one for one in self._rooms() if one not in self._reasons]:
            await work()
            self._room_count += len(rooms)
            self._tell()
            async with anyio.create_task_group() as tasks:
                for room in rooms:
                    tasks.start_soon(self._try, TopicId(room))
        await work()
        # The device's report that it has left a group can arrive after that group's log has shown it.
        its = self._completeness.rooms_of(self._device)
        self._reasons = {
            room: why for room, why in self._reasons.items() if why is not OUTSIDE or room in its
        }
        names: dict[Note, dict[str, str | None]] = {}
        for one in self._rules().status().rooms:
            lacks_key = one.topic_id in self._reasons and self._completeness.lacks_key(one, self._device)
            if lacks_key and (self._unreadable.pop(one.topic_id, []) or not self._reasons[one.topic_id]):
                self._reasons[one.topic_id] = NO_KEY
            if why := self._reasons.get(one.topic_id):
                names.setdefault(why, {})[one.topic_id.hex()] = one.name
        whole = sorted(room for room, why in self._reasons.items() if not why)
        if UNREADABLE in names:
            names[UNREADABLE.of(sum(map(len, self._unreadable.values())))] = names.pop(UNREADABLE)
        notes = [why.about(some, "in {topics}, {note}") for why, some in names.items()]
        unreadable = [
            one for room in sorted(self._unreadable) for one in self._unreadable[room][:MAX_UNREADABLE]
        ]
        return Outcome(whole, sorted(self._reasons.keys() - whole), notes, unreadable)

    def _rooms(self) -> list[bytes]:
        its = self._completeness.rooms_of(self._device)
        return [one for one in its if self._only is None or one in self._only]

    async def _try(self, room: TopicId) -> None:
        try:
            async with self._places:
                await self._fetch(room)
            self._reasons[room] = None
        except _Incomplete as reason:
            self._reasons[room] = reason.note
        except (SidecarError, DecodeError) as error:
            kind = error.kind if isinstance(error, SidecarError) else "undecodable"
            self._reasons[room] = FAILED.of(kind, shown=[error])
        self._tell()

    async def _fetch(self, room: TopicId) -> None:
        report = self._driver.ledger.rooms.get(room)
        if report and report.state == "left" and room not in self._driver.groups():
            if self._only is None:  # The host is told to enter the group, so it must see it.
                self._driver.ledger.forgotten.discard(room)
            raise _Incomplete(LEFT)
        with anyio.move_on_after(PATIENCE_S):
            while not self._completeness.shares(room, self._device):
                if room not in self._completeness.rooms_of(self._device):
                    break
                if self._device in self._rules().split_from(room):
                    raise _Incomplete(SPLIT)
                await anyio.sleep(POLL_S)
        if not self._completeness.shares(room, self._device):
            raise _Incomplete(OUTSIDE)
        ours = Inventory(self._driver.of(room))
        await self._catch_up(ours)
        question = random_bytes(self._files.context.rng) + ours.digest
        persons = ours.membership.access.own_persons
        answer = await self._ask(ours, question)
        await self._catch_up(ours)
        if persons != ours.membership.access.own_persons:  # Messages that were counted open now.
            ours = Inventory(ours.membership)
            await ours.update()
        unreadable = await self._get_files(ours, question, answer.file_list if answer else b"")
        if not ours.is_sound or (answer and not answer.is_sound):
            raise _Incomplete(UNSOUND)
        if answer is None:
            raise _Incomplete(UNANSWERED)
        if (
            ours.unopened
            and ours.digest != answer.digest
            and not (answer.has_handed and len(ours.opened) >= answer.opened)
        ):
            raise _Incomplete(WITHHELD)
        self._completeness.foreign[self._device, room] = len(ours.unopened)
        if unreadable:
            self._unreadable[room] = unreadable
            raise _Incomplete(UNREADABLE)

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

    async def _ask(self, ours: Inventory, question: bytes) -> Answer | None:
        room = ours.topic.topic_id
        self._rules().require_writer()
        await self._driver.carry_out(Plan(entries={encode_name("ask", room, self._device): question}), {})
        name = encode_name("answer", room, self._files.peers.own_id)
        with anyio.move_on_after(answer_s(ours)):
            while True:
                if (value := self._driver.written_by(self._device).get(name, b"")).startswith(question):
                    return decode_answer(value[len(question) :])
                await anyio.sleep(POLL_S)
        return None

    async def _get_files(self, ours: Inventory, question: bytes, file_list: bytes) -> list[Unreadable]:
        if not ours.files:
            return []
        from kukuri_sidecar.rooms.account.fetching_files import FileFetch

        files = FileFetch(self._files, ours, self._device, self._request_id, self._file_places)
        has_list = bool(file_list) and await files.read_list(question, file_list)
        skipped = self._completeness.skipped[self._device, ours.topic.topic_id] = files.skipped()
        self._file_count += len(ours.files) - len(skipped)
        self._tell()
        await files.run((one for one in ours.files if one not in skipped), self._count_file)
        if files.is_cut_off:
            raise _Incomplete(AWAY)
        if files.failure:
            raise _Incomplete((NO_FILE if has_list else NO_LIST).of(shown=[files.failure]))
        return files.unreadable

    def _count_file(self) -> None:
        self._files_done += 1
        self._tell()

    def _tell(self) -> None:
        counts = len(self._reasons), self._room_count, self._files_done, self._file_count
        self._files.context.emit(AccountFetchingEvent(self._device.hex(), *counts))
