"""Long work on the event loop, as generators that pause."""

from __future__ import annotations

from collections.abc import Awaitable, Generator
from typing import TypeVar, cast

import anyio

from kukuri_sidecar.node.replication.local_copy import LocalCopy

_T = TypeVar("_T")
Steps = Generator[float, None, _T]
"""Work that yields the seconds for which it wants to pause."""


def run(steps: Steps[_T], turn: anyio.Lock) -> _T | Awaitable[_T]:
    """Return the result at once if it takes only one step."""
    try:
        next(steps)
    except StopIteration as end:
        return cast("_T", end.value)
    return finish(steps, turn)


async def finish(steps: Steps[_T], turn: anyio.Lock) -> _T:
    """Take the steps. Of all work that shares ``turn``, one step runs in each pass of the event loop."""
    while True:
        async with turn:
            try:
                pause_s = next(steps)
            except StopIteration as end:
                return cast("_T", end.value)
        if pause_s:
            await anyio.sleep(pause_s)


class Background:
    """Takes steps that nobody waits for, until the copy is closed."""

    def __init__(self, copy: LocalCopy) -> None:
        self._copy, self._timer_queue = copy, copy.topic.context.timer_queue
        self._steps: Steps[None] | None = None

    def start(self, steps: Steps[None]) -> None:
        """Begin, unless earlier work is under way."""
        if self._steps is None:
            self._steps = steps
            self._timer_queue.set(self, anyio.current_time(), self._step)

    def _step(self, _: float) -> None:
        if self._steps and not self._copy.is_closed and (pause_s := next(self._steps, None)) is not None:
            self._timer_queue.set(self, anyio.current_time() + max(pause_s, 0.001), self._step)
        else:
            self._steps = None
