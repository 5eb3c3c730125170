"""Per-second rates of counters over a sliding window of up to one minute."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence

MINUTE_S = 60.0
STEP_S = 1.0  # This is the shortest usual interval between two samples.
MAX_NOTES = 64  # This many samples cover slightly more than a minute.


class Rates:
    """Computes per-second rates of a fixed list of counters, from regular samples."""

    def __init__(self) -> None:
        self._notes: deque[tuple[float, Sequence[int]]] = deque(maxlen=MAX_NOTES)

    def note(self, now: float, totals: Sequence[int]) -> None:
        """Add a sample of the counters, unless the previous sample is less than ``STEP_S / 2`` old."""
        if not self._notes or now >= self._notes[-1][0] + STEP_S / 2:
            self._notes.append((now, totals))

    def per_s(self, now: float, totals: Sequence[int], window_s: float) -> list[float]:
        """Return each counter's per-second rate, using the samples from the last ``window_s`` seconds."""
        then, before = next(((at, noted) for at, noted in self._notes if now - at <= window_s), (now, totals))
        seconds = max(now - then, STEP_S)
        return [(total - earlier) / seconds for total, earlier in zip(totals, before, strict=True)]
