"""Waiting and background tasks on anyio."""

from __future__ import annotations

import sys
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import TypeVar

import anyio
from anyio.abc import TaskGroup
from anyio.lowlevel import checkpoint_if_cancelled

if sys.version_info < (3, 11):  # noqa: UP036 - the client supports Python 3.9
    from exceptiongroup import BaseExceptionGroup  # anyio depends on this backport

T = TypeVar("T")


class AsyncWaiters:
    """Tasks that wait for a change of state."""

    def __init__(self) -> None:
        self._changed: anyio.Event | None = None

    def wake(self) -> None:
        """Make every waiting task poll again."""
        if self._changed:
            self._changed.set()
            self._changed = None

    async def until(self, poll: Callable[[], T], timeout_s: float | None) -> T:
        """Return the first truthy result of ``poll``, or a falsy result after the time-out.

        Nothing is awaited after a successful poll, so cancellation cannot lose its result.
        """
        await checkpoint_if_cancelled()
        if not (result := poll()):
            with anyio.move_on_after(timeout_s):
                while not result:
                    self._changed = self._changed or anyio.Event()
                    await self._changed.wait()
                    result = poll()
        return result


@asynccontextmanager
async def background() -> AsyncIterator[TaskGroup]:
    """Open a task group that is cancelled when the block ends, and that does not wrap a single exception."""
    tasks = await anyio.create_task_group().__aenter__()
    try:
        yield tasks
    finally:
        tasks.cancel_scope.shield = True  # an outer cancellation must not replace the block's exception
        tasks.cancel_scope.cancel()
        try:
            # The group is not told of the block's exception, which therefore propagates unchanged.
            await tasks.__aexit__(None, None, None)
        except BaseExceptionGroup as group:
            if len(group.exceptions) > 1:
                raise
            raise group.exceptions[0] from group.exceptions[0].__cause__
