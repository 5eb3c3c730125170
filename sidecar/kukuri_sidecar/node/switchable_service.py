"""A service that can be switched off and on while the node runs; two runs of it never overlap."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any

import anyio
from anyio.abc import TaskStatus


class SwitchableService:
    """Runs ``service`` while the switch is on. ``service`` takes a ``task_status``."""

    def __init__(self, service: Callable[..., Coroutine[Any, Any, None]], *, is_on: bool) -> None:
        # Any: the coroutine type that anyio expects
        self.is_on = is_on
        self._service = service
        self._life: anyio.CancelScope | None = None
        self._settled = anyio.Event()

    async def turn(self, is_on: bool, *, anew: bool = False) -> None:
        """Switch the service on or off and wait until that is done; ``anew`` restarts a running service.

        Calls must not overlap.
        """
        if is_on is self.is_on and not (is_on and anew):
            return
        self.is_on = is_on
        self._settled = anyio.Event()
        if self._life:
            self._life.cancel()
        await self._settled.wait()

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Run until cancelled; ``task_status`` is started once the service has started or is off."""
        is_first = True
        while True:
            async with anyio.create_task_group() as life:
                self._life = life.cancel_scope
                if self.is_on:
                    await life.start(self._service)
                self._settled.set()
                if is_first:
                    is_first = False
                    task_status.started()
                await anyio.sleep_forever()
