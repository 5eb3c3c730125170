"""Bounds what one device and one network get of a keeper at which anybody can enrol."""

from __future__ import annotations

from collections import Counter
from ipaddress import ip_network

import anyio

from kukuri_sidecar.assembly.servers.enrolled_table import Row
from kukuri_sidecar.net.quic import Connection
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.proto.buckets import BucketPerKey
from kukuri_sidecar.proto.dht.subnets import is_local
from kukuri_sidecar.proto.gossip.networks import IPV4_PREFIX, IPV6_PREFIX
from kukuri_sidecar.wire.ids import EndpointId

# Ours: a school or an office behind one address stays below these.
DEVICE_GROUPS = 256
NETWORK_GROUPS_PER_DAY = 256
NETWORK_SHARE = 4  # One network gets this fraction of the places for groups and for peers,
LEAST_SHARE = 64  # or at a small keeper so many.
MAX_WAITING, NETWORK_WAITING = 256, 16
MAX_NETWORKS = 8_192
RELAYED = "relayed"


def network_of(connection: Connection) -> str | None:
    """Return the name of a caller's allowance; None in the operator's own networks, which need none."""
    if connection.address is None:
        return RELAYED
    host = connection.address.host
    prefix = IPV6_PREFIX if ":" in host else IPV4_PREFIX
    return None if is_local(host) else str(ip_network((host, prefix), strict=False))


class Allowances:
    """Counts groups and peers, so that no decision has to look at the others."""

    def __init__(self, context: NodeContext) -> None:
        self._context = context
        self._groups: Counter[bytes | str | None] = Counter()  # By device, and by network.
        self._waiting: Counter[str | None] = Counter()
        self._new = BucketPerKey(NETWORK_GROUPS_PER_DAY / 86_400, NETWORK_GROUPS_PER_DAY, MAX_NETWORKS)
        self._networks: dict[EndpointId, str] = {}
        self._peers: Counter[str] = Counter()

    @property
    def waiting(self) -> int:
        """The number of offered groups that have not admitted the keeper."""
        return self._waiting.total()

    def refusal(self, device: EndpointId, network: str | None) -> str | None:
        """Return why a caller may not enrol one more group now, or None if it may."""
        if self._groups[device] >= DEVICE_GROUPS:
            return "device-groups"
        if self.waiting >= MAX_WAITING:
            return "waiting"
        if network is None:
            return None
        if self._waiting[network] >= NETWORK_WAITING:
            return "network-waiting"
        if self._groups[network] >= _share(self._context.config.limits.topics, network):
            return "network-groups"
        return "network-rate" if self._new.of(network).wait_s(anyio.current_time()) else None

    def count(self, row: Row, change: int) -> None:
        """Count a group in, or with -1 out. An offer uses up the day's allowance even if it expires."""
        for key in (row.device, row.network):
            self._groups[key] += change
            if not self._groups[key]:
                del self._groups[key]
        if row.state == "waiting":
            self._waiting += {row.network: change}
            if change > 0:
                self._new.of(row.network).take(anyio.current_time())

    def takes_peer(self, peer: EndpointId, network: str | None) -> bool:
        """Count a peer at its present network, or with None nowhere. Return False if that is full."""
        if before := self._networks.pop(peer, None):
            self._peers[before] -= 1
            if not self._peers[before]:
                del self._peers[before]
        if network is None:
            return True
        if self._peers[network] >= _share(self._context.config.max_peers, network):
            return False
        self._networks[peer] = network
        self._peers[network] += 1
        return True


def _share(places: int, network: str) -> int:
    """Relays stand for many networks, so they get twice as much."""
    return max(LEAST_SHARE, places // NETWORK_SHARE) * (2 if network == RELAYED else 1)
