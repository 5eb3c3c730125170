"""Growth rates of counters over the last seconds or the last minute."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

MINUTE_S = 60.0
STEP_S = 1.0  # between two samples
MAX_NOTES = 64  # slightly more than a minute


class Rates:
    """Samples the same counters about once a second."""

    def __init__(self) -> None:
        self._notes: deque[tuple[float, Sequence[int]]] = deque(maxlen=MAX_NOTES)

    def note(self, now: float, totals: Sequence[int]) -> None:
        """Add a sample of the counters; samples that follow too soon are ignored."""
        if not self._notes or now >= self._notes[-1][0] + STEP_S / 2:
            self._notes.append((now, totals))

    def per_s(self, now: float, totals: Sequence[int], window_s: float) -> list[float]:
        """Return each counter's growth per second since ``window_s`` ago, or since the first sample."""
        then, before = next(((at, noted) for at, noted in self._notes if now - at <= window_s), (now, totals))
        seconds = max(now - then, STEP_S)
        return [(total - earlier) / seconds for total, earlier in zip(totals, before, strict=True)]
