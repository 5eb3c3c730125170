"""The only place that reads the wall clock."""

from __future__ import annotations

import time
from collections.abc import Callable
from math import ceil, inf, isfinite

MAX_DRIFT_MS = 100.0  # up to this drift, the same moment always gives the same number

WallMs = Callable[[], int]
"""Returns Unix time in whole milliseconds. For records, envelopes and the host; never for timers."""


def wall_ms() -> int:
    """Return Unix time in milliseconds."""
    return time.time_ns() // 1_000_000


def whole_ms(moment: float) -> float:
    """Round a time of the monotonic clock up to a whole millisecond, for ``CancelScope``.

    uvloop's clock has whole milliseconds only. It wakes a scope up to half a millisecond early, and anyio
    then spins until the deadline: 0.65 ms of CPU time for each.
    """
    if not isfinite(moment):
        return moment
    at_ms = ceil(moment * 1000)  # the product may be rounded down
    return at_ms / 1000 if at_ms / 1000 >= moment else (at_ms + 1) / 1000


class Instants:
    """Converts monotonic times to Unix milliseconds; the same time always gives the same number.

    The clocks drift apart (NTP, suspend): beyond ``MAX_DRIFT_MS`` the numbers follow the wall clock.
    """

    def __init__(self, wall_ms: WallMs) -> None:
        self._wall_ms = wall_ms
        self._offset_ms = -inf

    def at_ms(self, moment: float, now: float) -> int:
        """Return the Unix time of ``moment``, a finite monotonic time in seconds; ``now`` is the present."""
        offset_ms = self._wall_ms() - 1000 * now
        if abs(offset_ms - self._offset_ms) > MAX_DRIFT_MS:
            self._offset_ms = offset_ms
        return round(self._offset_ms + 1000 * moment)

    def date_ms(self, moment: float | None, now: float) -> int | None:
        """Return the same as ``at_ms``; None when the moment never comes."""
        return None if moment is None or moment == inf else self.at_ms(moment, now)
