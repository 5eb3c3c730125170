"""Bandwidth cap for one direction, computed from ``now`` and byte totals that the caller counts."""

from __future__ import annotations

from kukuri_sidecar.proto.buckets import TokenBucket

BURST_S = 0.1  # our choice: over ten seconds this burst adds 1 % to the cap


class Allowance:
    """The bandwidth cap of one direction.

    The caller does not report each packet, only the total number of bytes that have passed.
    """

    __slots__ = ("_bucket", "_promised", "_total")

    def __init__(self, bytes_per_s: float, total: int) -> None:
        """``total`` is the current value of the caller's byte counter; earlier bytes are not charged."""
        self._bucket = TokenBucket(bytes_per_s, BURST_S * bytes_per_s)
        self._total = total
        self._promised = 0

    def promise(self, size: int, now: float) -> None:
        """Count ``size`` bytes that are about to pass. They are not counted again when they do."""
        self._promised += size
        self._bucket.charge(now, size)

    def wait_s(self, total: int, now: float) -> float:
        """Return the seconds until more bytes may pass, 0.0 for now. ``total`` bytes have passed so far."""
        passed, self._total = total - self._total, total
        promised = min(passed, self._promised)
        self._promised -= promised
        return self._bucket.charge(now, passed - promised)
