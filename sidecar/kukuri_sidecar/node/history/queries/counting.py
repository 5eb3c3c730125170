"""Counts the messages that pass a filter, by the index if there is one."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping

from kukuri_sidecar.node.history.content import term_of
from kukuri_sidecar.node.history.opening import Found
from kukuri_sidecar.node.history.queries.index_lookup import Lookup
from kukuri_sidecar.node.history.queries.matching import Filter
from kukuri_sidecar.node.history.queries.query import STEP_ROWS, Hit, Query
from kukuri_sidecar.node.history.queries.read_marks import ReadMarks
from kukuri_sidecar.node.history.steps import Steps
from kukuri_sidecar.node.history.topic_history import TopicHistory
from kukuri_sidecar.proto.history.store import END
from kukuri_sidecar.wire.history import time_of

Counts = Counter[bytes | None]
"""By the terms of the field ``by``. Without that field, all is under None."""


class Counting:
    """Counts the messages that are later than their author's time in ``read``."""

    def __init__(
        self, history: TopicHistory, wanted: Filter, read: Mapping[bytes, int], *, others_only: bool
    ) -> None:
        self._history, self._wanted, self._read = history, wanted, read
        self._others_only = others_only or wanted.unread is not None
        self._query = Query(history, wanted)

    def steps(self) -> Steps[Counts]:
        """Count. Raises StorageError."""
        query = self._query
        yield from query.ready()
        while lookup := (yield from query.indexed()):
            if (counts := (yield from self._by_index(lookup))) is not None:
                return counts
        counts = Counts()
        for one in query.matches(self._history.store.start(), END, STEP_ROWS, ascending=False):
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
        query, counts = self._query, Counts()
        for term, candidates in self._groups(lookup):
            for arrivals in candidates:
                if lookup.is_exact:
                    counts[term] += len(arrivals)
                for rows in () if lookup.is_exact else query.each(arrivals):
                    counts.update(map(self._term, query.opened((yield from query.matching(rows)))))
                    yield from query.breathe()
                yield from query.breathe()
                if not query.still_has(lookup):
                    return None
        return counts

    def _groups(self, lookup: Lookup) -> Iterator[tuple[bytes | None, Iterable[list[int]]]]:
        by, unread = self._wanted.by, self._wanted.unread
        if by is None or by not in lookup.keys.fields:
            yield None, self._candidates(lookup, unread if isinstance(unread, str) else None)
            return
        for term in sorted(filter(None, self._wanted.where[by])):
            mark = unread if unread is None or isinstance(unread, str) else unread[term]
            yield term, self._candidates(lookup.with_term(by, term), mark)

    def _candidates(self, lookup: Lookup, mark: str | None) -> Iterable[list[int]]:
        if mark is None:
            start_ms = time_of(self._history.store.start())
            return lookup.unread(start_ms, self._read, others_only=self._others_only)
        found = self._history.part(ReadMarks).unread_rows(lookup, self._wanted, mark)
        return ([arrival for _, arrival in some] for some in found)

    def _term(self, found: Found) -> bytes | None:
        return None if self._wanted.by is None else term_of(found.content.field(self._wanted.by))
