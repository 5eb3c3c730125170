"""Path MTU discovery: finds the largest datagram that a path carries (RFC 9000 section 14.3, RFC 8899).

We never repeat a failed probe, because our sockets do not forbid IP fragmentation. The kernel may learn the
path MTU from the first failure and fragment the second probe, which would then wrongly succeed.
"""

from __future__ import annotations

from math import inf

# These are the common MTUs 1,500, 1,420 (WireGuard) and 1,300, minus 48 bytes of IPv6 and UDP headers.
PROBE_SIZES = (1_452, 1_372, 1_252)
BLACK_HOLE_PROBES = 2  # After this many consecutive PTOs we assume that the path drops large datagrams.


class PathMtu:
    """Chooses the datagram sizes for path MTU probes. The caller sends the probes and reports the results."""

    __slots__ = ("_is_waiting", "_sizes", "base", "size")

    def __init__(self, base: int, largest: int) -> None:
        """``base`` is a datagram size that every path supports; ``largest`` is the maximum to probe."""
        self.base = self.size = base
        self._sizes = [size for size in PROBE_SIZES if base < size <= largest]
        self._is_waiting = False

    def next_probe(self) -> int | None:
        """Return the next datagram size to probe, if any. Call ``probed`` with the result."""
        if self._is_waiting or not self._sizes:
            return None
        self._is_waiting = True
        return self._sizes.pop(0)

    def probed(self, size: int, *, arrived: bool) -> None:
        """Record a probe's result: if it arrived, ``size`` becomes the MTU. Cancelled probes are ignored."""
        if not self._is_waiting:
            return
        self._is_waiting = False
        if arrived:
            self.size = size
            self._sizes.clear()

    def doubt(self) -> None:
        """Fall back to the base size and stop probing, after a path change or a suspected MTU black hole."""
        self.size = self.base
        self._sizes.clear()
        self._is_waiting = False

    @property
    def black_hole_at(self) -> float:
        """Number of consecutive PTOs after which we fall back to the base MTU; ``inf`` if already there."""
        return BLACK_HOLE_PROBES if self.size > self.base else inf
