"""Long work on the event loop, as generators that pause."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Generator
from typing import Any, TypeVar, cast

import anyio

from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.rooms.history.turns import Turns
from kukuri_sidecar.rooms.replication.local_copy import LocalCopy

PAUSE_S, RETRY_S = 0.001, 1.0

_T = TypeVar("_T")
Steps = Generator[float, None, _T]
"""Work that yields the seconds for which it wants to pause."""


def run(steps: Steps[_T], turn: Turns) -> _T | Awaitable[_T]:
    """Return the result at once if it takes only one step."""
    try:
        next(steps)
    except StopIteration as end:
        return cast("_T", end.value)
    return finish(steps, turn, 1)


async def finish(steps: Steps[_T], turn: Turns, steps_taken: int = 0) -> _T:
    """Take the steps, in turns with the other queries of the node."""
    while True:
        async with turn.for_step(steps_taken):
            try:
                pause_s = next(steps)
            except StopIteration as end:
                return cast("_T", end.value)
        if pause_s:
            await anyio.sleep(pause_s)
        else:  # Waiting for the index or the disk does not make a query a long one.
            steps_taken += 1


class Background:
    """Takes steps that nobody waits for. They rest while the disk fails, and end when the copy is closed."""

    def __init__(self, copy: LocalCopy) -> None:
        self._copy, self._timer_queue = copy, copy.topic.context.timer_queue
        self._steps: Steps[object] | None = None
        self._then: Callable[[Any], None] | None = None
        self._stepped = Bell()

    @property
    def is_busy(self) -> bool:
        """Whether work is under way, even if it rests."""
        return self._steps is not None and not self._copy.is_closed

    @property
    def can_work(self) -> bool:
        """Whether a step would find all that is stored, and could save its result."""
        return not self._copy.is_closed and self._copy.is_whole and self._copy.store.is_writable

    def start(self, steps: Steps[_T], then: Callable[[_T], None] | None = None) -> None:
        """Begin, unless earlier work is under way. ``then`` gets the result, and may start new work."""
        if self._steps is None:
            self._steps, self._then = steps, then
            self.wake()

    async def finish(self) -> None:
        """Wait until the work is done, or rests as the disk has failed."""
        await self._stepped.until(lambda: not (self.is_busy and self.can_work))

    def wake(self) -> None:
        """Cut the present pause short."""
        self._book(0.0)

    def stop(self) -> None:
        """Drop the work."""
        self._steps = self._then = None
        self._timer_queue.cancel(self)
        self._stepped.ring()

    def step(self) -> None:
        """Take the next step now. The work itself must not call this."""
        steps, then = self._steps, self._then
        self._stepped.ring()
        if steps is None or self._copy.is_closed:
            self.stop()
            return
        try:
            self._book(max(next(steps), PAUSE_S) if self.can_work else RETRY_S)
        except StopIteration as end:
            if self._steps is steps:  # The last step may have caused other work to replace it.
                self.stop()
                if then:
                    then(end.value)

    def _book(self, wait_s: float) -> None:
        if self._steps:
            self._timer_queue.set(self, anyio.current_time() + wait_s, lambda _: self.step())
