"""Creates the best available event loop for the platform."""

from __future__ import annotations

import asyncio
import contextlib
import sys
import time


def make_runner() -> asyncio.Runner:
    """Return an asyncio runner with a selector event loop."""
    with contextlib.suppress(ImportError):  # frozen builds do not include sniffio
        import sniffio

        # Tell anyio that we run on asyncio. Its auto-detection needs a current task, so it fails in
        # callbacks.
        sniffio.thread_local.name = "asyncio"
    if sys.platform == "win32":
        return asyncio.Runner(loop_factory=_WindowsLoop)
    return asyncio.Runner()


if sys.platform == "win32":

    class _WindowsLoop(asyncio.SelectorEventLoop):
        """Selector event loop for Windows; the default proactor loop needs a thread to watch UDP sockets.

        This class uses ``perf_counter`` as its clock, because ``time.monotonic`` advances in steps of 16 ms
        before Python 3.13.
        """

        def __init__(self) -> None:
            super().__init__()
            self._clock_resolution = 1e-6

        def time(self) -> float:
            return time.perf_counter()
