"""Creation of the event loop that suits the operating system best."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import time


def make_runner() -> asyncio.Runner:
    """Return a runner for our event loop."""
    with contextlib.suppress(ImportError):  # not in frozen builds
        import sniffio

        sniffio.thread_local.name = "asyncio"  # for anyio, which in callbacks has no task to detect it by
    if sys.platform == "win32":
        return asyncio.Runner(loop_factory=_WindowsLoop)
    try:
        import uvloop
    except ImportError:  # PyPy
        return asyncio.Runner()
    return asyncio.Runner(loop_factory=uvloop.new_event_loop)


if sys.platform == "win32":

    class _WindowsLoop(asyncio.SelectorEventLoop):
        """Selector loop for Windows, which calls UDP readers directly; the proactor would wake a thread.

        Its clock has a resolution of microseconds; ``time.monotonic`` advances by 16 ms before Python 3.13.
        """

        def __init__(self) -> None:
            super().__init__()
            self._clock_resolution = 1e-6

        def time(self) -> float:
            return time.perf_counter()
