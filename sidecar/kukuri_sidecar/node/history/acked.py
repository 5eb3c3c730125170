"""Which of our own stored messages a neighbour has received, as runs of numbers for each session.

They have a table of their own, which released versions leave alone, so a mark rewrites no message.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterator
from contextlib import suppress
from sqlite3 import Connection

import msgspec

from kukuri_sidecar.node.replication.sums import Query

Edges = tuple[int, ...]  # Ascending: the first number of a run, the first one after it, and so on.


class Acked:
    """A set of sources with numbers. The storage thread may test it, as edges are replaced whole."""

    def __init__(self) -> None:
        self.unsaved: dict[bytes, Edges] = {}
        self._edges: dict[bytes, Edges] = {}
        self._is_tidy = False

    def __contains__(self, number: bytes) -> bool:
        return bisect_right(self._edges.get(number[:-4], ()), int.from_bytes(number[-4:])) % 2 == 1

    def add(self, number: bytes) -> None:
        """Mark a source's number."""
        seq = int.from_bytes(number[-4:])
        self._add_run(number[:-4], seq, seq + 1)

    def runs(self, source: bytes, first: int, last: int, *, is_acked: bool) -> Iterator[tuple[int, int]]:
        """Yield the first and last number of each marked, or each unmarked, part of a range."""
        edges = self._edges.get(source, ())
        for start, end in _pairs(edges if is_acked else (0, *edges, 1 << 32)):
            if max(start, first) <= min(end - 1, last):
                yield max(start, first), min(end - 1, last)

    def load(self, query: Query) -> None:
        """Read the file's marks, and have those saved again that a failure has taken from it."""
        known, self._edges, self._is_tidy = self._edges, {}, False
        if query("SELECT 1 FROM sqlite_master WHERE name = 'acked'", ()):
            for source, raw in query("SELECT source, edges FROM acked", ()):
                with suppress(msgspec.DecodeError, TypeError):  # The next meeting restores a damaged mark.
                    edges = msgspec.json.decode(raw, type=Edges)
                    if len(edges) % 2 == 0 and list(edges) == sorted(edges):
                        self._edges[source] = edges
        for source, edges in known.items():
            for start, end in _pairs(edges):
                self._add_run(source, start, end)

    def changes(self, gone_below: Callable[[bytes], int]) -> dict[bytes, Edges]:
        """Return what to ``write``, without the runs whose messages are gone for good."""
        for source, edges in self.unsaved.items():
            gone = bisect_right(edges, gone_below(source)) // 2
            self.unsaved[source] = self._edges[source] = edges[2 * gone :]
        return dict(self.unsaved)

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
        self._is_tidy |= bool(changes)
        self.unsaved = {source: one for source, one in self.unsaved.items() if changes.get(source) != one}

    def _add_run(self, source: bytes, start: int, end: int) -> None:
        old = self._edges.get(source, ())
        low, high = bisect_left(old, start), bisect_right(old, end)
        new = old[:low] + (() if low % 2 else (start,)) + (() if high % 2 else (end,)) + old[high:]
        if new != old:
            self.unsaved[source] = self._edges[source] = new


def _pairs(edges: Edges) -> Iterator[tuple[int, int]]:
    return zip(edges[::2], edges[1::2], strict=True)
