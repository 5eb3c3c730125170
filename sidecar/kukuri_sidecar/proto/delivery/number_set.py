"""A set of sequence numbers, stored as ranges."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator

MAX_RANGES = 64


class NumberSet:
    """The numbers of a session that were delivered.

    Beyond ``MAX_RANGES`` ranges the lowest hole is filled, so a number never leaves the set.
    """

    __slots__ = ("_edges",)

    def __init__(self) -> None:
        self._edges: list[int] = []  # The first number of each range, and the number after its last.

    def __contains__(self, number: int) -> bool:
        return bisect_right(self._edges, number) % 2 == 1

    @property
    def highest(self) -> int:
        """The highest number in the set; 0 if it is empty."""
        return self._edges[-1] - 1 if self._edges else 0

    @property
    def is_full(self) -> bool:
        """Whether another range would fill a hole."""
        return len(self._edges) >= 2 * MAX_RANGES

    def holes(self, first: int, last: int) -> Iterator[tuple[int, int]]:
        """Yield the inclusive ranges of the numbers from ``first`` to ``last`` that are not in the set."""
        edges = [0, *self._edges, last + 1]
        for start, end in zip(edges[::2], edges[1::2], strict=True):
            if max(start, first) < min(end, last + 1):
                yield max(start, first), min(end - 1, last)

    def add(self, number: int) -> None:
        """Add a number."""
        edges = self._edges
        if edges and edges[-1] == number:
            edges[-1] += 1
            return
        at = bisect_right(edges, number)
        if at % 2:
            return
        edges[at:at] = (number, number + 1)
        if edges[at + 2 : at + 3] == [number + 1]:
            del edges[at + 1 : at + 3]
        if at and edges[at - 1] == number:
            del edges[at - 1 : at + 1]
        if len(edges) > 2 * MAX_RANGES:
            del edges[1:3]
