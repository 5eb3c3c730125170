"""Divides a history's limits among its authors: whoever takes most loses its oldest message first."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from heapq import heapify, heappop, heappush, heapreplace, merge
from itertools import islice
from operator import itemgetter

from kukuri_sidecar.proto.history.sorted_lists import insert_sorted, remove_sorted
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
        self._totals = [0, 0]  # The count and the bytes of all messages.
        self._last = _Share()  # The share that grew most recently.

    def add(self, entry: Entry, size: int) -> None:
        """Count a message towards its author's share."""
        author = entry[1][_AUTHOR]
        share = self._shares.get(author) or self._shares.setdefault(author, _Share())
        insert_sorted(share.entries, entry)
        share.size_bytes += size
        self._grown[0][author] = self._grown[1][author] = self._last = share
        self._totals[0] += 1
        self._totals[1] += size

    def remove(self, entry: Entry, size: int) -> None:
        """Undo ``add``."""
        author = entry[1][_AUTHOR]
        share = self._shares[author]
        remove_sorted(share.entries, entry)
        share.size_bytes -= size
        self._totals[0] -= 1
        self._totals[1] -= size
        if not share.entries:
            del self._shares[author]
            for grown in self._grown:
                grown.pop(author, None)

    def oldest_of_largest(self, *, by_bytes: bool) -> bytes:
        """Return the position of the oldest message of the author with the most messages or bytes."""
        # An author with more than half of the total needs no search. That is the usual case under load.
        last = self._last
        if last.entries and 2 * (last.size_bytes if by_bytes else len(last.entries)) > self._totals[by_bytes]:
            return last.entries[0][1]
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

    def fair_part(self, size_of: Callable[[bytes], int], most: int, most_bytes: int) -> set[bytes]:
        """Return the positions that eviction down to these limits would leave.

        ``size_of(position)`` returns a message's size, or 0 to leave it out.
        """

        def newest_first(share: _Share) -> Iterator[tuple[int, int, int, bytes, int]]:
            count = total = 0
            for _, position, _ in reversed(share.entries):
                if size := size_of(position):
                    count, total = count + 1, total + size
                    yield count, -int.from_bytes(position), total, position, size

        by_count = islice(merge(*map(newest_first, self._shares.values())), most)
        part = set()
        for _, _, _, position, size in sorted(by_count, key=itemgetter(2, 1)):
            most_bytes -= size
            if most_bytes < 0:
                break
            part.add(position)
        return part
