"""Follows the proxy settings of Windows and macOS, which change with the network or by the user's hand."""

from __future__ import annotations

import logging
from collections.abc import Callable

import anyio
from anyio import to_thread
from anyio.abc import TaskStatus

from kukuri_sidecar.net import system_proxy
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.net.proxies import use_system_proxy
from kukuri_sidecar.node.service import NetworkChange, Service

INTERVAL_S = 60.0  # ours: on macOS each look starts a process

_log = logging.getLogger(__name__)


class SystemProxyWatch(Service):
    """Calls ``changed`` when the settings differ. Add it first, so that nothing connects without them."""

    def __init__(self, changed: Callable[[], None]) -> None:
        self._changed = changed
        self._settings = system_proxy.SystemProxy({}, (), has_pac_file=False)
        self._moved = Bell()

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Read the settings, and again from time to time."""
        await self._look()
        task_status.started()
        while True:
            await self._moved.wait(INTERVAL_S)
            await self._look()

    def network_changed(self, change: NetworkChange) -> None:
        """Read the settings at once, as each network can have its own."""
        if change & NetworkChange.MOVED:
            self._moved.ring()

    async def _look(self) -> None:
        try:
            settings = await to_thread.run_sync(system_proxy.read, abandon_on_cancel=True)
        except OSError as exc:  # The last settings stay, so that a failure does not bypass the proxy.
            _log.debug("cannot read the system's proxy settings: %s", exc)
            return
        if settings != self._settings:
            self._settings = settings
            use_system_proxy(settings)
            self._changed()
