"""Inserts and deletes a history's rows in one transaction, and keeps the tables that summarise them right."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from math import inf
from typing import NamedTuple

import msgspec
from msgspec import Struct
from msgspec.structs import astuple

from kukuri_sidecar.node.storage.database import Values, execute_in_bulk
from kukuri_sidecar.node.storage.sqlite_library import Connection
from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.rooms.history.acked import Acked, Edges
from kukuri_sidecar.rooms.replication.sums import Query, update_blocks
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.history import TIME_BYTES, time_of
from kukuri_sidecar.wire.reconcile import Kind

# ``rank`` orders evictions, and is NULL for a row that is never evicted.
SCHEMA = """
BEGIN;
CREATE TABLE entries (arrival INTEGER PRIMARY KEY, kind INT, position BLOB, flags INT, rank INT,
    checksum BLOB, envelope BLOB);
CREATE INDEX by_position ON entries (kind, position);
CREATE UNIQUE INDEX by_number ON entries (substr(position, 7));
CREATE INDEX by_rank ON entries (substr(position, 7, 32), rank, position) WHERE rank IS NOT NULL;
CREATE TABLE blocks (kind INT, start BLOB, count INT, sum BLOB, PRIMARY KEY (kind, start)) WITHOUT ROWID;
CREATE TABLE sources (source BLOB PRIMARY KEY, low INT, high INT, count INT, time INT, evicted INT,
    evicted_time INT) WITHOUT ROWID;
CREATE INDEX sources_by_time ON sources (time);
CREATE INDEX tombstones ON sources (evicted_time) WHERE evicted > 0;
CREATE TABLE shares (author BLOB PRIMARY KEY, count INT, bytes INT, oldest INT) WITHOUT ROWID;
CREATE INDEX shares_by_count ON shares (count DESC, oldest);
CREATE INDEX shares_by_bytes ON shares (bytes DESC, oldest);
CREATE TABLE totals (json BLOB);
INSERT INTO totals VALUES ('{}');
PRAGMA user_version = 2;
COMMIT;
"""

# The flags of a row, besides ``OUR_RETRACTION`` of ``proto.history.store``. ``places`` has bit 13 and above.
SORTED = 1  # Cursors pass it in the order of time, together with its burst.
LATE = 2
ALONE = 4  # It is ours, and no neighbour has been sent it.
HEARD = 8  # Only a cursor's past has it: it was passed before it was stored, or retracts nothing that we had.
OURS = 16  # We wrote it and have watched for its mark, so its deletion without one is a loss.
AGAIN = 32  # It has taken the place of the same message, which read differently when it first arrived.
PRIVATE = 128  # It retracts a private message. With ``HEARD``, that was not for us.
RULED = 256  # A ruling has made it arrive again. While it is hidden, cursors pass it as a retraction.
ELSEWHERE = 512  # Before it arrived again, ``Unsent`` knew that another device holds it.

STUB = "SELECT arrival, kind, position, flags, rank, length(envelope) FROM entries"
KINDS_OF = "SELECT substr(position, 7), kind FROM entries WHERE substr(position, 7) IN ({})"
OF_NUMBERS = "substr(position, 7) BETWEEN ? AND ?"
OF_SHARE = "rank IS NOT NULL AND substr(position, 7, 32) = ?"
_LAST_NUMBER = b"\xff" * 4


class Totals(Struct):
    """What a history's file says of itself. Rolling rows are those that can be evicted."""

    count: int = 0
    size_bytes: int = 0
    rolling_count: int = 0
    rolling_bytes: int = 0
    last: int = 0  # The highest arrival number.
    oldest_ms: int = 0  # No row is dated earlier.
    tombstones: int = 0
    floor_ms: int = 0  # Nothing earlier is fetched. It stands for evictions that have no tombstone.
    forever_bytes: int = 0  # The limit under which the rows were last evicted.
    # Only a public history uses these:
    era: int = 0  # It changes when the table ``settled`` is emptied. 0: the file lacks the further tables.
    settled: int = 0  # The rows of that table, and when the first of them was saved.
    settled_ms: int = 0
    period_ms: int = 0  # When the first of the present allowances was used.
    floors: int = 0  # The authors who have a floor of their own.
    favoured: int = 0  # Stands for the favoured authors under whom the rows were last evicted.


class Source(Struct):
    """The stored numbers of an author's session. Those up to ``evicted`` are refused: its tombstone."""

    low: int = 0
    high: int = 0
    count: int = 0
    time_ms: int = 0
    evicted: int = 0
    evicted_ms: int = 0

    def spans(self, number: bytes) -> bool:
        """Return whether an entry with this source and number can be stored."""
        return self.low <= int.from_bytes(number[-4:]) <= self.high


class Stub(NamedTuple):
    """A row without its content."""

    arrival: int
    kind: int
    position: bytes
    flags: int
    rank: int | None
    size: int


def read_source(query: Query, name: bytes) -> Source:
    """Return what the file knows of a source."""
    rows = query(
        "SELECT low, high, count, time, evicted, evicted_time FROM sources WHERE source = ?", (name,)
    )
    return Source(*rows[0]) if rows else Source()


