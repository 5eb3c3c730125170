"""Divides a history's limits among its authors: whoever takes most loses its oldest message first."""

from __future__ import annotations

from bisect import bisect_left, insort
from collections.abc import Iterable
from heapq import heapify, heappop, heappush, heapreplace

from kukuri_sidecar.wire.history import TIME_BYTES

_AUTHOR = slice(TIME_BYTES, TIME_BYTES + 32)

Entry = tuple[int, bytes, float]
"""A stored message: (time in ms that orders evictions, position, monotonic time at which it was stored)."""

_Rank = tuple[int, Entry]  # An author's negated count or size, and its oldest message. The least goes first.


class _Share:
    __slots__ = ("entries", "size_bytes")

    def __init__(self) -> None:
        self.entries: list[Entry] = []
        self.size_bytes = 0

    def rank(self, by_bytes: bool) -> _Rank:
        return -(self.size_bytes if by_bytes else len(self.entries)), self.entries[0]


class Shares:
    """Finds the author that takes most of a history, in logarithmic time."""

    def __init__(self) -> None:
        self._shares: dict[bytes, _Share] = {}
        # One heap by count and one by bytes. Ranks are corrected only when they come to the top.
        self._heaps: tuple[list[_Rank], list[_Rank]] = ([], [])
        # For each heap, the authors whose rank may be lower than any that the heap has for them.
        self._grown: tuple[dict[bytes, _Share], dict[bytes, _Share]] = ({}, {})

    def add(self, entry: Entry, size: int) -> None:
        """Count a message towards its author's share."""
        author = entry[1][_AUTHOR]
        share = self._shares.get(author) or self._shares.setdefault(author, _Share())
        if share.entries and entry < share.entries[-1]:
            insort(share.entries, entry)
        else:
            share.entries.append(entry)
        share.size_bytes += size
        self._grown[0][author] = self._grown[1][author] = share

    def remove(self, entry: Entry, size: int) -> None:
        """Undo ``add``."""
        author = entry[1][_AUTHOR]
        share = self._shares[author]
        del share.entries[0 if share.entries[0] is entry else bisect_left(share.entries, entry)]
        share.size_bytes -= size
        if not share.entries:
            del self._shares[author]
            for grown in self._grown:
                grown.pop(author, None)

    def oldest_of_largest(self, *, by_bytes: bool) -> bytes:
        """Return the position of the oldest message of the author with the most messages or bytes."""
        heap, grown = self._heaps[by_bytes], self._grown[by_bytes]
        if len(heap) + len(grown) > 2 * len(self._shares):
            heap[:] = [share.rank(by_bytes) for share in self._shares.values()]
            heapify(heap)
        else:
            for one in grown.values():
                heappush(heap, one.rank(by_bytes))
        grown.clear()
        while True:
            position = heap[0][1][1]
            if (share := self._shares.get(position[_AUTHOR])) is None:
                heappop(heap)
            elif (rank := share.rank(by_bytes)) == heap[0]:
                return position
            else:
                heapreplace(heap, rank)


def fair_part(newest_first: Iterable[tuple[bytes, int]], most: int) -> set[bytes]:
    """Of (position, weight) pairs, return the positions that eviction down to ``most`` would leave."""
    taken: dict[bytes, int] = {}
    ranked = []
    for position, weight in newest_first:
        share = taken[position[_AUTHOR]] = taken.get(position[_AUTHOR], 0) + weight
        ranked.append((share, len(ranked), weight, position))
    part = set()
    for _, _, weight, position in sorted(ranked):
        most -= weight
        if most < 0:
            break
        part.add(position)
    return part
