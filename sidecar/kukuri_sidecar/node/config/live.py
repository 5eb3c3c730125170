"""Live configuration change: first everything that can fail, then an update of every service."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

import anyio

from kukuri_sidecar.net.quic import QuicEndpoint
from kukuri_sidecar.net.relay_paths import RelayPaths
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.layers import Layer
from kukuri_sidecar.node.config.lower_layers import (
    binds,
    cannot_bind,
    dht_config,
    home_relays,
    quic_limits,
    uses_dht,
)
from kukuri_sidecar.node.config.settings import Settings
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.dht.memory import DhtMemory
from kukuri_sidecar.node.discovery.discovery import Discovery
from kukuri_sidecar.node.peers.bootstrap import bootstrap_peers, dial
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.reachability.home_relay import HomeRelay
from kukuri_sidecar.node.reachability.network_changes import NetworkChangeHandler
from kukuri_sidecar.node.reachability.port_mapping import PortMapping
from kukuri_sidecar.node.reachability.port_rotation import PortRotation
from kukuri_sidecar.node.rendezvous.rendezvous import Rendezvous
from kukuri_sidecar.node.storage.memory import Keeper
from kukuri_sidecar.node.switchable_service import SwitchableService
from kukuri_sidecar.node.topics.topics import Topics


@dataclass(frozen=True, slots=True)
class Configured:
    """Dotted fields that ``configure`` changed, and whether the profile stores them."""

    changed: tuple[str, ...]
    is_persisted: bool


@dataclass(frozen=True, slots=True, kw_only=True)
class LiveConfig:
    """Applies configuration changes to all services. Only one ``configure`` may run at a time."""

    settings: Settings
    endpoint: QuicEndpoint
    relays: RelayPaths
    home: HomeRelay
    dht: Dht
    dht_switch: SwitchableService
    rendezvous: Rendezvous
    discovery: Discovery
    refresh_sources: Callable[[], None]
    peers: PeerPool
    topics: Topics
    lookout: NetworkChangeHandler
    port_rotation: PortRotation
    mapping: PortMapping
    keeper: Keeper | None
    dht_memory: DhtMemory | None

    async def configure(self, patch: Layer, *, persist: bool, dry_run: bool) -> Configured:
        """Apply the whole patch or, if an error occurs, nothing.

        Raises InvalidConfig (also for an address that cannot be bound), EnvLocked and StorageError.
        """
        change = self.settings.propose(patch, persist=persist)
        if dry_run:
            return Configured(change.changed, is_persisted=False)
        before = self.settings.config
        try:
            sockets = self.endpoint.bind(*binds(change.effective.config))
        except OSError as exc:
            raise cannot_bind(exc) from exc
        try:
            is_persisted = persist and await anyio.to_thread.run_sync(self.settings.save, change)
        except BaseException:
            self.endpoint.release(sockets)
            raise
        self.settings.accept(change)
        has_moved = self.endpoint.move(sockets)
        await self._apply(before, self.settings.config, has_moved=has_moved)
        return Configured(change.changed, is_persisted)

    async def change_port(self) -> None:
        """Switch to new ports where port 0 is configured. Raises InvalidConfig if none can be bound."""
        config = self.settings.config
        try:
            sockets = self.endpoint.bind(*binds(config), anew=True)
        except OSError as exc:
            raise cannot_bind(exc) from exc
        if self.endpoint.move(sockets):
            await self._apply(config, config, has_moved=True)

    def remember(self, config: Config) -> None:
        """Enable or disable saving of peers and of the DHT table, as configured."""
        if self.keeper:
            self.keeper.is_on = config.persist_peers
        if self.dht_memory:
            self.dht_memory.is_on = config.dht.persist_table
            self.dht_memory.moved(config.dht.bootstrap_nodes)

    async def _apply(self, before: Config, config: Config, *, has_moved: bool) -> None:
        """Update every service; none of them can refuse."""
        self.endpoint.configure(quic_limits(config))
        self.peers.configure(config)
        self._configure_relays(before, config)
        is_elsewhere = self.dht.configure(dht_config(config), config.dht.bootstrap_nodes)
        await self.dht_switch.turn(uses_dht(config), anew=has_moved)
        if is_elsewhere or has_moved or uses_dht(config) is not uses_dht(before):
            self.rendezvous.use(self.dht if uses_dht(config) else None)
        self.remember(config)
        self.port_rotation.configure(config)
        self.mapping.configure(is_on=config.net.port_mapping)
        if has_moved:
            self.mapping.begin_anew()
        self.lookout.look()
        self.lookout.tell_swarm(self.lookout.place.info())
        known = bootstrap_peers(before)
        dial(self.peers, (hint for hint in bootstrap_peers(config) if hint not in known))
        self.topics.configure(config, bootstrap_peers(config))
        self.refresh_sources()
        if is_elsewhere:
            self.discovery.forgotten("dht")

    def _configure_relays(self, before: Config, config: Config) -> None:
        self.relays.is_on = config.relay.mode != "disabled"
        ours, theirs = ((one.relay.token, one.net.proxy_url) for one in (config, before))
        if not self.relays.is_on:
            self.endpoint.close_relayed()
        if not self.relays.is_on or ours != theirs:
            self.relays.leave_all()
        self.home.configure(home_relays(config))
