"""Rate limiter for upload or download bandwidth. The caller supplies the time and a running byte total."""

from __future__ import annotations

from kukuri_sidecar.proto.buckets import TokenBucket

# The token bucket's capacity, in seconds of traffic at the rate limit. In any 10 s, we thus allow at most
# 10.1 seconds' worth of traffic.
BURST_S = 0.1
IDLE_S = 2.0  # Ours: a transfer asks more often than this.


class Allowance:
    """A bandwidth limiter for either uploads or downloads.

    The caller passes in a cumulative byte count instead of reporting each packet.
    """

    __slots__ = ("_asked_at", "_bucket", "_promised", "_total")

    def __init__(self, bytes_per_s: float, total: int, now: float = 0.0) -> None:
        """``total`` is the current value of the caller's byte counter; earlier bytes are not charged."""
        self._bucket = TokenBucket(bytes_per_s, BURST_S * bytes_per_s)
        self._total = total
        self._promised = 0
        self._asked_at = now

    def promise(self, size: int, now: float) -> None:
        """Count ``size`` bytes against the rate limit in advance. Their later transfer is then free."""
        self._promised += size
        self._bucket.charge(now, size)

    def wait_s(self, total: int, now: float) -> float:
        """Return the seconds to wait until the rate limit allows more traffic; 0.0 means no wait.

        ``total`` is the cumulative number of bytes that the caller has transferred.
        """
        passed, self._total = total - self._total, total
        promised = min(passed, self._promised)
        self._promised -= promised
        since, self._asked_at = self._asked_at, now
        if now > since + IDLE_S:  # What has trickled since then must not hold up the next transfer.
            self._bucket.charge(since, passed - promised)
            return self._bucket.charge(now, 0)
        return self._bucket.charge(now, passed - promised)
