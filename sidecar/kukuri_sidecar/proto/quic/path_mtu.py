"""Path MTU discovery: finds the largest datagram that a path carries (RFC 9000 section 14.3, RFC 8899).

Every size is probed once: after the first failure the operating system may have learned the path's limit and
fragment our datagrams, which would look like success.
"""

from __future__ import annotations

from math import inf

# Common links carry 1,500, 1,420 (WireGuard) and 1,300 bytes, of which IPv6 and UDP take 48.
PROBE_SIZES = (1_452, 1_372, 1_252)
BLACK_HOLE_PROBES = 2  # after this many probe timeouts in a row, the larger size is taken for the cause


class PathMtu:
    """Chooses the sizes to probe. The caller sends the probes and reports their results."""

    __slots__ = ("_is_waiting", "_sizes", "base", "size")

    def __init__(self, base: int, largest: int) -> None:
        """Begin with ``base`` bytes, which every path carries; probe nothing above ``largest``."""
        self.base = self.size = base
        self._sizes = [size for size in PROBE_SIZES if base < size <= largest]
        self._is_waiting = False

    def next_probe(self) -> int | None:
        """Return the next size to probe, if any. Report its result by ``probed``."""
        if self._is_waiting or not self._sizes:
            return None
        self._is_waiting = True
        return self._sizes.pop(0)

    def probed(self, size: int, *, arrived: bool) -> None:
        """Handle the result of a probe; it is ignored after a ``doubt``."""
        if not self._is_waiting:
            return
        self._is_waiting = False
        if arrived:
            self.size = size
            self._sizes.clear()

    def doubt(self) -> None:
        """Return to the base size for good: the path has changed or drops larger datagrams."""
        self.size = self.base
        self._sizes.clear()
        self._is_waiting = False

    @property
    def black_hole_at(self) -> float:
        """Number of consecutive probe timeouts after which the MTU falls back to the base size."""
        return BLACK_HOLE_PROBES if self.size > self.base else inf
