"""A timer queue that runs the timers of all services in a single task."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from itertools import islice
from math import inf

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.net.movable_timer import MovableTimer
from kukuri_sidecar.proto.core import Timers

# Thousands of timers in one pass of the event loop would keep a busy keeper from reading the answers that
# they wait for.
TIMERS_PER_PASS = 32


class TimerQueue:
    """Holds at most one timer per key. ``run`` fires the timers in deadline order, on the monotonic clock."""

    def __init__(self) -> None:
        self._timers: Timers[Hashable] = Timers()
        self._actions: dict[Hashable, Callable[[float], None]] = {}
        self._alarm = MovableTimer()

    def set(self, key: Hashable, at: float, action: Callable[[float], None]) -> None:
        """Schedule ``action(now)`` for time ``at``, replacing any existing timer for ``key``.

        If ``at`` is infinite, just cancel the existing timer.
        """
        if at == inf:
            self.cancel(key)
            return
        self._timers.set(key, at)
        self._actions[key] = action
        self._alarm.move(self._timers.deadline())

    def every(self, period_s: int, action: Callable[[float], None]) -> None:
        """Call ``action(now)`` whenever the clock reaches a multiple of ``period_s``; once after a sleep.

        All such timers fall on whole seconds, so an idle process wakes once for them all.
        """

        def book(now: float) -> None:
            self.set(ring, (now // period_s + 1) * period_s, ring)

        def ring(now: float) -> None:
            book(now)
            action(now)

        book(anyio.current_time())

    def cancel(self, key: Hashable) -> None:
        """Cancel the timer of ``key``, if any."""
        self._timers.cancel(key)
        self._actions.pop(key, None)
        self._alarm.move(self._timers.deadline())

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Fire timers as they become due, until cancelled."""
        task_status.started()
        await self._alarm.serve(self._timers.deadline, self._fire_due)

    def _fire_due(self, now: float) -> None:
        # The loop is bounded, so that an action that keeps rescheduling itself cannot block the event loop.
        for _ in range(min(len(self._timers), TIMERS_PER_PASS)):
            if (key := self._timers.pop_due(now)) is None:
                break
            self._actions.pop(key)(now)
        if self._timers.deadline() < now:
            # An action that keeps booking itself for a past time comes first and would starve the rest.
            for key in list(islice(iter(lambda: self._timers.pop_due(now), None), TIMERS_PER_PASS)):
                if key in self._actions and key not in self._timers:
                    self._actions.pop(key)(now)
