"""Creates the event loop. Its clock counts the time that the machine sleeps, and so does every lifetime."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import threading
import time

from kukuri_sidecar.net.file_limit import raise_file_limit


def make_runner() -> asyncio.Runner:
    """Return an asyncio runner with a selector event loop, and raise the limit on open files for it."""
    raise_file_limit()
    with contextlib.suppress(ImportError):  # frozen builds do not include sniffio
        import sniffio

        # Tell anyio that we run on asyncio. Its auto-detection needs a current task, so it fails in
        # callbacks.
        sniffio.thread_local.name = "asyncio"
    return asyncio.Runner(loop_factory=_Loop)


class _Loop(asyncio.SelectorEventLoop):
    """A selector loop, also on Windows, whose default proactor loop needs a thread to watch UDP sockets.

    The selector's timeout may stand still during sleep, so overdue timers fire with the next event or timer.
    ``net.network_watch`` sets one every second.
    """

    if sys.platform == "win32":

        def __init__(self) -> None:
            super().__init__()
            self._clock_resolution = 1e-6
            self._waking = threading.RLock()  # Reentrant, because a signal handler may also wake the loop.

        def _write_to_self(self) -> None:
            # Wine refuses a send while another thread is sending, and asyncio would drop that wake-up.
            with self._waking:
                super()._write_to_self()  # type: ignore[misc]  # The type stubs omit private methods.

        def time(self) -> float:
            return time.perf_counter()  # ``time.monotonic`` advances in steps of 16 ms before Python 3.13.

    elif sys.platform == "darwin":

        def time(self) -> float:
            return time.clock_gettime(time.CLOCK_MONOTONIC_RAW)

    elif sys.platform == "linux":

        def time(self) -> float:
            return time.clock_gettime(time.CLOCK_BOOTTIME)