def checksum(kind: int, position: bytes, content: bytes) -> bytes:
    """Return what shows damage to a row, which SQLite does not notice. For a message it begins its id."""
    digest = content_hash(content)
    return digest[:8] + content_hash(bytes([kind]) + position)[:2]


class Ledger:
    """The changes of one transaction. Call ``settle`` before reading a summary table, and ``close`` last."""

    def __init__(
        self, sql: Connection, totals: Totals, unsaved_marks: dict[bytes, Edges] | None = None
    ) -> None:
        self.sql = sql
        self._acked = Acked(lambda statement, values: sql.execute(statement, values).fetchall())
        self._acked.unsaved = unsaved_marks or {}
        self.totals = totals
        self.sources: dict[bytes, Source] = {}  # Those that have changed.
        self.lost: dict[bytes, bytes] = {}  # Our deleted messages that nobody else has, by number.
        self.has_retracted = False
        self.evicted_by: list[str] = []  # The fields of the limits that have made rows go.
        self._shares = defaultdict[bytes, list[int]](lambda: [0, 0])
        self._changes: list[tuple[int, bytes, int]] = []
        self.last_deleted = 0  # The highest arrival number among the deleted rows.
        self.open_bytes: float = inf  # Beyond this size, a row is permanent only if ``allows`` says so.

    @property
    def has_deleted(self) -> bool:
        """Whether a row has been deleted."""
        return self.last_deleted > 0

    def query(self, statement: str, values: Iterable[object] = ()) -> list[Values]:
        """Return the rows of a statement."""
        return self.sql.execute(statement, tuple(values)).fetchall()

    def stubs(self, condition: str, *values: object) -> list[Stub]:
        """Return the rows that meet an SQL condition."""
        return list(map(Stub._make, self.sql.execute(f"{STUB} WHERE {condition}", values)))

    def source(self, name: bytes) -> Source:
        """Return a source, to be changed."""
        if name not in self.sources:
            self.sources[name] = read_source(self.query, name)
        return self.sources[name]

    def insert(self, rows: Sequence[Row], permanent_bytes: int, wall_ms: int) -> None:
        """Store the rows that are new. A retraction takes the place of its message."""
        totals, values = self.totals, []
        rows = self._renew(rows)
        sources = [self.source(row.position[TIME_BYTES:-4]) for row in rows]
        pairs = zip(rows, sources, strict=True)
        inside = [(row.position[TIME_BYTES:],) for row, source in pairs if source.spans(row.position)]
        stored: dict[bytes, int] = dict(execute_in_bulk(self.sql, KINDS_OF, inside))
        for (arrival, kind, position, flags, content), source in zip(rows, sources, strict=True):
            if stored and (number := position[TIME_BYTES:]) in stored:
                if kind <= stored[number]:
                    continue
                self.delete([one._replace(flags=0) for one in self.stubs(OF_NUMBERS, number, number)])
                self.has_retracted = True
            size, time_ms, seq = len(content), time_of(position), int.from_bytes(position[-4:])
            rank = None
            if (permanent := totals.size_bytes - totals.rolling_bytes + size) > permanent_bytes or (
                permanent > self.open_bytes and not self.allows(position[TIME_BYTES:-8], size, flags, arrival)
            ):
                # A date in the future must not let a message outlast those that arrive after it.
                rank = min(wall_ms, time_ms)
                self._share(position, size, 1)
            values.append((arrival, kind, position, flags, rank, checksum(kind, position, content), content))
            # For each of many rows, comparisons cost a fraction of what ``min`` and ``max`` do.
            if time_ms < totals.oldest_ms or not totals.count:
                totals.oldest_ms = time_ms
            if time_ms > source.time_ms:
                source.time_ms = time_ms
            if arrival > totals.last:
                totals.last = arrival
            if seq < source.low or not source.count:
                source.low = seq
            if seq > source.high:
                source.high = seq
            self._count(kind, position, size, source, 1)
        execute_in_bulk(self.sql, "INSERT INTO entries VALUES {}", values)

    def allows(self, author: bytes, size: int, flags: int, arrival: int) -> bool:
        """Return whether a row for which there is room may become permanent."""
        return True

    def _renew(self, rows: Sequence[Row]) -> Sequence[Row]:
        """Move the entries that arrive again, and return the other rows. Ranks and summaries stay."""
        again = {row.position: row for row in rows if row.flags & AGAIN}
        if not again:
            return rows
        read = f"{STUB} WHERE kind IN ({Kind.MESSAGE:d}, {Kind.RETRACTION:d}) AND position IN ({{}})"
        found = map(Stub._make, execute_in_bulk(self.sql, read, [(one,) for one in again]))
        stubs = [one for one in found if one.kind == again[one.position].kind]
        values = []
        for stub in stubs:
            arrival, kind, position, flags, content = again[stub.position]
            values.append(
                (arrival, kind, position, flags, stub.rank, checksum(kind, position, content), content)
            )
            self.totals.last = max(self.totals.last, arrival)
        self._erase(stubs)  # An update would not fire the triggers of the index.
        execute_in_bulk(self.sql, "INSERT INTO entries VALUES {}", values)
        moved = {stub.position for stub in stubs}
        return [row for row in rows if not (row.flags & AGAIN and row.position in moved)]

    def delete(self, stubs: list[Stub]) -> None:
        """Delete rows, without a tombstone."""
        for arrival, kind, position, flags, rank, size in stubs:
            self._count(kind, position, size, self.source(position[TIME_BYTES:-4]), -1)
            if rank is not None:
                self._share(position, size, -1)
            if flags & (ALONE | OURS) and (number := position[TIME_BYTES:]) not in self._acked:
                read = "SELECT envelope FROM entries WHERE arrival = ?"
                self.lost[number] = self.sql.execute(read, (arrival,)).fetchone()[0]
        self._erase(stubs)

    def _erase(self, stubs: list[Stub]) -> None:
        if stubs:
            self.last_deleted = max(self.last_deleted, *(stub.arrival for stub in stubs))
            execute_in_bulk(
                self.sql, "DELETE FROM entries WHERE arrival IN ({})", [stub[:1] for stub in stubs]
            )

    def bury(self, position: bytes) -> None:
        """Refuse a source's numbers up to that of ``position`` from now on."""
        source, time_ms = self.source(position[TIME_BYTES:-4]), time_of(position)
        self.totals.tombstones += not source.evicted
        source.evicted = max(source.evicted, int.from_bytes(position[-4:]))
        source.evicted_ms, source.time_ms = max(source.evicted_ms, time_ms), max(source.time_ms, time_ms)

    def reopen(self) -> None:
        """Let all that was evicted be fetched again."""
        self.sql.execute("DELETE FROM sources WHERE evicted > 0 AND count = 0")
        self.sql.execute("UPDATE sources SET evicted = 0, evicted_time = 0 WHERE evicted > 0")
        for source in self.sources.values():
            source.evicted = source.evicted_ms = 0
        self.totals.tombstones = self.totals.floor_ms = 0

    def rerank(self, stub: Stub, rank: int | None) -> None:
        """Make a row permanent, or a permanent one rolling."""
        self._share(stub.position, stub.size, 1 if stub.rank is None else -1)
        self.sql.execute("UPDATE entries SET rank = ? WHERE arrival = ?", (rank, stub.arrival))

    def settle(self) -> None:
        """Write the changed shares."""
        sql = self.sql
        for author, (count, size) in self._shares.items():
            for old_count, old_size in self.query(
                "SELECT count, bytes FROM shares WHERE author = ?", (author,)
            ):
                count, size = count + old_count, size + old_size
            if count > 0:
                oldest = f"(SELECT min(rank) FROM entries WHERE {OF_SHARE})"  # noqa: S608 - constants
                sql.execute(f"REPLACE INTO shares VALUES (?, ?, ?, {oldest})", (author, count, size, author))  # noqa: S608
            else:
                sql.execute("DELETE FROM shares WHERE author = ?", (author,))
        self._shares.clear()

    def write_sources(self) -> None:
        """Write the changed sources."""
        for name, source in self.sources.items():
            if self.has_deleted:
                source.low, source.high = (self._edge(name, order) for order in ("ASC", "DESC"))
            if source.count > 0 or source.evicted:
                self.sql.execute(
                    "REPLACE INTO sources VALUES (?, ?, ?, ?, ?, ?, ?)", (name, *astuple(source))
                )
            else:
                self.sql.execute("DELETE FROM sources WHERE source = ?", (name,))

    def close(self) -> None:
        """Write all summaries."""
        self.settle()
        self.write_sources()
        update_blocks(self.sql, self._changes)
        if self.has_deleted:
            read = "SELECT min(position) FROM entries WHERE kind = ?"
            oldest = (self.sql.execute(read, (kind,)).fetchone()[0] for kind in Kind)
            self.totals.oldest_ms = time_of(min(filter(None, oldest), default=b""))
        self.sql.execute("UPDATE totals SET json = ?1 WHERE json != ?1", (msgspec.json.encode(self.totals),))

    def _edge(self, name: bytes, order: str) -> int:
        read = f"SELECT position FROM entries WHERE {OF_NUMBERS} ORDER BY substr(position, 7) {order} LIMIT 1"  # noqa: S608
        row = self.sql.execute(read, (name, name + _LAST_NUMBER)).fetchone()
        return int.from_bytes(row[0][-4:]) if row else 0

    def _count(self, kind: int, position: bytes, size: int, source: Source, sign: int) -> None:
        source.count += sign
        self.totals.count += sign
        self.totals.size_bytes += sign * size
        self._changes.append((kind, position, sign))

    def _share(self, position: bytes, size: int, sign: int) -> None:
        share = self._shares[position[TIME_BYTES : TIME_BYTES + 32]]
        share[0] += sign
        share[1] += sign * size
        self.totals.rolling_count += sign
        self.totals.rolling_bytes += sign * size
