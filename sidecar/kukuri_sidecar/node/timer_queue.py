"""Timers of the node: one task serves the deadlines of all services."""

from __future__ import annotations

from collections.abc import Callable, Hashable
from math import inf

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.net.movable_timer import MovableTimer
from kukuri_sidecar.proto.core import Timers


class TimerQueue:
    """Timers by key, in monotonic seconds; ``run`` calls their actions in order, on the event loop."""

    def __init__(self) -> None:
        self._timers: Timers[Hashable] = Timers()
        self._actions: dict[Hashable, Callable[[float], None]] = {}
        self._alarm = MovableTimer()

    def set(self, key: Hashable, at: float, action: Callable[[float], None]) -> None:
        """Call ``action(now)`` at ``at``, replacing an earlier timer of ``key``; ``inf`` cancels it."""
        if at == inf:
            self.cancel(key)
            return
        self._timers.set(key, at)
        self._actions[key] = action
        self._alarm.move(self._timers.deadline())

    def cancel(self, key: Hashable) -> None:
        """Cancel the timer of ``key``, if any."""
        self._timers.cancel(key)
        self._actions.pop(key, None)
        self._alarm.move(self._timers.deadline())

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Serve the timers until cancelled."""
        task_status.started()
        await self._alarm.serve(self._timers.deadline, self._keep)

    def _keep(self, now: float) -> None:
        for _ in range(len(self._timers)):  # a timer that an action sets to now waits for the next pass
            if (key := self._timers.pop_due(now)) is None:
                break
            self._actions.pop(key)(now)
