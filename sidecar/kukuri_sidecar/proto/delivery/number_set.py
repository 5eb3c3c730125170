"""A set of sequence numbers, stored as ranges."""

from __future__ import annotations

from bisect import bisect_right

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
    def is_full(self) -> bool:
        """Whether another range would fill a hole."""
        return len(self._edges) >= 2 * MAX_RANGES

    def next_above(self, number: int) -> int:
        """Return the lowest member above ``number``, which must not be one; 2**32 if there is none."""
        at = bisect_right(self._edges, number)
        return self._edges[at] if at < len(self._edges) else 1 << 32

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
