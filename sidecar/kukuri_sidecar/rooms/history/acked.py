"""Which of our own stored messages a neighbour has received, as runs of numbers for each session.

They have a table of their own, so a mark rewrites no message.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress

import msgspec

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.node.storage.sqlite_library import Connection
from kukuri_sidecar.rooms.replication.sums import Query

Edges = tuple[int, ...]  # Ascending: the first number of a run, the first one after it, and so on.

CACHED_SESSIONS = 32  # Ours: a page of messages rarely has more.
# Spares reading the marks of a row of ``sources`` whose messages all have one.
_HAS_GAPS = """(SELECT edges FROM acked WHERE acked.source = sources.source)
    IS NOT CAST(printf('[%d,%d]', low, high + 1) AS BLOB)"""


class Acked:
    """A set of sources with numbers: those of the table, which are read when needed, and ``unsaved``."""

    def __init__(self, query: Query, is_readable: Callable[[], bool] = lambda: True) -> None:
        self.unsaved: dict[bytes, Edges] = {}
        self._query, self._is_readable = query, is_readable
        self._cached: BoundedMap[bytes, Edges] = BoundedMap(CACHED_SESSIONS)
        self._exists: bool | None = None
        self._is_tidy = False

    def __contains__(self, number: bytes) -> bool:
        return bisect_right(self._edges(number[:-4]), int.from_bytes(number[-4:])) % 2 == 1

    def knows(self, source: bytes) -> bool:
        """Return whether a source's marks could be read. If not, a number may have one that is not seen."""
        self._edges(source)
        return source in self._cached

    def may_lack(self) -> str:
        """Return an SQL condition that the rows of ``sources`` with an unmarked message meet."""
        return _HAS_GAPS if self._has_table() else "1"

    def add(self, number: bytes) -> None:
        """Mark a source's number."""
        seq = int.from_bytes(number[-4:])
        self._add(number[:-4], (seq, seq + 1))

    def salvage(self, rows: Iterable[tuple[bytes, ...]]) -> None:
        """Take rows of a damaged file. Known ones are saved too, as ``write`` may first tidy them away."""
        for source, raw in rows:
            self._add(source, _decode(raw))
            self.unsaved[source] = self._edges(source)

    def unmarked(self, source: bytes, first: int, last: int) -> Iterator[tuple[int, int]]:
        """Yield the first and last number of each unmarked part of a range."""
        edges = self._edges(source)
        for start, end in _pairs((0, *edges, 1 << 32)):
            if max(start, first) <= min(end - 1, last):
                yield max(start, first), min(end - 1, last)

    def load(self) -> None:
        """Look at the file anew, and have the cached marks saved again that a failure has taken from it."""
        known, self._cached = self._cached, BoundedMap(CACHED_SESSIONS)
        self._exists, self._is_tidy = None, False
        for source, edges in known.items():
            self._add(source, edges)

    def changes(self, gone_below: Callable[[bytes], int]) -> dict[bytes, Edges]:
        """Return what to ``write``, without the runs whose messages are gone for good."""
        changes = {}
        for source in self.unsaved:
            if self.knows(source):  # A row that could not be read must not be replaced.
                edges = self._cached[source]
                gone = bisect_right(edges, gone_below(source)) // 2
                changes[source] = self.unsaved[source] = self._cached[source] = edges[2 * gone :]
        return changes

    def write(self, sql: Connection, changes: dict[bytes, Edges]) -> None:
        """Save changes, in the storage thread and after the sources."""
        if changes:
            if not self._is_tidy:
                sql.execute(
                    "CREATE TABLE IF NOT EXISTS acked (source BLOB PRIMARY KEY, edges BLOB) WITHOUT ROWID"
                )
                sql.execute("DELETE FROM acked WHERE source NOT IN (SELECT source FROM sources)")
            rows = [(source, msgspec.json.encode(edges)) for source, edges in changes.items()]
            sql.executemany("REPLACE INTO acked VALUES (?, ?)", rows)

    def written(self, changes: dict[bytes, Edges]) -> None:
        """Note that these changes are committed."""
        if changes:
            self._exists = self._is_tidy = True
        self.unsaved = {source: one for source, one in self.unsaved.items() if changes.get(source) != one}

    def _add(self, source: bytes, edges: Edges) -> None:
        old = self._edges(source)
        if (new := _union(old, edges)) != old:
            self.unsaved[source] = new
            if source in self._cached:
                self._cached[source] = new

    def _edges(self, source: bytes) -> Edges:
        if (edges := self._cached.get(source)) is None:
            read = "SELECT edges FROM acked WHERE source = ?"
            rows = self._query(read, (source,)) if self._has_table() else []
            edges = _union(self.unsaved.get(source, ()), _decode(rows[0][0]) if rows else ())
            if self._is_readable():
                self._cached.add(source, edges)
        return edges

    def _has_table(self) -> bool:
        if self._exists is None:  # After a failed read, ``load`` has it asked again.
            self._exists = bool(self._query("SELECT 1 FROM sqlite_master WHERE name = 'acked'", ()))
        return self._exists


def _decode(raw: object) -> Edges:
    """The next meeting restores a damaged mark."""
    with suppress(msgspec.DecodeError):
        edges = msgspec.json.decode(raw, type=Edges) if isinstance(raw, bytes) else ()
        if len(edges) % 2 == 0 and list(edges) == sorted(edges):
            return edges
    return ()


def _union(edges: Edges, others: Edges) -> Edges:
    if not edges:
        return others
    for start, end in _pairs(others):
        low, high = bisect_left(edges, start), bisect_right(edges, end)
        edges = edges[:low] + (() if low % 2 else (start,)) + (() if high % 2 else (end,)) + edges[high:]
    return edges


def _pairs(edges: Edges) -> Iterator[tuple[int, int]]:
    return zip(edges[::2], edges[1::2], strict=True)
