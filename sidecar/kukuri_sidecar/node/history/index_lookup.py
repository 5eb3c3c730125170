"""Reads a history's index. Each statement looks at a bounded number of rows."""
# ruff: noqa: S608 - only our own column names and integers are put into statements

from __future__ import annotations

from collections.abc import Iterator, Mapping

from kukuri_sidecar.node.history.index_keys import ID_BYTES, Keys, id_column
from kukuri_sidecar.node.history.index_tables import ORDINARY, PERSON, PRIVATE, columns_of
from kukuri_sidecar.node.history.matching import Filter
from kukuri_sidecar.node.replication.sums import Query

STEP_ROWS, STEP_AUTHORS = 512, 128
_LEAST, _MOST = -(1 << 63), (1 << 63) - 1


class Lookup:
    """What the index knows of a filter. If ``is_exact``, all that it finds matches."""

    def __init__(self, query: Query, keys: Keys, wanted: Filter) -> None:
        self.keys, self._query = keys, query
        self.is_exact = not wanted.words and wanted.where.keys() <= set(keys.fields)
        self._values: dict[str, list[int]] = {}
        person = wanted.with_person
        for field, column in zip(keys.fields, columns_of(len(keys.fields)), strict=True):
            if (terms := wanted.where.get(field)) is not None:
                hashes = (keys.term(field, one, is_private=bool(person)) for one in terms)
                self._values[column] = sorted(one for one in hashes if one is not None)
        if isinstance(person, bytes):
            self._values[PERSON] = [keys.name(person)]
        self._values = self._values or {PRIVATE if person else ORDINARY: [1]}

    def with_id(self, name: bytes) -> list[int]:
        """Return the arrival numbers of the entries that may have or retract this id."""
        bits = 8 * ID_BYTES
        read = f"""WITH RECURSIVE runs(run) AS (SELECT min(id) >> {bits} FROM terms
            UNION ALL SELECT run + 1 FROM runs WHERE run < (SELECT max(id) >> {bits} FROM terms)
            LIMIT 1 << 20) SELECT arrival FROM runs CROSS JOIN terms ON id = (run << {bits} | ?)"""
        return [arrival for (arrival,) in self._query(read, (id_column(name),))]

    def window(
        self, low_ms: int, high_ms: int, size: int, *, ascending: bool
    ) -> tuple[list[int], int | None]:
        """Return the arrival numbers at one end of a span, and the first time that they do not cover."""
        column = self._rarest(low_ms, high_ms, size, ascending=ascending)
        read = f"SELECT time, arrival, {self._others(column)} {self._by_time(column, ascending)} LIMIT ?"
        found = self._query(read, (low_ms, high_ms, size))
        edge_ms = found[-1][0] if len(found) == size else None
        return [arrival for time_ms, arrival, passes in found if passes and time_ms != edge_ms], edge_ms

    def unread(self, start_ms: int, read: Mapping[bytes, int], *, others_only: bool) -> Iterator[list[int]]:
        """Yield the arrival numbers of each author's unread messages, after every statement."""
        marks = {self.keys.name(author): time_ms for author, time_ms in read.items()}
        column = self._rarest(start_ms, _MOST, STEP_AUTHORS, ascending=False)
        table = f"FROM terms INDEXED BY terms_{column}_count WHERE {column} = ?1"
        # This leaps from one author to the next, so what has been read costs nothing.
        leap = f"""WITH RECURSIVE authors(one) AS (SELECT min(author) {table} AND author > ?2
            UNION ALL SELECT (SELECT min(author) {table} AND author > one)
            FROM authors WHERE one NOT NULL LIMIT ?3)
            SELECT one, (SELECT max(time) {table} AND author = one) FROM authors WHERE one NOT NULL"""
        later = f"""SELECT time, arrival, {self._others(column)} {table} AND author = ?2
            AND (time, arrival) > (?3, ?4) ORDER BY time, arrival LIMIT ?5"""
        for value in self._values[column]:
            author = _LEAST
            while True:
                authors = self._query(leap, (value, author, STEP_AUTHORS))
                yield []
                for author, newest_ms in authors:
                    after = (max(start_ms - 1, marks.get(author & ~1, -1)), _MOST)
                    has_more = newest_ms > after[0] and not (others_only and author & 1)
                    while has_more:
                        found = self._query(later, (value, author, *after, STEP_ROWS))
                        yield [arrival for _, arrival, passes in found if passes]
                        if has_more := len(found) == STEP_ROWS:
                            after = found[-1][:2]
                if len(authors) < STEP_AUTHORS:
                    break

    def _rarest(self, low_ms: int, high_ms: int, size: int, *, ascending: bool) -> str:
        """Return the column in which ``size`` rows reach furthest. SQLite does not know how values spread."""

        def reach(column: str) -> int:
            read = f"SELECT time {self._by_time(column, ascending)} LIMIT 1 OFFSET ?"
            found = self._query(read, (low_ms, high_ms, size))
            return int(found[0][0] * (1 if ascending else -1)) if found else _MOST

        return max(self._values, key=reach) if len(self._values) > 1 else next(iter(self._values))

    def _by_time(self, column: str, ascending: bool) -> str:
        order = "ASC" if ascending else "DESC"
        condition = f"{self._has(column)} AND {column} IS NOT NULL AND time BETWEEN ? AND ?"
        return f"FROM terms INDEXED BY terms_{column}_page WHERE {condition} ORDER BY time {order}"

    def _others(self, column: str) -> str:
        return " AND ".join(self._has(one) for one in self._values if one != column) or "1"

    def _has(self, column: str) -> str:
        return f"{column} IN ({','.join(map(str, self._values[column]))})"
