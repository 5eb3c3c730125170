"""Lets streams take turns under one direction's cap of ``bandwidth``."""

from __future__ import annotations

from collections.abc import Callable

import anyio

from kukuri_sidecar.node.peers.bandwidth import SLICE_S
from kukuri_sidecar.node.timer_queue import TimerQueue

# Messages and files wait for the same moment. We come this much later, and then take one turn even if they
# have used the room, so that neither starves.
GRACE_S = 0.02
LONGEST_WAIT_S = 1.0  # Streams trickle on while a burst is paid off, and notice a new cap.


class Turns:
    """``cap`` returns bytes per second or 0, and ``wait_s`` the time until the next turn."""

    def __init__(
        self, cap: Callable[[], int], wait_s: Callable[[float], float], timer_queue: TimerQueue
    ) -> None:
        self.cap, self._wait_s, self._timer_queue = cap, wait_s, timer_queue
        self.waiting: dict[Callable[[], None], None] = {}
        self._is_due = False

    def allow(self, size: int, resume: Callable[[], None]) -> int:
        """Return how much of ``size`` may move now. If nothing may, ``resume`` is called at its turn."""
        if not (cap := self.cap()):
            return size
        if self._is_due or not (self.waiting or self._wait_s(anyio.current_time())):
            self._is_due = False
            return min(size, int(cap * SLICE_S))
        self.wait(resume)
        return 0

    def wait(self, resume: Callable[[], None]) -> None:
        """Call ``resume`` after those that wait already."""
        if not self.waiting:
            self._book()
        self.waiting[resume] = None

    def _book(self) -> None:
        now = anyio.current_time()
        self._timer_queue.set(self, now + min(self._wait_s(now) + GRACE_S, LONGEST_WAIT_S), self._take)

    def _take(self, _: float) -> None:
        while self.waiting:
            del self.waiting[resume := next(iter(self.waiting))]
            self._is_due = True
            resume()
            self._is_due = False
            if self._wait_s(anyio.current_time()):
                self._book()
                return
