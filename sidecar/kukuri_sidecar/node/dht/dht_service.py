"""The service that starts, stops and rebinds the DHT when the configuration or the sockets change."""

from __future__ import annotations

from collections.abc import Sequence

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.lower_layers import dht_config, uses_dht
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.dht.memory import Saved
from kukuri_sidecar.node.service import Fill, NetworkChange, NodeContext, Service
from kukuri_sidecar.node.transport import Transport
from kukuri_sidecar.wire.addr import SocketAddr


class DhtService(Service):
    """Runs our DHT node on the QUIC endpoint's UDP sockets, unless the configuration disables the DHT."""

    def __init__(self, context: NodeContext, transport: Transport, saved: Saved) -> None:
        self._context = context
        self._endpoint = transport.endpoint
        self.dht = Dht(
            config=dht_config(context.config),
            bootstrap=context.config.dht.bootstrap_nodes,
            timer_queue=context.timer_queue,
            rng=context.rng,
            send=transport.endpoint.send_datagrams,
            on_public_address=context.check_addresses,
            saved=saved,
        )
        transport.dht_datagrams.connect(self.dht.datagrams)

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Take part in the DHT until cancelled."""
        await self.dht.run(self._sockets(), task_status=task_status)

    def configure(self, config: Config) -> None:
        """Apply the configuration to the DHT, and notify the other services if that restarted the DHT."""
        is_replaced = self.dht.configure(dht_config(config), config.dht.bootstrap_nodes)
        is_rebound = self.dht.rebind(self._sockets())
        if is_replaced:
            self._context.network_changed(NetworkChange.DHT_RESTARTED | NetworkChange.DHT_REPLACED)
        elif is_rebound:
            self._context.network_changed(NetworkChange.DHT_RESTARTED)

    def network_changed(self, change: NetworkChange) -> None:
        """If we switched networks or UDP works again, refresh the routing tables and our public address."""
        if change & (NetworkChange.MOVED | NetworkChange.UDP_RETURNED):
            self.dht.network_changed()

    def fill(self) -> Fill:
        """Return a dict from the name of each DHT resource limit to (current usage, limit)."""
        return self.dht.fill()

    def observable(self) -> Sequence[str]:
        """Describe what our DHT traffic reveals to DHT nodes and DNS servers."""
        return self.dht.observable if self.dht.is_on else ()

    def _sockets(self) -> Sequence[SocketAddr]:
        return self._endpoint.bound if uses_dht(self._context.config) else ()
