"""Tracks which messages of one source, an author's session, are stored and which were evicted."""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator

from kukuri_sidecar.proto.history.limits import MAX_HOLES
from kukuri_sidecar.proto.history.shares import Entry


class Source:
    """The sequence numbers of one source. They are evicted in ascending order, so one tombstone suffices."""

    __slots__ = ("_holes", "entries", "evicted", "seqs", "tombstone")

    def __init__(self) -> None:
        self.entries: dict[int, Entry] = {}
        self.seqs: list[int] = []  # The keys of ``entries``, sorted.
        self.evicted = 0  # The highest evicted number.
        self.tombstone = b""  # The position that stands for ``evicted`` in the file.
        # Ranges (first, last) below ``evicted`` that never arrived, so a delayed message is no duplicate.
        self._holes: list[tuple[int, int]] = []

    def has_seen(self, seq: int) -> bool:
        """Return whether the message is stored or was evicted."""
        return seq in self.entries or (seq <= self.evicted and self._hole_of(seq) is None)

    def evict(self, seq: int) -> None:
        """Note that the message has been seen and is not stored."""
        holes = self._holes
        if seq > self.evicted:
            if seq > self.evicted + 1:
                holes.append((self.evicted + 1, seq - 1))
            self.evicted = seq
        elif (index := self._hole_of(seq)) is not None:
            parts = (holes[index][0], seq - 1), (seq + 1, holes[index][1])
            holes[index : index + 1] = [(first, last) for first, last in parts if first <= last]
        if len(holes) > MAX_HOLES:
            # Joining two holes may let a duplicate pass, whereas forgetting one would lose messages.
            holes[:2] = [(holes[0][0], holes[1][1])]

    def forget_evicted(self) -> None:
        """Treat the evicted messages as never seen."""
        self.evicted, self.tombstone, self._holes = 0, b"", []

    def between(self, first: int, last: int) -> list[int]:
        """Return the stored numbers from ``first`` to ``last``, ascending."""
        return self.seqs[bisect_left(self.seqs, first) : bisect_right(self.seqs, last)]

    def unwanted(self) -> Iterator[tuple[int, int]]:
        """Yield the ranges (first, last) that we need not fetch, ascending."""
        first, last = 1, self.evicted
        seqs = self.between(last + 1, 1 << 32)
        is_unbroken = bool(seqs) and seqs[-1] - seqs[0] < len(seqs)
        for start, end in [(seqs[0], seqs[-1])] if is_unbroken else zip(seqs, seqs, strict=True):
            if start > last + 1:
                if last:
                    yield first, last
                first = start
            last = end
        if last:
            yield first, last

    def _hole_of(self, seq: int) -> int | None:
        index = bisect_left(self._holes, (seq + 1, 0)) - 1
        return index if index >= 0 and seq <= self._holes[index][1] else None
