"""Merges writes into a state's tables: for each key the highest position wins, and what loses is erased."""

from __future__ import annotations

from collections.abc import Collection, Sequence
from math import inf
from typing import Literal, NamedTuple

import msgspec
from msgspec import Struct

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.node.storage.database import execute_in_bulk
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.proto.history.state_exchange import WRITE
from kukuri_sidecar.rooms.replication.sums import update_blocks
from kukuri_sidecar.rooms.shared_state.gone import Gone, GoneTables, GoneTotals, author_of
from kukuri_sidecar.wire.access import TopicAccess
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.state import Item, Write, encode_write, open_item, parse_write

# A slot names the write that has won its key, and ``live`` counts the slots of a write.
# ``key`` is NULL if the key is deleted, and at a keeper.
SCHEMA = """
BEGIN;
CREATE TABLE entries (arrival INTEGER PRIMARY KEY, kind INT, position BLOB, live INT, checksum BLOB,
    write BLOB);
CREATE UNIQUE INDEX by_position ON entries (kind, position);
CREATE TABLE slots (slot BLOB PRIMARY KEY, arrival INT, size INT, key BLOB) WITHOUT ROWID;
CREATE INDEX by_key ON slots (key, arrival) WHERE key IS NOT NULL;
CREATE TABLE blocks (kind INT, start BLOB, count INT, sum BLOB, PRIMARY KEY (kind, start)) WITHOUT ROWID;
CREATE TABLE totals (json BLOB);
INSERT INTO totals VALUES ('{}');
PRAGMA user_version = 1;
COMMIT;
"""
PARTIAL_SCHEMA = SCHEMA.replace("'{}'", """'{"is_partial":true}'""")  # for a copy that others have to fill
WRITE_OF = "SELECT position, checksum, write FROM entries WHERE arrival = ?"
_HOLDERS = (
    "SELECT slot, size, key, arrival, position, live, length(write), substr(write, 1, 40) "
    "FROM slots JOIN entries USING (arrival) WHERE slot IN ({})"
)


class Totals(Struct):
    """The size of all writes, and the highest arrival number."""

    size_bytes: int = 0
    last: int = 0
    gone: GoneTotals | None = None
    sent: int = 0  # Other devices hold all writes of ours up to this arrival number.
    writers: tuple[bytes, ...] = ()  # The ids under which this device has written here, the latest last.
    holders: bytes = b""  # The members that have shown the latest of the sent writes.
    orphans: bytes = b""  # The same two for the writes of devices that have left.
    is_partial: bool = False  # True until this device's first catch-up has ended.


class Opened(NamedTuple):
    """A verified write, with the key and the value of each item. They are None for a deletion or a keeper."""

    write: Write
    content: bytes
    values: Sequence[tuple[bytes, bytes] | None]

    @classmethod
    def of(cls, access: TopicAccess, content: bytes, write: Write | None = None) -> Opened:
        """Parse and decrypt, which the storage thread cannot do, as the keys of a group change."""
        write = write or parse_write(content)
        return cls(write, content, [open_item(access, write.envelope, item) for item in write.items])


class Batch(NamedTuple):
    """Writes of one origin. Beyond ``most_bytes`` they do not grow the state."""

    writes: Sequence[Opened]
    most_bytes: float
    brought_by: bytes = b""
    is_salvaged: bool = False


class Merged(NamedTuple):
    """What became of a write. It is ``early`` if a value was cut out whose successor we lack."""

    outcome: Literal["taken", "stale", "early", "full"]
    write: Write
    changes: list[tuple[bytes, bytes | None]]  # (key, new value)
    growth_bytes: int = 0
    kept: int = 0  # The values that a late write has replaced, and those of them that found no room.
    unkept: int = 0


class _Row(Struct, eq=False):
    """A write that holds ``live`` slots. ``content`` is set if this transaction has made or changed it."""

    arrival: int
    position: bytes
    live: int
    size_bytes: int
    author: bytes
    content: bytes = b""


class _Holder(NamedTuple):
    """The write that has won a slot so far."""

    row: _Row
    body_bytes: int
    key: bytes | None


