"""The order of a public history in which some messages are sorted before their dates. ``placing`` picks them.

- A placed row has ``PLACED`` and its sort time in its flags, so backups and repairs keep it.
- Its sort time is before its date. Its *place* sorts after all positions of that millisecond, and by date.
- The tables are made before the first row is placed, so other histories pay nothing. Triggers keep them true,
  also under a release that knows no places.
- No message that is sorted by its date has a position above ``placed_edge``, so a page leaps over a flood.
"""
# ruff: noqa: S608 - only our own constants are put into statements

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from kukuri_sidecar.node.storage.database import Values
from kukuri_sidecar.node.storage.sqlite_library import Connection
from kukuri_sidecar.proto.history.store import END, Row
from kukuri_sidecar.rooms.replication.sums import Query
from kukuri_sidecar.wire.history import TIME_BYTES, time_of
from kukuri_sidecar.wire.reconcile import POSITION_BYTES, Kind

PLACED = 1 << 13
MOVED = 1 << 14  # It got its place after it was stored, so cursors may have counted on its date.
TIME_SHIFT = 15
OTHER_FLAGS = PLACED - 1
PLACE_BYTES = 2 * POSITION_BYTES

_AFTER_ALL = b"\xff" * (POSITION_BYTES - TIME_BYTES)
_IN_RANGE = "(time, position) >= (?, ?) AND (time, position) < (?, ?)"
_ADD = f"""INSERT INTO placed SELECT new.flags >> {TIME_SHIFT}, new.position, new.arrival,
        new.flags & {MOVED}, length(new.envelope) WHERE new.flags & {PLACED};
    UPDATE placed_edge SET position = new.position
        WHERE position < new.position AND NOT new.flags & {PLACED};"""
_REMOVE = f"DELETE FROM placed WHERE time = old.flags >> {TIME_SHIFT} AND position = old.position;"
_TABLES = (
    "CREATE TABLE placed (time INT, position BLOB, arrival INT, moved INT, size INT, "
    "PRIMARY KEY (time, position) ON CONFLICT REPLACE) WITHOUT ROWID",
    "CREATE TABLE placed_edge AS SELECT ifnull(max(position), x'') AS position FROM entries WHERE kind = 0",
    f"CREATE TRIGGER placed_insert AFTER INSERT ON entries WHEN new.kind = 0 BEGIN {_ADD} END",
    f"CREATE TRIGGER placed_delete AFTER DELETE ON entries WHEN old.flags & {PLACED} BEGIN {_REMOVE} END",
    f"CREATE TRIGGER placed_update AFTER UPDATE OF flags ON entries WHEN new.kind = 0 "
    f"BEGIN {_REMOVE} {_ADD} END",
)
_HAS_TABLES = "SELECT 1 FROM sqlite_master WHERE name = 'placed'"


def placed_at(time_ms: int) -> int:
    """Return the flags of a row that is sorted at this time."""
    return PLACED | time_ms << TIME_SHIFT


def sort_time_of(flags: int) -> int | None:
    """Return the time at which a row is sorted, or None if that is its date."""
    return flags >> TIME_SHIFT if flags & PLACED else None


def place_of(position: bytes, flags: int) -> bytes:
    """Return the key by which pages and read marks sort a row. It begins with the time of that."""
    return _place(flags >> TIME_SHIFT, position) if flags & PLACED else position


def turn_of(position: bytes, flags: int) -> bytes:
    """Return the key by which cursors sort a row. It never falls, so a saved position skips no row."""
    return position if flags & MOVED else place_of(position, flags)


def _place(time_ms: int, position: bytes) -> bytes:
    return time_ms.to_bytes(TIME_BYTES) + _AFTER_ALL + position


def _columns(bound: bytes) -> tuple[int, bytes]:
    return time_of(bound), bound[POSITION_BYTES:] if bound.startswith(_AFTER_ALL, TIME_BYTES) else b""


class Placed(NamedTuple):
    """A placed message without its content."""

    place: bytes
    arrival: int
    is_moved: bool
    size_bytes: int

    @property
    def position(self) -> bytes:
        """The position of its row."""
        return self.place[POSITION_BYTES:]


