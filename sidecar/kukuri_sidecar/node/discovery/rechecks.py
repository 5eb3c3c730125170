"""Tries failing discovery sources again, so that health recovers even if nobody looks a peer up."""

from __future__ import annotations

from collections.abc import Iterable

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.node.discovery.discovery_service import DiscoveryService
from kukuri_sidecar.node.discovery.race import Race
from kukuri_sidecar.node.service import NetworkChange, NodeContext, Service
from kukuri_sidecar.wire.keys import SecretKey

PAUSE_S = 15.0
LOOKUP_S = 10.0


class Rechecks(Service):
    """Call ``failing`` with the names of the sources whose health is bad."""

    def __init__(self, context: NodeContext, discovery: DiscoveryService) -> None:
        self._rng = context.rng
        self._discovery = discovery
        self._names: tuple[str, ...] = ()
        self._due = Bell()

    def failing(self, names: Iterable[str]) -> None:
        """Note which sources fail now."""
        self._names = tuple(names)
        if self._names:
            self._due.ring()

    def network_changed(self, change: NetworkChange) -> None:
        """Forget which servers answered in the previous network."""
        if NetworkChange.MOVED in change:
            for tally in self._discovery.tallies.values():
                tally.forget()

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Try every ``PAUSE_S`` while a source fails, until cancelled."""
        task_status.started()
        while True:
            await self._due.wait()
            await anyio.sleep(PAUSE_S)
            self._due.clear()
            if "local" in self._names and (local := self._discovery.local_network):
                local.network_changed()
            sources = (self._discovery.provider(name) for name in self._names if name != "local")
            # A random id tells the servers nothing about us or our peers.
            nobody = SecretKey(self._rng.getrandbits(256).to_bytes(32, "big")).endpoint_id
            race = Race(nobody, [one for one in sources if one], lambda *_: None)
            await race.run(lambda _: None, timeout_s=LOOKUP_S)
