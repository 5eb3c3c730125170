"""Checks the signatures of a page on two cores, as libsodium releases the interpreter's lock."""

from __future__ import annotations

from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor

SHARED_CHECKS = 8  # Fewer are done before the thread has woken up.


class TwoCores:
    """The caller checks from the front and a thread from the back, until they meet.

    The caller never waits for the thread, so a busy machine loses nothing and no result depends on timing.
    """

    def __init__(self) -> None:
        self._thread = ThreadPoolExecutor(1, "signatures")
        self._job: Future[None] | None = None

    def all_pass(self, check: Callable[[int], bool], count: int) -> bool:
        """Return whether ``check`` holds for each index below ``count``. It must change nothing."""
        front, back = 0, count

        def from_the_back() -> None:
            nonlocal back
            while back - 1 > front and check(back - 1):
                back -= 1

        if count >= SHARED_CHECKS and (self._job is None or self._job.done()):
            self._job = self._thread.submit(from_the_back)
        while front < back and check(front):
            front += 1
        return front >= back


all_pass = TwoCores().all_pass
