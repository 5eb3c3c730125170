"""Latency statistics: a count of all samples, and percentiles of the latest ones."""

from __future__ import annotations

from collections import deque
from math import ceil

# This many recent samples are kept: enough for a 95th percentile that reflects current conditions.
MAX_KEPT = 128


class Latencies:
    """Collects latency samples in seconds, and reports statistics in whole milliseconds."""

    __slots__ = ("_kept", "count")

    def __init__(self) -> None:
        self.count = 0
        self._kept: deque[float] = deque(maxlen=MAX_KEPT)

    def add(self, seconds: float) -> None:
        """Add a sample."""
        self.count += 1
        self._kept.append(seconds)

    def percentile_ms(self, percent: int) -> int | None:
        """Return the nearest-rank percentile of the recent samples, or None if there are no samples."""
        if not self._kept:
            return None
        return round(1000 * sorted(self._kept)[ceil(percent * len(self._kept) / 100) - 1])

    @property
    def last_ms(self) -> int | None:
        """The latest latency sample in milliseconds, or None if there are no samples."""
        return round(1000 * self._kept[-1]) if self._kept else None
