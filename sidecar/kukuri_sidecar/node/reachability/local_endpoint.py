"""Our own addresses and relay, as given to the host, to other peers, in records and in tickets."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Literal

from kukuri_sidecar.net.quic import QuicEndpoint
from kukuri_sidecar.node.config.settings import Settings
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.discovery.provider import Policy, select
from kukuri_sidecar.node.events import NodeInfo, Online
from kukuri_sidecar.node.reachability.home_relay import HomeRelay
from kukuri_sidecar.node.reachability.own_addresses import nat, online, own_addresses
from kukuri_sidecar.wire.addr import EndpointAddr, HostPort, SocketAddr
from kukuri_sidecar.wire.endpoint_info import EndpointData
from kukuri_sidecar.wire.gossip_messages import ALPN as GOSSIP_ALPN
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.ticket import encode_ticket


class LocalEndpoint:
    """Our current addresses and relay. ``interfaces``: the addresses last seen on the network interfaces."""

    def __init__(
        self, own_id: EndpointId, settings: Settings, endpoint: QuicEndpoint, dht: Dht, home: HomeRelay
    ) -> None:
        self.interfaces: Sequence[str] = ()
        self.mapped: Callable[[], SocketAddr | None] = lambda: None  # our port as mapped by the router
        self.is_udp_blocked: Callable[[], bool] = lambda: False
        self._own_id = own_id
        self._settings = settings
        self._endpoint = endpoint
        self._dht = dht
        self._home = home

    def info(self) -> NodeInfo:
        """Return identity, addresses and online state."""
        config = self._settings.config
        addresses: tuple[tuple[SocketAddr, str], ...] = ()
        if config.relay.mode != "only":
            advertised, seen = config.net.advertise, self._dht.public_addresses
            bound = self._endpoint.bound
            addresses = own_addresses(bound, self.interfaces, advertised, seen, self.mapped())
        return NodeInfo(
            endpoint_id=self._own_id,
            online=self.online(),
            is_udp_blocked=self.is_udp_blocked(),
            bound=tuple(self._endpoint.bound),
            addresses=addresses,
            relay_url=self._home.url,
            nat=nat(self.interfaces, self._dht.public_ports),
            alpns=(GOSSIP_ALPN,),
        )

    def online(self) -> Online:
        """Return how far our packets are known to get."""
        connected = [connection.address for connection in self._endpoint.connections]
        return online(self.interfaces, connected, self._home.url)

    def addresses(self) -> tuple[SocketAddr, ...]:
        """Return the addresses at which we can be dialled without a relay."""
        return tuple(address for address, _ in self.info().addresses)

    def port(self) -> int:
        """Return the port of the first socket; 0 when only relays are used."""
        return self._endpoint.bound[0].port if self._endpoint.bound else 0

    def data(self, policy: Policy) -> EndpointData:
        """Return what a published record may contain under ``policy``."""
        return select(policy, self.addresses(), [self._home.url] if self._home.url else ())

    def ticket(
        self, kind: Literal["iroh", "address"], include: Literal["all", "direct", "relay"]
    ) -> tuple[str | None, str | None]:
        """Return (ticket, None), or (None, reason) when no dialable address of the wanted kind is known."""
        info = self.info()
        direct = [] if include == "relay" else [address for address, _ in info.addresses]
        relays = [info.relay_url] if info.relay_url and include != "direct" else []
        if kind == "address":
            if not direct:
                return None, "no address is known"
            return f"{self._own_id.hex()}@{HostPort(*direct[0])}", None
        if not (direct or relays):
            return None, "no relay is in use" if include == "relay" else "no address is known"
        return encode_ticket(EndpointAddr(self._own_id, tuple(direct), tuple(relays))), None
