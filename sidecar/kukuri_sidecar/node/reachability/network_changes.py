"""Detects changes of our addresses or network, and notifies services, peers and the host."""

from __future__ import annotations

from dataclasses import dataclass, field

from kukuri_sidecar.net.interfaces import local_addresses
from kukuri_sidecar.net.network_watch import Change
from kukuri_sidecar.net.relay_paths import RelayPaths
from kukuri_sidecar.node.config.settings import Settings
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.discovery.discovery import Discovery
from kukuri_sidecar.node.events import Emit, NodeChanged, NodeInfo
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.reachability.home_relay import HomeRelay
from kukuri_sidecar.node.reachability.local_endpoint import LocalEndpoint
from kukuri_sidecar.node.reachability.port_mapping import PortMapping
from kukuri_sidecar.node.reachability.udp_monitor import UdpMonitor
from kukuri_sidecar.node.rendezvous.rendezvous import Rendezvous
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.wire.capabilities import OURS, encode_capabilities
from kukuri_sidecar.wire.peer_data import encode_peer_data


@dataclass(slots=True, kw_only=True)
class NetworkChangeHandler:
    """Handles network changes. Call ``look`` when our addresses may have changed; it is cheap if not."""

    settings: Settings
    place: LocalEndpoint
    relays: RelayPaths
    home: HomeRelay
    dht: Dht
    rendezvous: Rendezvous
    discovery: Discovery
    peers: PeerPool
    topics: Topics
    udp: UdpMonitor
    mapping: PortMapping
    emit: Emit
    _shown: NodeInfo | None = field(default=None, init=False)  # as last reported to the host

    def look(self, change: Change = Change.ADDRESSES) -> None:
        """Compare addresses and relay with the last call; notify services, peers and the host of changes."""
        before, self.place.interfaces = self.place.interfaces, local_addresses()
        is_elsewhere = self.place.interfaces != before or change is not Change.ADDRESSES
        if is_elsewhere:
            self.udp.network_changed()
            self.mapping.begin_anew()
        info = self.place.info()
        is_found_elsewhere = self._shown is None or info.addresses != self._shown.addresses
        has_other_relay = self._shown is not None and info.relay_url != self._shown.relay_url
        if self._shown is not None and is_elsewhere:
            self.relays.network_changed()
            self.home.choose_anew()
            self.dht.network_changed()
            self.rendezvous.network_changed()
        if self._shown is not None and (is_elsewhere or is_found_elsewhere):
            self.peers.network_changed(lost_address=not set(before) <= set(self.place.interfaces))
            self.topics.network_changed()
        if info == self._shown:
            return
        if is_found_elsewhere or has_other_relay:
            self.tell_swarm(info)
            self.discovery.addresses_changed()
        self._shown = info
        self.emit(NodeChanged(info))

    def udp_returned(self) -> None:
        """Resume at once everything that needs UDP, instead of after its current pause."""
        self.dht.network_changed()
        self.rendezvous.network_changed()
        self.discovery.forgotten("dht")
        self.peers.udp_returned()
        self.topics.network_changed()

    def tell_swarm(self, info: NodeInfo) -> None:
        """Tell members of our topics our addresses and, if the configuration allows it, our capabilities."""
        is_open = self.settings.config.gossip.announce_capabilities
        extension = encode_capabilities(OURS) if is_open else b""
        self.topics.set_own_data(
            encode_peer_data(info.relay_url, [address for address, _ in info.addresses], extension)
        )
