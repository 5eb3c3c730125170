"""The only place that reads the wall clock."""

from __future__ import annotations

import time
from collections.abc import Callable
from math import inf

# The cached offset between the monotonic and the wall clock is refreshed when it is off by more than this.
MAX_DRIFT_MS = 100.0

WallMs = Callable[[], int]
"""A function that returns Unix time in milliseconds. Use it for timestamps, never for timers."""


def wall_ms() -> int:
    """Return Unix time in milliseconds."""
    return time.time_ns() // 1_000_000


class Instants:
    """Converts monotonic times to Unix milliseconds.

    The offset between the clocks is cached, so that converting a time twice gives the same result. The offset
    is refreshed when setting the wall clock changes it by more than ``MAX_DRIFT_MS``.
    """

    def __init__(self, wall_ms: WallMs) -> None:
        self._wall_ms = wall_ms
        self._offset_ms = -inf

    def at_ms(self, moment: float, now: float) -> int:
        """Convert ``moment`` to Unix milliseconds. Both arguments are finite monotonic times in seconds."""
        offset_ms = self._wall_ms() - 1000 * now
        if abs(offset_ms - self._offset_ms) > MAX_DRIFT_MS:
            self._offset_ms = offset_ms
        return round(self._offset_ms + 1000 * moment)

    def date_ms(self, moment: float | None, now: float) -> int | None:
        """Convert the monotonic time ``moment`` to Unix milliseconds. None and ``inf`` both give None."""
        return None if moment is None or moment == inf else self.at_ms(moment, now)
