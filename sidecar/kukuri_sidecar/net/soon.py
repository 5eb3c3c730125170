"""Shortcuts past anyio for what every message needs: the time, and a call in the loop's next pass."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import anyio


def loop_time() -> float:
    """Return ``anyio.current_time()``, at a third of its cost on asyncio."""
    try:
        return asyncio.get_running_loop().time()
    except RuntimeError:
        return anyio.current_time()


class Soon:
    """Calls a function once, however often it is asked. Waking a task would cost several times as much."""

    def __init__(self) -> None:
        self._is_due = False
        self._book: Callable[[], object] = lambda: None

    def ask(self) -> None:
        """Have the function called, as soon as ``serve`` runs."""
        if not self._is_due:
            self._is_due = True
            self._book()

    async def serve(self, action: Callable[[], None]) -> None:
        """Make the calls until cancelled, or until ``action`` raises."""
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            await self._serve_in_task(action)
        else:
            await self._serve_on(loop, action)

    async def _serve_on(self, loop: asyncio.AbstractEventLoop, action: Callable[[], None]) -> None:
        broken = loop.create_future()

        def call() -> None:
            if broken.done():  # The task has been cancelled, or has failed.
                return
            self._is_due = False
            try:
                action()
            except Exception as exc:
                if broken.done():
                    raise
                broken.set_exception(exc)  # If raised here, it would only be logged.

        self._book = lambda: loop.call_soon(call)
        if self._is_due:
            self._book()
        try:
            await broken
        finally:
            self._book = lambda: None

    async def _serve_in_task(self, action: Callable[[], None]) -> None:
        while True:
            due = anyio.Event()
            self._book = due.set
            if self._is_due:
                due.set()
            await due.wait()
            self._is_due = False
            action()
