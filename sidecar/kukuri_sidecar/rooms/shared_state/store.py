"""One topic's shared state in SQLite. Memory holds only its totals."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterable, Iterator, Sequence
from contextlib import suppress
from copy import copy
from functools import lru_cache
from math import inf
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError, SidecarError
from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.node.storage.database import ERRORS, Database, Values, in_bulk
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.proto.history.state_exchange import WRITE
from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.rooms.replication import sums
from kukuri_sidecar.rooms.replication.sql_store import BYTES_PER_WORK, READ_BYTES, WORK_PER_QUERY, SqlStore
from kukuri_sidecar.rooms.shared_state.gone import NOBODY, Gone, author_of
from kukuri_sidecar.rooms.shared_state.layouts import Layouts, Picked
from kukuri_sidecar.rooms.shared_state.merge import (
    WRITE_OF,
    Batch,
    Merge,
    Merged,
    Opened,
    Totals,
    checked,
    stored_write,
)
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.envelope import Envelope
from kukuri_sidecar.wire.history import SeqRange, time_of
from kukuri_sidecar.wire.state import (
    MAX_VALUES_BYTES,
    TAG_BYTES,
    Write,
    last_stamp,
    open_item,
    own_prefix,
    parse_write,
    slot_of,
    value_of,
)

PAGE_BYTES = 384 << 10  # A page of entries ends once its keys and values have this size.
# It also ends after scanning or loading this much of the writes that hold them, to free the event loop.
SCANNED_BYTES, LOADED_BYTES = 4 << 20, 48 << 20
ENTRY_BYTES = 150  # What an entry takes in JSON besides its key and value.
SAMPLED_ENTRIES = 1_000
INDEX_SLOTS, INDEX_KEYS = 4_096, 64  # One step of ``index_keys`` looks at so many slots, and opens so many.

_PREFIX_BYTES = len(own_prefix(bytes(32)))
_POSITIONS = "SELECT slot, position FROM slots JOIN entries USING (arrival) WHERE slot IN ({})"
_INDEXED = "SELECT key, arrival, slot, size FROM slots WHERE key >= ? AND key < ? ORDER BY key {} LIMIT ?"
_STORED = "SELECT position FROM entries WHERE kind = 0 AND position IN ({})"
_IN_RANGE = "FROM entries WHERE kind = ? AND position >= ? AND position < ? ORDER BY position DESC LIMIT ?"


class Entry(NamedTuple):
    """A key with its value, and the envelope of its write."""

    key: bytes
    value: bytes
    envelope: Envelope


class Replaced(NamedTuple):
    """A value that is kept because a late write of ``device`` has replaced it."""

    number: int
    entry: Entry
    device: bytes
    brought_by: bytes
    until_ms: int
    is_superseded: bool


def _entry_bytes(key: bytes, body_bytes: int) -> int:
    """The key counts twice, as JSON may escape it, and the body has it once."""
    return len(key) + body_bytes + ENTRY_BYTES


class StateStore(SqlStore):
    """Implements ``proto.history.store.Store``."""

    DAMAGE_WARNING = (
        "a topic's state file is damaged ({}); its intact entries are used, and neighbours supply the rest"
    )
    KEEPS_DAMAGED_FILE = False  # It would keep the values that are deleted later.
    limits = HistoryLimits.forever()  # The exchange is to look at every write, as any may replace a value.
    has_evicted = False

    def __init__(self, database: Database, access: TopicAccess, wall_ms: WallMs, layouts: Layouts) -> None:
        super().__init__(database)
        self.totals = Totals()
        self.version = 0  # Counts the events that have told the host of changes.
        self.is_merging = False
        self.was_indexed = False  # Whether ``check_index`` has found a key for every value.
        # Once these have changed, the next commit saves them in the totals.
        self.sent: tuple[int, bytes] | None = None  # An arrival number, and its holders.
        self.orphans: bytes | None = None
        self.writers: tuple[bytes, ...] = ()  # And these. Unlike the totals, they outlast a repair.
        self.is_partial: bool | None = None  # And this, which is None until the totals have been read.
        self.on_locked: Callable[[], None] = lambda: None  # A read has left out what we lack the secret of.
        self._hidden_persons = frozenset[bytes]()
        self._hidden_prefixes = frozenset[bytes]()
        self._access = access
        self._layouts = layouts
        self._wall_ms = wall_ms

    def load(self) -> None:
        """Read the totals, again after any failure."""
        self.is_readable = True
        self.totals = self._read_totals(Totals) or self.totals
        if self.is_partial is None and self.is_readable:
            self.is_partial = self.totals.is_partial
        self.writers = self.writers or self.totals.writers
        # Numbers begin at the time in microseconds, so they also grow across a file that was lost.
        self.totals.last = self.totals.last or 1000 * self._wall_ms()

    def shows_untold(self) -> bool:
        """Return whether reads find a commit that we have not been told of yet."""
        in_file = self._read_totals(Totals) if self.database.is_committing else None
        return in_file is not None and in_file.last > self.totals.last

    # --- for the host --------------------------------------------------------------------------------------

    def hide(self, persons: frozenset[bytes]) -> bool:
        """Have ``entries`` leave out the personal keys of just these persons; return whether that is new."""
        if persons == self._hidden_persons:
            return False
        self._hidden_persons, self._hidden_prefixes = persons, _prefixes_of(persons)
        return True

    def hides(self, key: bytes) -> bool:
        """Return whether this is a personal key of a hidden person."""
        return key[:_PREFIX_BYTES] in self._hidden_prefixes

    def entries(
        self, low: bytes, high: bytes, limit: int, *, reverse: bool, with_hidden: bool = False
    ) -> tuple[list[Entry], bool]:
        """Return the first entries with keys in a range that excludes ``high``, and whether more follow."""
        entries, locked = list[Entry](), set[int]()
        size = scanned = loaded = 0
        try:
            for rows, slots in self._indexed(low, high, limit + 1, reverse=reverse, with_hidden=with_hidden):
                writes: dict[int, Picked] = {}
                for key, arrival, slot, body_bytes in rows:
                    if len(entries) == limit:
                        return entries, True
                    if arrival in locked:
                        continue
                    is_spent = arrival not in writes and (scanned > SCANNED_BYTES or loaded > LOADED_BYTES)
                    if entries and (is_spent or size + _entry_bytes(key, body_bytes) > PAGE_BYTES):
                        return entries, True
                    if (write := writes.get(arrival)) is None:
                        found = self.database.query(WRITE_OF, (arrival,))
                        write = writes[arrival] = self._layouts.pick(
                            found[0] if found else None, slots[arrival]
                        )
                        scanned, loaded = scanned + write.scanned_bytes, loaded + len(found[0][2])
                        if self._access.is_locked(write.envelope):
                            self.on_locked()
                            locked.add(arrival)
                            if self._access.secret_count:
                                continue
                            return entries, False
                    value = value_of(self._access, write.envelope, write.items[slot], key)
                    if value is None:
                        raise sqlite3.DatabaseError("a key without its value")
                    size += _entry_bytes(key, body_bytes)
                    entries.append(Entry(key, value, write.envelope))
        except ERRORS as exc:
            self._fail(exc)
        return entries, False

    def _indexed(
        self, low: bytes, high: bytes, step: int, *, reverse: bool, with_hidden: bool
    ) -> Iterator[tuple[list[Values], dict[int, list[bytes]]]]:
        """Yield the index a page at a time, with the slots that the page needs of each write."""
        read = _INDEXED.format("DESC" if reverse else "ASC")
        while self.is_readable:
            rows, slots, size = list[Values](), dict[int, list[bytes]](), 0
            skipped = b""
            with self.database.cursor(read, (low, high, step)) as found:
                for row in found:
                    key, arrival, slot, body_bytes = row
                    if not (
                        isinstance(key, bytes) and isinstance(slot, bytes) and isinstance(body_bytes, int)
                    ):
                        raise sqlite3.DatabaseError("a value of another type")
                    if not with_hidden and self.hides(key):
                        skipped = key[:_PREFIX_BYTES]
                        break
                    rows.append(row)
                    slots.setdefault(arrival, []).append(slot)
                    if (size := size + _entry_bytes(key, body_bytes)) > PAGE_BYTES:
                        break
            yield rows, slots
            if skipped:  # One seek passes all keys of that person, however many there are.
                low, high = (low, skipped) if reverse else (skipped + b"\xff", high)
            elif len(rows) < step and size <= PAGE_BYTES:
                return
            else:
                low, high = (low, rows[-1][0]) if reverse else (rows[-1][0] + b"\0", high)

    def check_index(self) -> None:
        """Set ``was_indexed``, if one step can tell. A failure is left to ``index_keys``."""
        read = "SELECT count(*), total(key IS NULL AND size) FROM (SELECT key, size FROM slots LIMIT ?)"
        self.was_indexed = False
        if self.is_writable and not self.database.is_committing:
            with suppress(*ERRORS):
                ((slots, keyless),) = self.database.query(read, (INDEX_SLOTS,))
                self.was_indexed = slots < INDEX_SLOTS and not keyless

    def index_keys(self, after: bytes, done: Callable[[bool | None], None]) -> bytes | None:
        """Index the next values that were locked when they were stored; return where to go on, if anywhere.

        ``done`` is called only if there is something to commit.
        """
        step = "(SELECT * FROM slots WHERE slot > ? ORDER BY slot LIMIT ?)"
        read = f"SELECT slot, arrival FROM {step} WHERE key IS NULL AND size ORDER BY slot LIMIT ?"  # noqa: S608
        keys: list[tuple[bytes, bytes]] = []

        def change(sql: sqlite3.Connection) -> bool:
            sql.executemany("UPDATE slots SET key = ? WHERE slot = ?", keys)
            return True

        try:
            found = self.database.query(read, (after, INDEX_SLOTS, INDEX_KEYS))
            for slot, arrival in found:
                write = self._layouts.pick(
                    next(iter(self.database.query(WRITE_OF, (arrival,))), None), [slot]
                )
                if self._access.is_locked(write.envelope):
                    self.on_locked()
                if opened := open_item(self._access, write.envelope, write.items[slot]):
                    keys.append((opened[0], slot))
            found = found or self.database.query(f"SELECT max(slot) FROM {step}", (after, INDEX_SLOTS))  # noqa: S608
        except ERRORS as exc:
            self._fail(exc)
            return after
        if keys:
            self.database.commit(change, done)
        last: bytes | None = found[-1][0]
        return last

    def arrived(self, after: int, limit: int) -> list[tuple[int, Write]]:
        """Return the first writes whose arrival numbers are above ``after``; fewer if they are large."""
        read = "SELECT arrival, position, checksum, write FROM entries WHERE arrival > ? ORDER BY 1 LIMIT ?"
        rows: list[tuple[int, Write]] = []
        size = 0
        try:
            with self.database.cursor(read, (after, limit)) as found:
                for arrival, *columns in found:
                    rows.append((arrival, stored_write(columns)))
                    if (size := size + len(columns[2])) >= READ_BYTES:
                        break
        except ERRORS as exc:
            self._fail(exc)
        return rows

    def saved_sent(self) -> tuple[int, bytes]:
        """Return the arrival number up to which our writes are elsewhere, and their encoded holders."""
        return self.totals.sent, self.totals.holders

    def saved_orphans(self) -> bytes:
        """Return what ``Orphans`` has saved."""
        return self.totals.orphans

    def written_by(
        self, ids: Container[bytes], after: int, limit: int, *, with_hidden: bool = False
    ) -> tuple[list[tuple[int, bytes]], int]:
        """Return arrival and position of their next writes that a host sees, and how far we looked."""
        read = "SELECT arrival, substr(write, 1, 40) FROM entries WHERE arrival > ? ORDER BY 1 LIMIT ?"
        heads = [one for one in self._query(read, (after, limit)) if one[0] <= self.last]
        first = next((at for at, head in heads if author_of(head) in ids), None)
        if first is None:
            return [], heads[-1][0] if heads else self.last
        writes = [(at, one) for at, one in self.arrived(first - 1, limit) if at <= self.last]
        own = [
            (at, one.position)
            for at, one in writes
            if one.envelope.author in ids and (with_hidden or self._is_shown(one))
        ]
        return own, writes[-1][0] if writes else self.last

    def _is_shown(self, write: Write) -> bool:
        """Hidden keys are personal ones, are never deleted, and have writes of their own."""
        if any(len(one.slot) == TAG_BYTES or not one.has_value for one in write.items):
            return True
        values = (open_item(self._access, write.envelope, one) for one in write.items if one.body)
        return self._access.is_locked(write.envelope) or next(values, None) is not None

    def replaced(self, whose: bytes, after: int, limit: int) -> tuple[list[Replaced], int | None]:
        """Return kept values that fit into one write, and ``after`` for the next page if there is one."""
        read = (
            "SELECT id, slot, position, device, brought_by, until_ms, write FROM replaced "
            "WHERE id > ? AND ? IN (x'', device, person) ORDER BY id"
        )
        page, size = list[Replaced](), 0
        if not (self.is_readable and self.totals.gone):
            return page, None
        try:
            with self.database.cursor(read, (after, whose)) as found:
                for number, slot, position, device, peer, until_ms, content in found:
                    if entry := self._opened(content):
                        size += len(entry.value)
                        if page and (len(page) == limit or size > MAX_VALUES_BYTES):
                            return page, page[-1].number
                        is_superseded = self.position_of(slot) != position
                        page.append(Replaced(number, entry, device, peer, until_ms, is_superseded))
        except ERRORS as exc:
            self._fail(exc)
        return page, None

    def expiring(self, limit: int) -> list[tuple[int, int]]:
        """Return (number, time) of the kept values that expire first."""
        read = "SELECT id, until_ms FROM replaced ORDER BY until_ms LIMIT ?"
        return self._query(read, (limit,)) if self.totals.gone else []

    def _opened(self, content: bytes) -> Entry | None:
        try:
            write = parse_write(content)
        except (DecodeError, TypeError):
            return None
        opened = open_item(self._access, write.envelope, write.items[0])
        return Entry(*opened, write.envelope) if opened else None

    def hidden(self, owner: bytes, key: bytes) -> bytes | None:
        """Return the value of a key that hosts do not see, and that is therefore not in the index of keys."""
        slot = slot_of(self._access, owner, key)
        position = self.position_of(slot)
        for row in self.rows(WRITE, position, position + b"\0", 1) if position else ():
            write = parse_write(row.content)
            for item in (one for one in write.items if one.slot == slot and one.body):
                return value_of(self._access, write.envelope, item, key)
        return None

    def has_write_of(self, key: bytes) -> bool:
        """Return whether a key has a value, a deletion marker, or a value that is hidden."""
        owner = key[1 : _PREFIX_BYTES - 1] if key.startswith(b"~") else b""
        try:
            return bool(self.position_of(slot_of(self._access, bytes.fromhex(owner.decode()), key)))
        except (ValueError, SidecarError):  # It names no owner, or this device has no secret yet.
            return False

    def position_of(self, slot: bytes) -> bytes:
        """Return the position of the write that holds a slot, or nothing."""
        return next((row[1] for row in self._query(_POSITIONS.format("?"), (slot,))), b"")

    def stamps_of(self, slots: Iterable[bytes]) -> dict[bytes, int]:
        """Return the stamps of the writes that hold these slots."""
        reads = in_bulk(_POSITIONS, [(slot,) for slot in slots])
        return {slot: time_of(position) for read in reads for slot, position in self._query(*read)}

    def has_values_of(self, size_bytes: int) -> bool:
        """Return False if a short look shows that deleting all entries would free less than this."""
        sizes = self._query("SELECT size FROM slots WHERE key >= x'' LIMIT ?", (SAMPLED_ENTRIES,))
        return len(sizes) == SAMPLED_ENTRIES or sum(size for (size,) in sizes) >= size_bytes

    def merge(
        self,
        batches: Sequence[Batch],
        done: Callable[[list[list[Merged]] | None], None],
        gone: Gone = NOBODY,
        forget: Sequence[int] = (),
    ) -> None:
        """Commit what the writes change, and ``forget`` kept values. ``done`` gets None if the disk fails."""
        totals, file = copy(self.totals), self.database.file
        is_group, is_keeper = self._access.has_persons, self._access.name == "keeper"
        sent, totals.holders = self.sent or self.saved_sent()
        totals.sent, totals.is_partial = min(sent, totals.last), bool(self.is_partial)
        totals.orphans = self.orphans or totals.orphans
        has_news = totals != self.totals
        totals.writers = self.writers

        def change(sql: sqlite3.Connection) -> list[list[Merged]]:
            merge = Merge(sql, totals, gone, is_group=is_group, is_keeper=is_keeper)
            merge.forget(forget)
            results = merge.add(batches)
            merge.close(has_new_totals=has_news)
            if merge.has_replaced:
                file.erased()
            else:
                file.only_added()
            return results

        def committed(results: list[list[Merged]] | None) -> None:
            if results is not None:
                self.totals = totals
            done(results)

        if self.is_writable:
            self.database.commit(change, committed)
        else:
            done(None)

    async def salvage(self, rows: Sequence[Values]) -> bool:
        """Also take a write whose other values have been replaced by writes that are lost."""
        writes = []
        for values in rows:
            with suppress(sqlite3.DatabaseError, ValueError, DecodeError):
                _, _, position, _, mark, content = values
                writes.append(Opened.of(self._access, checked(position, mark, content)))
        self.merge([Batch(writes, inf, is_salvaged=True)], lambda _: None)
        return await self.settle()

    # --- for the exchange ----------------------------------------------------------------------------------

    @property
    def last(self) -> int:
        """The highest arrival number."""
        return self.totals.last

    @property
    def size_bytes(self) -> int:
        """The size of all writes."""
        return self.totals.size_bytes

    def start(self) -> bytes:
        """Return the lowest bound, as nothing is too old."""
        return b""

    def floor(self, kind: int) -> bytes:
        """Return the lowest bound, as nothing is too old."""
        return b""

    def wanted(self, kind: int, positions: Sequence[bytes]) -> list[bool]:
        """Return for each write whether we lack it, and its stamp leaves room for a later one."""
        reads = in_bulk(_STORED, [(one,) for one in positions])
        stored, last = {row[0] for read in reads for row in self._query(*read)}, last_stamp(self._wall_ms())
        return [one not in stored and time_of(one) <= last for one in positions]

    def rows(self, kind: int, low: bytes, high: bytes, limit: int) -> list[Row]:
        """Return the newest writes of a range, newest first; fewer than ``limit`` if they are large."""
        rows: list[Row] = []
        size, read = 0, f"SELECT arrival, position, checksum, write {_IN_RANGE}"
        if not self.is_readable:
            return rows
        try:
            with self.database.cursor(read, (kind, low, high, limit)) as found:
                for arrival, position, mark, content in found:
                    rows.append(Row(arrival, kind, position, 0, checked(position, mark, content)))
                    if (size := size + len(content)) >= READ_BYTES:
                        break
        except ERRORS as exc:
            self._fail(exc)
        self.work += WORK_PER_QUERY + 2 * len(rows) + size // BYTES_PER_WORK
        return rows

    def sizes(self, kind: int, low: bytes, high: bytes, limit: int) -> list[tuple[bytes, int]]:
        """Return (position, size) of the newest writes of a range, newest first."""
        if self._is_empty:
            return []
        return self._query(f"SELECT position, length(write) {_IN_RANGE}", (kind, low, high, limit))

    def sums(self, kind: int, bounds: Sequence[bytes]) -> list[tuple[int, int]]:
        """Return (count, sum of terms) for the range between each two of the ascending ``bounds``."""
        if self._is_empty:
            return [(0, 0)] * (len(bounds) - 1)
        return self.at_once(lambda: sums.sums(self._query, kind, bounds, []))

    @property
    def _is_empty(self) -> bool:
        """Many groups never use their state, and a keeper would open each one's file at every meeting."""
        return not (self.size_bytes or self.database.is_committing)

    def split(self, kind: int, low: bytes, high: bytes) -> list[bytes]:
        """Return ascending bounds that divide a range into up to 16 parts of similar size."""
        return sums.split(self._query, kind, low, high, [])

    def held(self) -> tuple[SeqRange, ...]:
        """Return no ranges, as writes have no numbers."""
        return ()

    def shared(self, row: Row) -> None:
        """Do nothing, as a write does not expire before a neighbour has it."""


@lru_cache(maxsize=2)  # All public topics hide the same authors, who can be thousands.
def _prefixes_of(persons: frozenset[bytes]) -> frozenset[bytes]:
    return frozenset(map(own_prefix, persons))