def checksum(position: bytes, content: bytes) -> bytes:
    """Return what shows damage to a row, which SQLite does not notice."""
    return content_hash(position + content)[:8]


def checked(position: object, mark: object, content: object) -> bytes:
    """Return a stored write. Raises DatabaseError if it is damaged, as peers would ban us for sending it."""
    if isinstance(position, bytes) and isinstance(content, bytes) and mark == checksum(position, content):
        return content
    raise sqlite3.DatabaseError("wrong checksum")


def stored_write(row: Sequence[object] | None) -> Write:
    """Parse the columns ``position, checksum, write``. Raises DatabaseError."""
    try:
        return parse_write(checked(*row or (None, None, None)))
    except DecodeError:
        raise sqlite3.DatabaseError("not a write") from None


class Merge:
    """One transaction. It looks all slots up at once, decides in memory, and writes with ``close``."""

    def __init__(
        self, sql: sqlite3.Connection, totals: Totals, gone: Gone, *, is_group: bool, is_keeper: bool
    ) -> None:
        self.totals = totals
        self.has_replaced = False
        self._sql = sql
        self._keeps_replaced = not is_keeper
        self._gone = gone
        self._tables = GoneTables(sql, totals.gone, gone) if is_group else None
        self._changes: list[tuple[int, bytes, int]] = []
        self._holders: dict[bytes, _Holder] = {}
        self._rows: dict[int, _Row] = {}
        self._won: dict[bytes, _Holder] = {}

    def add(self, batches: Sequence[Batch]) -> list[list[Merged]]:
        """Take each write whole or not at all. Call it once."""
        slots = [(item.slot,) for batch in batches for one in batch.writes for item in one.write.items]
        for slot, body_bytes, key, arrival, *columns in execute_in_bulk(self._sql, _HOLDERS, slots):
            position, live, size, head = columns
            row = self._rows.setdefault(arrival, _Row(arrival, position, live, size, author_of(head)))
            self._holders[slot] = _Holder(row, body_bytes, key)
        return [[self._add(one, batch) for one in batch.writes] for batch in batches]

    def forget(self, numbers: Sequence[int]) -> None:
        """Delete values that were kept from late writes."""
        if self._tables:
            for number in numbers:
                self._tables.forget(number)
                self.has_replaced = True

    def close(self, *, has_new_totals: bool = False) -> None:
        """Write the rows and the summaries."""
        sql, rows = self._sql, self._rows.values()
        dead = [(row.arrival,) for row in rows if row.live <= 0]
        execute_in_bulk(sql, "DELETE FROM entries WHERE arrival IN ({})", dead)
        changed = [
            (row.arrival, WRITE, row.position, row.live, checksum(row.position, row.content), row.content)
            for row in rows
            if row.content and row.live > 0
        ]
        execute_in_bulk(sql, "REPLACE INTO entries VALUES {}", changed)
        slots = [(slot, one.row.arrival, one.body_bytes, one.key) for slot, one in self._won.items()]
        execute_in_bulk(sql, "REPLACE INTO slots VALUES {}", sorted(slots))
        before, self.totals.gone = self.totals.gone, self._tables.close() if self._tables else None
        if self._changes:
            update_blocks(self._sql, self._changes)
        if self._changes or before != self.totals.gone or has_new_totals:
            self._sql.execute("UPDATE totals SET json = ?", (msgspec.json.encode(self.totals),))

    def _add(self, opened: Opened, batch: Batch) -> Merged:
        write, content, most_bytes = opened.write, opened.content, batch.most_bytes
        won: dict[bytes, Item] = {}
        losers: dict[_Row, dict[bytes, _Holder]] = {}
        only_deletes = True
        for item in write.items:
            holder = self._holders.get(item.slot)
            if holder and holder.row.position >= write.position:
                continue
            if item.has_value and not item.body and not batch.is_salvaged:
                return Merged("early", write, [])
            won[item.slot] = item
            only_deletes &= bool(holder and holder.body_bytes and not item.has_value)
            if holder:
                losers.setdefault(holder.row, {})[item.slot] = holder
        if not won:
            return Merged("stale", write, [])
        if len(won) < len(write.items):
            content = encode_write(
                write.sealed, [one if one.slot in won else _cut(one) for one in write.items]
            )
        # A value must be able to leave even a full state.
        if only_deletes:  # Stale keys are stored with a write, and could pad each deletion to 8 KB.
            most_bytes = inf if len(won) == len(write.items) else 2 * most_bytes
        tables, author = self._tables, write.envelope.author
        growth = [
            (author, len(content)),
            *((row.author, -_freed_bytes(row, of)) for row, of in losers.items()),
        ]
        if refused := self._refused_bytes(author, growth, most_bytes):
            return Merged("full", write, [], refused)
        fates: list[str | None] = []
        for row, holders in losers.items():
            if tables and author in self._gone.authors and self._keeps_replaced:
                old = self._read(row)
                fates += (tables.keep(old, slot, write, batch.brought_by) for slot in holders)
            self._replace(row, holders)
        changes = self._insert(opened, content, won)
        return Merged("taken", write, changes, 0, fates.count("kept"), fates.count("unkept"))

    def _refused_bytes(self, author: bytes, growth: list[tuple[bytes, int]], most_bytes: float) -> int:
        """Return the growth for which a write has no room, or 0."""
        gone, gone_bytes = self._gone, self._tables.size_bytes if self._tables else 0
        total = sum(size for _, size in growth)
        gone_growth = sum(size for one, size in growth if one in gone.authors)
        # What exceeds the allowance counts against the limit, or each removal would raise the bound.
        before = self.totals.size_bytes - min(gone_bytes, gone.allowance_bytes)
        after = self.totals.size_bytes + total - min(gone_bytes + gone_growth, gone.allowance_bytes)
        fits = after <= max(before, most_bytes)
        if author not in gone.authors:
            return 0 if fits else after - before
        # A newcomer also takes that excess, which the others took while its authors were in.
        is_allowed = gone_bytes + gone_growth <= gone.allowance_bytes or (gone.is_first_fetch and fits)
        return 0 if is_allowed else max(0, gone_growth)

    def _read(self, row: _Row) -> Write:
        if row.content:
            return parse_write(row.content)
        return stored_write(self._sql.execute(WRITE_OF, (row.arrival,)).fetchone())

    def _replace(self, row: _Row, slots: Collection[bytes]) -> None:
        """Cut slots out of the write that holds them, and delete it with its last slot."""
        self.has_replaced = True
        row.live -= len(slots)
        if row.live > 0:
            write = self._read(row)
            items = [_cut(one) if one.slot in slots else one for one in write.items]
            self._set_content(row, encode_write(write.sealed, items))
        else:
            self._set_content(row, b"")
            self._changes.append((WRITE, row.position, -1))

    def _insert(
        self, opened: Opened, content: bytes, won: Collection[bytes]
    ) -> list[tuple[bytes, bytes | None]]:
        write, changes = opened.write, list[tuple[bytes, bytes | None]]()
        self.totals.last = arrival = self.totals.last + 1
        row = self._rows[arrival] = _Row(arrival, write.position, len(won), 0, write.envelope.author)
        self._set_content(row, content)
        self._changes.append((WRITE, write.position, 1))
        for item, entry in zip(write.items, opened.values, strict=True):
            if item.slot in won:
                old, new = (
                    self._holders.get(item.slot),
                    _Holder(row, len(item.body), entry[0] if entry else None),
                )
                self._holders[item.slot] = self._won[item.slot] = new
                if entry:
                    changes.append(entry)
                elif old and old.key is not None:
                    changes.append((old.key, None))
        return changes

    def _set_content(self, row: _Row, content: bytes) -> None:
        growth = len(content) - row.size_bytes
        row.content, row.size_bytes = content, len(content)
        self.totals.size_bytes += growth
        if self._tables:
            self._tables.grow(row.author, growth)


def _cut(item: Item) -> Item:
    return item._replace(body=b"")


def _freed_bytes(row: _Row, holders: dict[bytes, _Holder]) -> int:
    return row.size_bytes if len(holders) >= row.live else sum(one.body_bytes for one in holders.values())
