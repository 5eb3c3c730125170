"""The storage thread, as the event loop sees it."""

from __future__ import annotations

import sys
from collections.abc import Callable
from functools import partial
from typing import Any, TypeVar

import anyio

from kukuri_sidecar.net.worker_thread import Job, WorkerThread
from kukuri_sidecar.node.storage.busy import Busy
from kukuri_sidecar.node.storage.open_files import OpenFiles
from kukuri_sidecar.node.storage.profile import Profile

# Each takes about 0.2 MB, and with 128 an app would pass 100 MB.
MIN_OPEN_FILES = 32
MAX_OPEN_FILES = 80
# A file opens much faster for reading, and one that is open for writing keeps its reader anyway.
MAX_READ_FILES = 24
KEEPER_OPEN_FILES = 256  # For writing, and as many for reading.
DESCRIPTORS_PER_FILE = 12  # Up to six for writing and three for reading; the rest is left to others.

_T = TypeVar("_T")


class Writer:
    """Runs jobs in order. Whoever hands them over bounds their number, mostly to one for each file."""

    def __init__(self, profile: Profile | None) -> None:
        self.profile = profile
        self._busy = profile.busy if profile else Busy()
        self.writing, self.reading = OpenFiles(), OpenFiles()
        # The files whose connections keep their page cache, the most recently used last.
        self.write_cached: dict[Any, None] = {}
        self.read_cached: dict[Any, None] = {}
        self.max_files = _affordable(MAX_OPEN_FILES) if profile else MAX_OPEN_FILES
        self.max_read_files = MAX_READ_FILES
        self.put: Callable[[Job], None] = WorkerThread("storage").put if profile else lambda job: job()()
        self.put_beside = WorkerThread("flush").put if profile else self.put
        self.on_bug: Callable[[Exception], None] = _raise

    def serve_keeper(self) -> None:
        """Keep more files open than an app has memory for."""
        self.max_files = self.max_read_files = _affordable(KEEPER_OPEN_FILES)
        self.writing.max_quiet = self.reading.max_quiet = self.max_files

    def submit(
        self,
        job: Callable[[], _T],
        done: Callable[[_T | Exception], None] = lambda _: None,
        *,
        beside: bool = False,
    ) -> None:
        """Run ``job`` in the thread, and then ``done`` on the event loop with its result or its error."""

        def run() -> Callable[[], None]:
            try:
                with self._busy.working():
                    return partial(report, job())
            except Exception as exc:
                return partial(report, exc)

        def report(outcome: _T | Exception) -> None:
            try:
                done(outcome)
            except Exception as exc:
                self.on_bug(exc)

        (self.put_beside if beside else self.put)(run)

    async def call(self, job: Callable[..., _T], *arguments: object, beside: bool = False) -> _T:
        """Return the result of a job, or raise its error. Cancelling waits for it too.

        A job ``beside`` the others runs in a second thread, and must use no connection.
        """
        outcomes: list[_T | Exception] = []
        ended = anyio.Event()

        def done(outcome: _T | Exception) -> None:
            outcomes.append(outcome)
            ended.set()

        self.submit(partial(job, *arguments), done, beside=beside)
        with anyio.CancelScope(shield=True):
            await ended.wait()
        if isinstance(outcome := outcomes.pop(), Exception):
            raise outcome
        return outcome

    async def drained(self) -> None:
        """Wait until the jobs that were handed over so far have run, and have been reported."""
        await self.call(lambda: None)


def _affordable(files: int) -> int:
    if sys.platform != "win32":
        import resource

        soft, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
        if soft != resource.RLIM_INFINITY:
            return max(MIN_OPEN_FILES, min(files, soft // DESCRIPTORS_PER_FILE))
    return files


def _raise(exc: Exception) -> None:
    raise exc
