"""Timer for a deadline that moves often, such as that of the QUIC endpoint."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable
from math import inf

import anyio

# Almost every packet postpones the QUIC deadline slightly. To save work, the timer ignores postponements of
# up to this many seconds.
SLACK_S = 0.02
# A deadline that is still the same, and overdue, after this many calls is stuck, which only a bug can cause.
MAX_FUTILE_RINGS = 1_000
STUCK_PAUSE_S = (
    0.02  # Between the calls for a stuck deadline; short, as it hides the owner's other deadlines.
)

_log = logging.getLogger(__name__)


class MovableTimer:
    """Calls one function at a movable deadline.

    On asyncio it uses ``loop.call_at`` directly, because waking a task costs an extra event loop iteration.
    """

    def __init__(self) -> None:
        self.at = inf  # the monotonic time at which the timer will fire, or last fired
        # The function that reschedules the timer; None while the timer is not waiting.
        self._reschedule: Callable[[float], None] | None = None
        self._overdue_at = inf
        self._futile_rings = 0

    async def serve(self, due: Callable[[], float], ring: Callable[[float], None]) -> None:
        """Run the timer until cancelled.

        Each round gets the next deadline from ``due()``, waits for it, and calls ``ring(now)``. Other tasks
        can run between rounds, even if the deadline has already passed. A stuck deadline is logged, and from
        then on served only every ``STUCK_PAUSE_S``.
        """
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            await self._serve_in_scopes(due, ring)
        else:
            await self._serve_on(loop, due, ring)

    def move(self, at: float) -> None:
        """Move the deadline to ``at``.

        Small postponements are ignored, so the timer may fire up to ``SLACK_S`` early.
        """
        if not self.at <= at <= self.at + SLACK_S and self._reschedule is not None:
            self.at = at
            self._reschedule(at)

    async def _serve_on(
        self, loop: asyncio.AbstractEventLoop, due: Callable[[], float], ring: Callable[[float], None]
    ) -> None:
        broken = loop.create_future()
        timer: asyncio.TimerHandle | None = None

        def reschedule(at: float) -> None:
            nonlocal timer
            if timer is not None:
                timer.cancel()
            timer = None if at == inf else loop.call_at(max(at, loop.time()), call)

        def call() -> None:
            nonlocal timer
            timer = self._reschedule = None
            try:
                self._ring(due, ring, loop.time())
            except Exception as exc:
                # Pass the exception to the task in ``serve``. If raised here, it would only be logged.
                if broken.done():  # The task has stopped waiting and would never see the exception.
                    raise
                broken.set_exception(exc)
            else:
                self._reschedule = reschedule
                reschedule(self.at)

        self.at = due()
        self._reschedule = reschedule
        reschedule(self.at)
        try:
            await broken
        finally:
            self._reschedule = None
            if timer is not None:
                timer.cancel()

    async def _serve_in_scopes(self, due: Callable[[], float], ring: Callable[[float], None]) -> None:
        self.at = due()
        while True:
            with anyio.CancelScope(deadline=self.at) as scope:

                def reschedule(at: float, scope: anyio.CancelScope = scope) -> None:
                    scope.deadline = at

                self._reschedule = reschedule
                try:
                    await anyio.sleep_forever()
                finally:
                    self._reschedule = None
            self._ring(due, ring, anyio.current_time())

    def _ring(self, due: Callable[[], float], ring: Callable[[float], None], now: float) -> None:
        ring(now)
        self.at = due()
        if self.at >= now:
            self._futile_rings = 0
            return
        self._futile_rings = self._futile_rings + 1 if self.at == self._overdue_at else 1
        self._overdue_at = self.at
        if self._futile_rings == MAX_FUTILE_RINGS:
            _log.error("a timer is stuck; please report this bug: %r", ring)
        if self._futile_rings >= MAX_FUTILE_RINGS:
            self.at = now + STUCK_PAUSE_S
