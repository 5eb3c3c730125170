"""Remembers counts, so that the next one reads only what has arrived since."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from math import inf
from typing import NamedTuple

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.rooms.history.topic_history import TopicHistory
from kukuri_sidecar.wire.history import time_of

MAX_KNOWN_COUNTS = 512  # One call can ask for 256.
FEW_MESSAGES = 32  # Fewer are quickly counted again.

Rows = Callable[[int, int], Iterable[list[tuple[int, int]]]]
"""Yields time and arrival number of the messages that count, from a time on and after an arrival number."""


class _Count(NamedTuple):
    basis: int
    revision: int
    start_ms: int  # Earlier messages had expired.
    until: int = 0  # It covers the arrival numbers up to this one.
    number: int = 0
    first: float = inf  # The lowest arrival number that was counted.
    oldest_ms: float = inf


class KnownCounts:
    """A count holds while its basis is the same, and none of its messages has expired or may be deleted.

    Whatever else changes how saved entries count must call ``store.revisions.void``.
    """

    def __init__(self, history: TopicHistory) -> None:
        self._store = history.store
        self._known = BoundedMap[int, _Count](MAX_KNOWN_COUNTS)

    def count(self, question: int, basis: Callable[[], int], until: int, rows: Rows) -> Iterator[int]:
        """Yield the parts of a count up to the arrival number ``until``. The caller may pause after each.

        ``question`` is a hash of the filter, and ``basis`` returns one of what has been read.
        """
        count = _Count(basis(), self._store.revisions.number, time_of(self._store.start()))
        if (known := self._known.get(question)) and self._helps(known, count, until):
            count = known._replace(revision=count.revision, start_ms=count.start_ms)
            yield count.number
        since, number, first, oldest_ms = count.until, count.number, count.first, count.oldest_ms

        def add(found: list[tuple[int, int]]) -> int:
            nonlocal number, first, oldest_ms
            if new := [one for one in found if one[1] <= until]:
                times, arrivals = zip(*new, strict=True)
                number, first, oldest_ms = number + len(new), min(first, *arrivals), min(oldest_ms, *times)
            return len(new)

        yield from map(add, rows(count.start_ms, since) if since < until else ())
        if number >= FEW_MESSAGES and count.basis == basis():
            count = count._replace(until=max(since, until), number=number, first=first, oldest_ms=oldest_ms)
            self._known.renew(question, count)

    def _helps(self, known: _Count, now: _Count, until: int) -> bool:
        """Once more has arrived than was counted, it is as quick to count anew."""
        return (
            known.basis == now.basis
            and known.start_ms <= now.start_ms <= known.oldest_ms
            and self._store.revisions.holds(known.revision, known.first)
            and until - known.until <= known.number
        )
