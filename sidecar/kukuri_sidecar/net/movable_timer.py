"""Timer for a deadline that moves often, such as that of the QUIC endpoint."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from math import inf

import anyio

# The timer is not rescheduled if its deadline is postponed by at most this much. That saves work, because
# almost every packet postpones the deadline slightly.
SLACK_S = 0.02


class MovableTimer:
    """Calls one function at a movable deadline.

    On asyncio it uses ``loop.call_at`` directly, because waking a task costs an extra event loop iteration.
    """

    def __init__(self) -> None:
        self.at = inf  # the monotonic time at which the timer will fire, or last fired
        # The function that reschedules the timer; None while the timer is not waiting.
        self._book: Callable[[float], None] | None = None

    async def serve(self, due: Callable[[], float], ring: Callable[[float], None]) -> None:
        """Call ``ring(now)`` at the time that ``due`` returns, or a little later, until cancelled.

        ``due`` is called before each wait. Other tasks get to run between two calls of ``ring``, even if the
        next deadline has already passed.
        """
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            await self._serve_in_scopes(due, ring)
        else:
            await self._serve_on(loop, due, ring)

    def move(self, at: float) -> None:
        """Move the deadline to ``at``.

        If ``at`` is at most ``SLACK_S`` after the current deadline, the timer still fires at the current one.
        """
        if not self.at <= at <= self.at + SLACK_S and self._book is not None:
            self.at = at
            self._book(at)

    async def _serve_on(
        self, loop: asyncio.AbstractEventLoop, due: Callable[[], float], ring: Callable[[float], None]
    ) -> None:
        broken = loop.create_future()
        timer: asyncio.TimerHandle | None = None

        def book(at: float) -> None:
            nonlocal timer
            if timer is not None:
                timer.cancel()
            timer = None if at == inf else loop.call_at(max(at, loop.time()), call)

        def call() -> None:
            nonlocal timer
            timer = self._book = None
            try:
                ring(loop.time())
                self.at = due()
            except Exception as exc:
                # Raise the error in the task that awaits ``serve``; the event loop would only log it.
                if broken.done():  # the waiting task has just been cancelled and cannot take the error
                    raise
                broken.set_exception(exc)
            else:
                self._book = book
                book(self.at)

        self.at = due()
        self._book = book
        book(self.at)
        try:
            await broken
        finally:
            self._book = None
            if timer is not None:
                timer.cancel()

    async def _serve_in_scopes(self, due: Callable[[], float], ring: Callable[[float], None]) -> None:
        while True:
            self.at = due()
            with anyio.CancelScope(deadline=self.at) as scope:

                def book(at: float, scope: anyio.CancelScope = scope) -> None:
                    scope.deadline = at

                self._book = book
                try:
                    await anyio.sleep_forever()
                finally:
                    self._book = None
            ring(anyio.current_time())
