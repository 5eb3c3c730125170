"""Returns memory to the system after a load peak; Python and glibc would keep it."""

from __future__ import annotations

import gc
import sys
from collections.abc import Callable
from math import inf

from kukuri_sidecar.net.process import rss_bytes

SPARE_BYTES = 4 << 20  # growth above the minimum that is worth a search
LOOK_S = 15.0  # memory should be returned within a minute after a peak
MAX_PAUSE_S = 960.0  # longest pause between searches that find nothing: the memory is in use


class MemoryTrimmer:
    """Call ``look`` regularly.

    Trimming the heap takes a millisecond. Memory that is still there at the next look may be held by
    reference cycles. Finding those takes 3 to 9 ms, during which nothing else runs, so a search in vain
    doubles the pause before the next one.
    """

    def __init__(
        self, used: Callable[[], int | None] = rss_bytes, release: Callable[[bool], None] | None = None
    ) -> None:
        self._used = used
        self._release = release or _release
        self._least = inf
        self._left = 0.0  # memory use after the last look that found too much
        self._look_at = self._search_at = -inf
        self._pause_s = LOOK_S

    def look(self, now: float) -> None:
        """Release memory if its use has grown and the next look is due."""
        if now < self._look_at:
            return
        self._look_at = now + LOOK_S
        used = self._used()
        if used is None:  # unknown on this system
            self._look_at = inf
            return
        if used > self._least + SPARE_BYTES:
            if used > self._left + SPARE_BYTES:  # another load peak
                self._search_at = now + LOOK_S
            is_thorough = now >= self._search_at
            self._release(is_thorough)
            self._left = self._used() or used
            if is_thorough:
                was_worth_it = self._left <= used - SPARE_BYTES // 4
                self._pause_s = LOOK_S if was_worth_it else min(MAX_PAUSE_S, 2 * self._pause_s)
                self._search_at = now + self._pause_s
            used = int(self._left)
        self._least = min(self._least, used)


def _release(is_thorough: bool) -> None:
    if is_thorough:
        gc.collect()
    trim()


def trim() -> None:
    """Return the heap's free memory to the system. Only glibc can do that; elsewhere nothing happens."""
    if sys.platform != "linux":
        return
    import ctypes

    malloc_trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if malloc_trim is not None:
        malloc_trim(0)