class Places:
    """Reads the places of a store. Set ``are_used`` before the commit that places a row."""

    def __init__(self, query: Query, unsaved: Mapping[bytes, Row]) -> None:
        self.are_used = False
        self._query, self._unsaved = query, unsaved
        self._has_tables = False

    def load(self) -> None:
        """Look at the file, which a repair may have replaced."""
        self._has_tables = bool(self._query(_HAS_TABLES, ()))
        self.are_used |= self._has_tables

    def prepare(self, sql: Connection) -> None:
        """Make the tables if they are needed, in the storage thread."""
        if self.are_used and not sql.execute(_HAS_TABLES).fetchone():
            for statement in _TABLES:
                sql.execute(statement)

    def dated_end(self) -> bytes:
        """Return a bound above all messages that are sorted by their dates."""
        for (edge,) in self._read("SELECT position FROM placed_edge", ()):
            unsaved = (row.position for row in self._messages() if not row.flags & PLACED)
            return max([bytes(edge), *unsaved]) + b"\0"
        return END

    def between(self, low: bytes, high: bytes, limit: int, *, ascending: bool) -> list[Placed]:
        """Return the first messages whose places are in a range."""
        order = "ASC" if ascending else "DESC"
        read = f"SELECT * FROM placed WHERE {_IN_RANGE} ORDER BY time {order}, position {order} LIMIT ?"
        saved = self._read(read, (*_columns(low), *_columns(high), limit))
        found = {row[1]: Placed(_place(*row[:2]), row[2], bool(row[3]), row[4]) for row in saved}
        for row in self._messages():
            if row.flags & PLACED and low <= (place := place_of(row.position, row.flags)) < high:
                found[row.position] = Placed(place, row.arrival, bool(row.flags & MOVED), len(row.content))
        return sorted(found.values(), reverse=not ascending)[:limit]

    def arrived_before(self, place: bytes, limit: int, last: int) -> int:
        """As in ``HistoryStore``. A message whose date has passed may count twice, which gives less."""
        read = """SELECT min(arrival), count(*) FROM (SELECT arrival FROM entries INDEXED BY by_position
                WHERE kind = 0 AND position > ? AND position <= (SELECT position FROM placed_edge)
            UNION ALL SELECT arrival FROM placed WHERE (time, position) > (?, ?) LIMIT ?)"""
        for first, count in self._read(read, (place, *_columns(place), limit)):
            if count != limit:
                return int(first - 1) if count else last
        return 0

    def since(self, place: bytes, arrival: int, up_to: bytes, limit: int) -> list[bytes] | None:
        """As ``positions_since`` of ``HistoryStore``."""
        read = f"""SELECT position, flags FROM entries INDEXED BY by_position
                WHERE kind IN (0, 1) AND position > ? AND position <= ?
            UNION ALL SELECT position, flags FROM entries NOT INDEXED WHERE arrival > ?
            UNION ALL SELECT position, time << {TIME_SHIFT} | {PLACED} FROM placed
                WHERE {_IN_RANGE} LIMIT ?"""
        bounds = (*_columns(place + b"\0"), *_columns(up_to + b"\0"))
        found = [place_of(*one) for one in self._read(read, (place, up_to, arrival, *bounds, limit + 1))]
        return [one for one in found if one <= up_to] if len(found) <= limit else None

    def sort_times(self, arrivals: Sequence[int]) -> dict[int, int]:
        """Return the times of those saved rows that are placed."""
        read = f"""SELECT arrival, flags >> {TIME_SHIFT} FROM entries
            WHERE arrival IN (SELECT value FROM json_each(?)) AND flags & {PLACED}"""
        return dict(self._read(read, (str(list(arrivals)),)))

    def flags_of(self, position: bytes) -> int:
        """Return the flags that say where the message at a position is sorted."""
        if row := self._unsaved.get(position[TIME_BYTES:]):
            return row.flags & ~OTHER_FLAGS if row.position == position else 0
        found = self._read("SELECT flags FROM entries WHERE kind = 0 AND position = ?", (position,))
        return int(found[0][0]) & ~OTHER_FLAGS if found else 0

    @property
    def are_saved(self) -> bool:
        """Whether the file has the tables. A commit shows before it is reported."""
        if self.are_used and not self._has_tables:
            self.load()
        return self._has_tables

    def _messages(self) -> Iterator[Row]:
        return (row for row in self._unsaved.values() if row.kind == Kind.MESSAGE)

    def _read(self, statement: str, values: Sequence[object]) -> list[Values]:
        return self._query(statement, values) if self.are_saved else []
