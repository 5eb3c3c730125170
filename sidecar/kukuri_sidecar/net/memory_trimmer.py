"""Returns memory to the system after a load peak; Python and glibc would keep it."""

from __future__ import annotations

import gc
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from math import inf

from kukuri_sidecar.net.process import rss_bytes

# We return unused memory to the OS when our RSS is this far above the lowest RSS seen since start-up.
SPARE_BYTES = 4 << 20
# Interval between checks of memory usage, short enough to release memory within a minute of a peak.
LOOK_S = 15.0
# The interval between garbage collections doubles after each one that frees little, up to this maximum.
MAX_PAUSE_S = 960.0
# Above this we only trim the heap, as each collection would stop a large keeper for seconds.
COLLECTED_BYTES = 200 << 20
M_ARENA_MAX = -8  # from glibc's malloc.h


class MemoryTrimmer:
    """Returns unused memory to the operating system. The owner must call ``look`` regularly.

    When memory usage has grown, we trim the heap, which takes 1 ms. If usage is still high at the next check,
    we also run the garbage collector, which blocks the process for 3 to 9 ms. To limit that cost, we back off
    exponentially while collections free little memory.
    """

    def __init__(
        self, used: Callable[[], int | None] = rss_bytes, release: Callable[[bool], None] | None = None
    ) -> None:
        self._used = used
        self._release = release or _release
        self._least = inf
        self._left = 0.0  # bytes still in use after the last attempt to release memory
        self._check_at = self._collect_at = -inf
        self._pause_s = LOOK_S

    def look(self, now: float) -> None:
        """Check memory usage, at most once per ``LOOK_S``, and release memory if usage has grown."""
        if now < self._check_at:
            return
        self._check_at = now + LOOK_S
        used = self._used()
        if used is None:  # this system does not report memory usage, so stop checking
            self._check_at = inf
            return
        if used > self._least + SPARE_BYTES:
            if used > self._left + SPARE_BYTES:
                # Memory usage is still growing. Trim the heap now, but postpone the slow garbage collection
                # until the next check.
                self._collect_at = now + LOOK_S
            is_thorough = now >= self._collect_at and used <= COLLECTED_BYTES
            self._release(is_thorough)
            self._left = self._used() or used
            if is_thorough:
                was_worth_it = self._left <= used - SPARE_BYTES // 4
                self._pause_s = LOOK_S if was_worth_it else min(MAX_PAUSE_S, 2 * self._pause_s)
                self._collect_at = now + self._pause_s
            used = int(self._left)
        self._least = min(self._least, used)


def _release(is_thorough: bool) -> None:
    if is_thorough:
        gc.collect()
    trim()


@contextmanager
def without_full_collections() -> Iterator[None]:
    """Collect only young garbage while the process builds what it keeps. Two uses must not overlap.

    Python would go through the whole heap each time that it has grown by a quarter.
    """
    young, middle, old = gc.get_threshold()
    gc.set_threshold(young, middle, 1 << 30)
    try:
        yield
    finally:
        gc.set_threshold(young, middle, old)


def trim() -> None:
    """Return the heap's free memory to the system. Only glibc can do that; elsewhere nothing happens."""
    _call_glibc("malloc_trim", 0)


def share_one_heap() -> None:
    """Let each thread reuse what another has freed. Call it before the first thread starts.

    glibc's arena for each thread spares few waits, as Python and SQLite allocate under locks of their own.
    """
    _call_glibc("mallopt", M_ARENA_MAX, 1)


def _call_glibc(name: str, *arguments: int) -> None:
    if sys.platform != "linux":
        return
    import ctypes

    if function := getattr(ctypes.CDLL(None), name, None):
        function(*arguments)
