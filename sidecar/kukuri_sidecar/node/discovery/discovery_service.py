"""The node service that runs the configured discovery sources and the installed plugins."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Protocol, cast

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.net.clock import Instants
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.lower_layers import uses_dht
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.discovery.discovery import Discovery
from kukuri_sidecar.node.discovery.freshness import Freshness
from kukuri_sidecar.node.discovery.installed import installed
from kukuri_sidecar.node.discovery.local_topics import LocalTopics
from kukuri_sidecar.node.discovery.provider import Policy
from kukuri_sidecar.node.discovery.publisher import Publication
from kukuri_sidecar.node.discovery.sources import SourceContext, wanted_sources
from kukuri_sidecar.node.providers.registry import ProviderRegistry
from kukuri_sidecar.node.service import Fill, NetworkChange, NodeContext, Service
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.endpoint_info import EndpointData

if TYPE_CHECKING:
    from kukuri_sidecar.node.discovery.local import LocalNetwork

STAYS_IN_DHT = (
    "whoever knows this node's id can still read its record in the DHT, for up to 2 h: to withdraw a record, "
    "set `publish.dht` to `none` while the DHT is on"
)
STAYS_AT_PKARR = (
    "whoever knows this node's id may still read its record at {url}, for about a week: to withdraw a "
    "record, set `publish.dns_pkarr` to `none` while its server is in use"
)


class _OwnEndpoint(Protocol):
    def addresses(self) -> tuple[SocketAddr, ...]: ...
    def data(self, policy: Policy) -> EndpointData: ...
    async def settled(self) -> None: ...


class DiscoveryService(Discovery, Service):
    """Runs address discovery. Updates its sources when the configuration or registered providers change."""

    def __init__(
        self,
        context: NodeContext,
        own: _OwnEndpoint,
        dht: Dht,
        providers: ProviderRegistry,
        nearby: LocalTopics,
        freshness: Freshness,
    ) -> None:
        super().__init__(own.data, emit=context.emit, rng=context.rng, instants=Instants(context.wall_ms))
        self._context = context
        self._own = own
        self._shared = SourceContext(
            identity=context.secret,
            dht=dht,
            providers=providers,
            freshness=freshness,
            own_addresses=own.addresses,
            nearby=nearby,
            timer_queue=context.timer_queue,
            tallies=self.tallies,
            emit=context.emit,
            rng=context.rng,
            wall_ms=context.wall_ms,
        )
        self._select_sources()
        providers.on_change.connect(self._select_sources)

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Run the discovery sources and plugins until cancelled."""
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self._run_plugins)
            await super().run(task_status=task_status)

    async def publish(self, sinks: Sequence[str] | None) -> list[Publication]:
        """Publish as soon as we know whether we have a home relay, which decides what the record says."""
        await self._own.settled()
        return await super().publish(sinks)

    def configure(self, config: Config) -> None:
        """Start, stop or replace discovery sources to match the new configuration."""
        self._select_sources()
        self.addresses_changed()  # The address rule decides what an outage of the relay publishes.

    def network_changed(self, change: NetworkChange) -> None:
        """Republish our address record if our addresses changed or the DHT may no longer hold it."""
        if change & (NetworkChange.ADDRESSES | NetworkChange.HOME_RELAY):
            self.addresses_changed()
        if change & (NetworkChange.UDP_RETURNED | NetworkChange.DHT_REPLACED):
            self.forgotten("dht")
        # If a bridge is made anew with its former address, no new record reopens its sockets.
        if NetworkChange.BRIDGES in change and (announcer := self._shared.nearby.announcer):
            announcer.network_changed()

    def fill(self) -> Fill:
        """Return the usage of the record caches, as name -> (used, limit)."""
        local = self.local_network
        return self._shared.freshness.fill() | (local.fill() if local else {})

    def observable(self) -> Sequence[str]:
        """Return sentences that tell the user who can see our lookups."""
        _, seen = self.disclosed()
        return seen

    def left_behind(self, config: Config) -> Sequence[str]:
        """Warn of the records that will be neither withdrawn nor overwritten."""
        warnings = []
        for sink, url in self.places_with_record(self._context.wall_ms()):
            if sink == "dht" and (config.offline or not uses_dht(config)):
                warnings.append(STAYS_IN_DHT)
            elif sink == "pkarr":
                # Without any pkarr relay, the source stops and withdraws the record.
                urls = config.pkarr.relays if config.enable_pkarr else []
                if config.offline or (urls and url not in urls):
                    warnings.append(STAYS_AT_PKARR.format(url=url))
        return warnings

    @property
    def local_network(self) -> LocalNetwork | None:
        """The mDNS discovery source, or None if it is disabled."""
        return cast("LocalNetwork | None", self.provider("local"))

    def _select_sources(self) -> None:
        config = self._context.config
        self.use([] if config.offline else wanted_sources(config, self._shared), keeps_records=config.offline)

    async def _run_plugins(self) -> None:
        if entries := await anyio.to_thread.run_sync(installed):
            from kukuri_sidecar.node.discovery.plugins import run_plugins

            await run_plugins(entries, self._shared.providers, self._context.secret.endpoint_id)
