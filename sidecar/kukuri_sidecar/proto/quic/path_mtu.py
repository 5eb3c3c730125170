"""Path MTU discovery: finds the largest datagram that a path carries (RFC 9000 section 14.3, RFC 8899).

A lost probe for a larger size is not repeated: the next size is only a tenth smaller. The MTU may also
shrink, as when a VPN comes up, so the loss of large packets makes us probe the present size again.
"""

from __future__ import annotations

from math import inf

# These are the common MTUs 1,500, 1,420 (WireGuard) and 1,300, minus 48 bytes of IPv6 and UDP headers.
PROBE_SIZES = (1_452, 1_372, 1_252)
BLACK_HOLE_PROBES = 2  # After this many consecutive PTOs we assume that the path drops large datagrams.
CONFIRMATIONS = 5  # A size that has worked gets this many probes before we try a smaller one.
CONFIRM_S = 1.0  # Least interval between two confirmations, which bounds their cost on a lossy path.


class PathMtu:
    """Chooses the datagram sizes for path MTU probes. The caller sends the probes and reports the results."""

    __slots__ = ("_confirmed_at", "_is_waiting", "_sizes", "base", "large_losses", "size")

    def __init__(self, base: int, largest: int) -> None:
        """``base`` is a datagram size that every path supports; ``largest`` is the maximum to probe."""
        self.base = self.size = base
        self._sizes = [size for size in PROBE_SIZES if base < size <= largest]
        self._is_waiting = False
        self._confirmed_at = -inf
        self.large_losses = 0  # The count that ``suspect`` has last acted on.

    def suspect(self, large_losses: int, now: float) -> None:
        """Probe the present size again, because the count of lost packets above ``base`` has grown."""
        is_probing = self._is_waiting or self._sizes
        if self.size > self.base and not is_probing and now >= self._confirmed_at + CONFIRM_S:
            self._sizes = [self.size] * CONFIRMATIONS + [
                one for one in PROBE_SIZES if self.base < one < self.size
            ]
            self._confirmed_at = now
        self.large_losses = large_losses

    @property
    def is_suspect(self) -> bool:
        """Whether the present size waits for its confirmation."""
        return self.size in self._sizes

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
        else:
            self.size = self.base

    def doubt(self) -> None:
        """Fall back to the base size and stop probing, after a path change or a suspected MTU black hole."""
        self.size = self.base
        self._sizes.clear()
        self._is_waiting = False

    @property
    def black_hole_at(self) -> float:
        """Number of consecutive PTOs after which we fall back to the base MTU; ``inf`` if already there."""
        return BLACK_HOLE_PROBES if self.size > self.base else inf
