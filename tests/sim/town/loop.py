"""An asyncio loop that jumps from timer to timer, and can suspend one process among many."""

import asyncio
import heapq
import itertools
from contextvars import ContextVar
from math import inf

PASS_S = 1e-6  # Each pass takes some time, as code that waits for the clock to move relies on.


class Process:
    """Owns every callback that is scheduled while it is ``RUNNING``."""

    def __init__(self):
        self.lag_s = 0.0  # How far its monotonic clock is behind the loop's.
        self.parked = None  # While it is suspended, the callbacks that have become due.
        self.suspended_at = 0.0


OUTSIDE = Process()
RUNNING = ContextVar("process", default=OUTSIDE)


class VirtualLoop(asyncio.BaseEventLoop):
    def __init__(self):
        super().__init__()
        self.now = 0.0
        self.on_use = None  # While a thread runs, this hears of each use of the clock or the queues.
        self._timers = []
        self._numbers = itertools.count()

    def time(self):
        if self.on_use:
            self.on_use("time")
        return self.now - RUNNING.get().lag_s

    def later(self, delay_s, action, *arguments):
        """Schedule an action of the network, which belongs to no process."""
        heapq.heappush(self._timers, (self.now + delay_s, next(self._numbers), action, arguments))

    def call_at(self, when, callback, *arguments, context=None):
        if self.on_use:
            self.on_use("call_at")
        timer = asyncio.TimerHandle(when, callback, arguments, self, context)
        self._book(timer)
        return timer

    def suspend(self, process):
        process.parked, process.suspended_at = [], self.now

    def resume(self, process, *, has_clock_stopped=False):
        """Linux stops the monotonic clock during a sleep, and Windows does not."""
        parked, process.parked = process.parked or (), None
        if has_clock_stopped:
            process.lag_s += self.now - process.suspended_at
        for handle in parked:
            (self._book if isinstance(handle, asyncio.TimerHandle) else self._ready.append)(handle)

    def _check_closed(self):
        """``call_soon`` and ``create_task`` call this anyway, so a look here costs no further call."""
        if self.on_use:
            self.on_use("call_soon")
        if self._closed:
            raise RuntimeError("Event loop is closed")

    def _book(self, timer):
        if (due := self._due(timer)) < inf:
            heapq.heappush(self._timers, (due, next(self._numbers), timer, None))

    @staticmethod
    def _due(timer):
        return timer.when() + timer._context.get(RUNNING, OUTSIDE).lag_s

    def _run_once(self):
        ready, timers = self._ready, self._timers
        self.now = (self.now if ready else max(self.now, timers[0][0])) + PASS_S
        while timers and timers[0][0] < self.now:
            due, _, action, arguments = heapq.heappop(timers)
            if arguments is not None:
                action(*arguments)
            elif not action.cancelled():
                (self._book if self._due(action) > due else ready.append)(action)
        for _ in range(len(ready)):
            handle = ready.popleft()
            if (parked := handle._context.get(RUNNING, OUTSIDE).parked) is not None:
                parked.append(handle)
            elif not handle.cancelled():
                handle._run()

    def _write_to_self(self):
        """Do nothing, as no other thread runs."""
