"""Changes the UDP port periodically to make tracking harder; off unless configured.

After a change, old published records and addresses cached by peers point to a closed port. The IP address
stays visible; only relays hide it.
"""

from __future__ import annotations

import logging
from collections.abc import Awaitable, Callable
from math import inf

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.service import Service
from kukuri_sidecar.proto.core import Rng

# The interval varies randomly by up to this fraction, so that the timing of port changes cannot identify us.
SPREAD = 0.25
HOUR_S = 3600.0

_log = logging.getLogger(__name__)


class PortRotation(Service):
    """Calls ``change_port`` every ``net.port_hours`` hours."""

    def __init__(self, config: Config, rng: Rng, change_port: Callable[[], Awaitable[None]]) -> None:
        self._hours = config.net.port_hours
        self._rng = rng
        self._change_port = change_port
        self._has_changed = Bell()

    def configure(self, config: Config) -> None:
        """Restart the rotation timer if the configured interval has changed."""
        if config.net.port_hours != self._hours:
            self._hours = config.net.port_hours
            self._has_changed.ring()

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Change the port periodically until cancelled."""
        task_status.started()
        while True:
            spread = 1 - SPREAD + 2 * SPREAD * self._rng.random()
            if await self._has_changed.next(spread * HOUR_S * self._hours if self._hours else inf):
                continue
            try:
                await self._change_port()
            except InvalidConfig as exc:  # Binding a new port failed, so the old port stays in use.
                _log.warning("no other port could be bound: %s", exc.message)
