"""Reads a history's index. Each statement looks at a bounded number of rows."""
# ruff: noqa: S608 - only our own column names and integers are put into statements

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from copy import copy

from kukuri_sidecar.rooms.history.queries.index_keys import ID_BYTES, Keys, id_column
from kukuri_sidecar.rooms.history.queries.index_tables import (
    AUTHOR,
    ORDINARY,
    PERSON,
    PRIVATE,
    RUNS,
    SHOWN,
    columns_of,
)
from kukuri_sidecar.rooms.history.queries.matching import Filter
from kukuri_sidecar.rooms.replication.sums import Query
from kukuri_sidecar.wire.access import TopicAccess

# All rooms may be counted at once, so a count holds few rows while it pauses.
STEP_ROWS, STEP_AUTHORS = 128, 128
_LEAST, _MOST = -(1 << 63), (1 << 63) - 1


class Lookup:
    """What the index knows of a filter. If ``is_exact``, all that it finds matches, read or not."""

    def __init__(self, query: Query, keys: Keys, wanted: Filter, access: TopicAccess, until: int) -> None:
        self.until = until  # The index has all entries up to this arrival number.
        self.keys, self._query, self._is_private = keys, query, bool(wanted.with_person)
        self._columns = dict(zip(keys.fields, columns_of(len(keys.fields)), strict=True))
        self.is_exact = not (wanted.search or wanted.contains) and wanted.where.keys() <= set(keys.fields)
        self._values: dict[str, list[int]] = {}
        self._conditions: list[str] = []
        for field, terms in wanted.where.items():
            if field in self._columns:
                self._values[self._columns[field]] = self._hashes(field, terms)
        if isinstance(wanted.with_person, bytes):
            self._values[PERSON] = [keys.name(wanted.with_person)]
        self._values = self._values or {PRIVATE if wanted.with_person else ORDINARY: [1]}
        self._counted = list(self._values)  # The columns that have indexes for counting.
        if keys.is_timeline:
            self._add_timeline(wanted, access)
        else:
            self.is_exact &= not (wanted.needs_timeline or wanted.muted)

    @property
    def finds_pages(self) -> bool:
        """Whether it is faster than reading the history in order."""
        return self._values.keys() != {ORDINARY}

    @property
    def question(self) -> str:
        """Is equal for look-ups that find the same."""
        return f"{self.keys.seal} {self._others('')}"

    def with_term(self, field: str, term: bytes | None) -> Lookup:
        """Return the look-up for just one value of an indexed field, by which it then counts."""
        return self._narrowed(self._columns[field], self._hashes(field, [term]))

    def with_person(self, person: bytes) -> Lookup:
        """Return the look-up for just one private conversation, by which it then counts."""
        return self._narrowed(PERSON, [self.keys.name(person)])

    def with_id(self, name: bytes) -> list[int]:
        """Return the arrival numbers of the entries that may have or retract this id."""
        read = f"WITH RECURSIVE {RUNS} SELECT arrival FROM runs CROSS JOIN terms ON id = (run << ? | ?)"
        return [arrival for (arrival,) in self._query(read, (8 * ID_BYTES, id_column(name)))]

    def window(
        self, low_ms: int, high_ms: int, size: int, *, ascending: bool
    ) -> tuple[list[int], int | None]:
        """Return the arrival numbers at one end of a span, and the first time that they do not cover."""
        paged = [one for one in self._values if one != ORDINARY]
        column = self._rarest(paged, low_ms, high_ms, size, ascending=ascending)
        read = f"SELECT time, arrival, {self._others(column)} {self._by_time(column, ascending)} LIMIT ?"
        found = self._query(read, (low_ms, high_ms, size))
        edge_ms = found[-1][0] if len(found) == size else None
        return [arrival for time_ms, arrival, passes in found if passes and time_ms != edge_ms], edge_ms

    def among(self, arrivals: list[int]) -> set[int]:
        """Return those of these arrival numbers that it finds."""
        among = "arrival IN (SELECT value FROM json_each(?))"
        read = f"SELECT arrival FROM terms NOT INDEXED WHERE {among} AND {self._others('')}"
        return {arrival for (arrival,) in self._query(read, (str(arrivals),))}

    def unread(
        self, start_ms: int, since: int, read: Mapping[bytes, int], *, others_only: bool
    ) -> Iterator[list[tuple[int, int]]]:
        """Yield time and arrival number of each author's unread messages, after every statement.

        With ``since``, it goes through all that has arrived after that number instead.
        """
        marks = {self.keys.name(author): time_ms for author, time_ms in read.items()}

        def read_until_ms(author: int) -> int:
            return _MOST if others_only and author & 1 else max(start_ms - 1, marks.get(author & ~1, -1))

        return self._unread_since(since, read_until_ms) if since else self._unread(start_ms, read_until_ms)

    def _unread_since(self, since: int, until_ms: Callable[[int], int]) -> Iterator[list[tuple[int, int]]]:
        read = f"SELECT time, arrival, author, {self._others('')} FROM terms WHERE arrival > ?"
        while True:
            found = self._query(f"{read} ORDER BY arrival LIMIT ?", (since, STEP_ROWS))
            yield [(ms, arrival) for ms, arrival, author, passes in found if passes and ms > until_ms(author)]
            if len(found) < STEP_ROWS:
                return
            since = found[-1][1]

    def _unread(self, start_ms: int, until_ms: Callable[[int], int]) -> Iterator[list[tuple[int, int]]]:
        column = self._rarest(self._counted, start_ms, _MOST, STEP_AUTHORS, ascending=False)
        table = f"FROM terms INDEXED BY terms_{column}_count WHERE {column} = ?1"
        # This leaps from one author to the next, so what has been read costs nothing.
        leap = f"""WITH RECURSIVE authors(one) AS (SELECT min(author) {table} AND author > ?2
            UNION ALL SELECT (SELECT min(author) {table} AND author > one)
            FROM authors WHERE one NOT NULL LIMIT ?3)
            SELECT one, (SELECT max(time) {table} AND author = one) FROM authors WHERE one NOT NULL"""
        later = f"""SELECT time, arrival, {self._others(column)} {table} AND author = ?2
            AND (time, arrival) > (?3, ?4) ORDER BY time, arrival LIMIT ?5"""
        after: tuple[int, int] | None

        def next_rows(value: int, author: int) -> list[tuple[int, int]]:
            """A generator's own variables would keep the rows through its pause."""
            nonlocal after
            found = self._query(later, (value, author, *(after or ()), STEP_ROWS))
            after = found[-1][:2] if len(found) == STEP_ROWS else None
            return [(time_ms, arrival) for time_ms, arrival, passes in found if passes]

        for value in self._values[column]:
            author = _LEAST
            while True:
                authors = self._query(leap, (value, author, STEP_AUTHORS))
                yield []
                for author, newest_ms in authors:
                    after = (until_ms(author), _MOST)
                    has_more = newest_ms > after[0]
                    has_more &= AUTHOR not in self._values or author in self._values[AUTHOR]
                    while has_more and after:
                        yield next_rows(value, author)
                if len(authors) < STEP_AUTHORS:
                    break

    def arrived(self, after: int, after_ms: int) -> Iterator[list[tuple[int, int, bytes, int]]]:
        """Yield arrival number, time, session and number of others' later messages, in batches."""
        columns = [one for one in self._counted if one not in (ORDINARY, PRIVATE)]
        columns = columns or [SHOWN if SHOWN in self._values else self._counted[0]]
        column = self._rarest(columns, after_ms, _MOST, STEP_AUTHORS, ascending=False)
        index = "NOT INDEXED" if column in (ORDINARY, PRIVATE) else f"INDEXED BY folds_{column}_unread"
        read = f"""SELECT arrival, time, source, seq, time > ? AND NOT author & 1 AND {self._others(column)}
            FROM terms {index} WHERE {column} = ? AND arrival > ? ORDER BY arrival LIMIT ?"""
        last: int | None

        def next_rows(value: int) -> list[tuple[int, int, bytes, int]]:
            nonlocal last
            found = self._query(read, (after_ms, value, last, STEP_ROWS))
            last = found[-1][0] if len(found) == STEP_ROWS else None
            return [one[:4] for one in found if one[4]]

        for value in self._values[column]:
            last = after
            while last is not None:
                yield next_rows(value)

    def _hashes(self, field: str, terms: Iterable[bytes | None]) -> list[int]:
        hashes = (self.keys.term(field, one, is_private=self._is_private) for one in terms)
        return sorted(one for one in hashes if one is not None)

    def _add_timeline(self, wanted: Filter, access: TopicAccess) -> None:
        def is_from(names: Iterable[bytes]) -> str:
            listed = ",".join(map(str, sorted(map(self.keys.name, names))))
            return f"(author & -2 IN ({listed}) OR writer IN ({listed}))"

        if wanted.folded:
            self._values[SHOWN] = [1 + self._is_private]
        if wanted.senders is not None:
            devices = {device for one in wanted.senders for device in access.devices_of(one) or [one]}
            self._values[AUTHOR] = sorted(self.keys.name(one) | ours for one in devices for ours in (0, 1))
            self._conditions.append(is_from(wanted.senders))
        if wanted.muted:
            self._conditions.append(f"NOT {is_from(wanted.muted)}")

    def _narrowed(self, column: str, values: list[int]) -> Lookup:
        narrowed = copy(self)
        narrowed._values, narrowed._counted = self._values | {column: values}, [column]
        return narrowed

    def _rarest(self, columns: list[str], low_ms: int, high_ms: int, size: int, *, ascending: bool) -> str:
        """Return the column in which ``size`` rows reach furthest. SQLite does not know how values spread."""

        def reach(column: str) -> int:
            read = f"SELECT time {self._by_time(column, ascending)} LIMIT 1 OFFSET ?"
            found = self._query(read, (low_ms, high_ms, size))
            return int(found[0][0] * (1 if ascending else -1)) if found else _MOST

        return max(columns, key=reach) if len(columns) > 1 else columns[0]

    def _by_time(self, column: str, ascending: bool) -> str:
        order = "ASC" if ascending else "DESC"
        condition = f"{self._has(column)} AND {column} IS NOT NULL AND time BETWEEN ? AND ?"
        index = f"{'folds' if column in (SHOWN, AUTHOR) else 'terms'}_{column}_page"
        return f"FROM terms INDEXED BY {index} WHERE {condition} ORDER BY time {order}"

    def _others(self, column: str) -> str:
        return (
            " AND ".join([*(self._has(one) for one in self._values if one != column), *self._conditions])
            or "1"
        )

    def _has(self, column: str) -> str:
        return f"{column} IN ({','.join(map(str, self._values[column]))})"
