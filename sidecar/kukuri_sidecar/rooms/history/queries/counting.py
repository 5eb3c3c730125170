"""Counts the messages that pass a filter, by the index if there is one."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from functools import partial

from kukuri_sidecar.proto.history.store import END
from kukuri_sidecar.rooms.history.content import term_of
from kukuri_sidecar.rooms.history.opening import Found
from kukuri_sidecar.rooms.history.queries.index_lookup import Lookup
from kukuri_sidecar.rooms.history.queries.known_counts import KnownCounts
from kukuri_sidecar.rooms.history.queries.matching import Filter
from kukuri_sidecar.rooms.history.queries.query import STEP_ROWS, Hit, Query
from kukuri_sidecar.rooms.history.queries.read_marks import ReadMarks
from kukuri_sidecar.rooms.history.steps import Steps
from kukuri_sidecar.rooms.history.topic_history import TopicHistory
from kukuri_sidecar.wire.history import time_of

Counts = Counter[bytes | None]
"""By the terms of the field ``by``. Without that field, all is under None."""


class Counting:
    """Counts the messages that are later than their author's time in ``read``."""

    def __init__(
        self, history: TopicHistory, wanted: Filter, read: Mapping[bytes, int], *, others_only: bool
    ) -> None:
        self._history, self._wanted, self._read = history, wanted, read
        self._read_stamp = hash(frozenset(read.items()))
        self._others_only = others_only or wanted.unread is not None
        self._query = Query(history, wanted)

    def steps(self) -> Steps[Counts]:
        """Count. Raises StorageError."""
        query = self._query
        yield from query.ready()
        # The index counts by authors and dates, so a span of time is read like a page.
        while (lookup := (yield from query.indexed())) and not self._wanted.has_times:
            if (counts := (yield from self._by_index(lookup))) is not None:
                return counts
        counts = Counts()
        for one in query.matches(b"", END, STEP_ROWS, ascending=False):
            if isinstance(one, Hit):
                self._add(one, counts)
            else:
                yield one
        return counts

    def _add(self, hit: Hit, counts: Counts) -> None:
        for one in self._query.opened([hit]):
            if one.envelope.ts_ms > self._read.get(one.envelope.author, -1):
                counts[self._term(one)] += not (self._others_only and self._history.ours.wrote(one.envelope))

    def _by_index(self, lookup: Lookup) -> Steps[Counts | None]:
        """Return None if the index was replaced meanwhile."""
        counts = Counts()
        for term, narrowed, mark in self._groups(lookup):
            if lookup.is_exact:
                for number in self._numbers(narrowed, mark):
                    counts[term] += number
                    if not (yield from self._goes_on(lookup)):
                        return None
                continue
            for found in self._rows(narrowed, mark, time_of(self._history.store.start()), 0):
                yield from self._add_matching([arrival for _, arrival in found], counts)
                if not (yield from self._goes_on(lookup)):
                    return None
        return counts

    def _goes_on(self, lookup: Lookup) -> Steps[bool]:
        yield from self._query.breathe()
        return self._query.still_has(lookup)

    def _add_matching(self, arrivals: list[int], counts: Counts) -> Steps[None]:
        query = self._query
        for rows in query.each(arrivals, is_sifted=True):
            counts.update(map(self._term, query.opened((yield from query.matching(rows)))))
            yield from query.breathe()

    def _groups(self, lookup: Lookup) -> Iterator[tuple[bytes | None, Lookup, str | None]]:
        """Yield each value of ``by`` with its look-up and its mark."""
        by, unread = self._wanted.by, self._wanted.unread
        if by is None or by not in lookup.keys.fields:
            yield None, lookup, unread if isinstance(unread, str) else None
            return
        for term in sorted(filter(None, self._wanted.where[by])):
            mark = unread if unread is None or isinstance(unread, str) else unread[term]
            yield term, lookup.with_term(by, term), mark

    def _numbers(self, lookup: Lookup, mark: str | None) -> Iterator[int]:
        question = hash((lookup.question, mark, self._others_only))
        basis, rows = partial(self._basis, mark), partial(self._rows, lookup, mark)
        return self._history.part(KnownCounts).count(question, basis, lookup.until, rows)

    def _basis(self, mark: str | None) -> int:
        """A new secret opens entries in their places."""
        history = self._history
        read = self._read_stamp if mark is None else history.part(ReadMarks).stamp(self._wanted, mark)
        return hash((read, history.topic.access.secret_count))

    def _rows(
        self, lookup: Lookup, mark: str | None, start_ms: int, since: int
    ) -> Iterator[list[tuple[int, int]]]:
        if mark is None:
            return lookup.unread(start_ms, since, self._read, others_only=self._others_only)
        return self._history.part(ReadMarks).unread_rows(lookup, self._wanted, mark, start_ms, since)

    def _term(self, found: Found) -> bytes | None:
        return None if self._wanted.by is None else term_of(found.content.field(self._wanted.by))
