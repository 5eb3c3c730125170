"""Our public address, determined by a vote of the nodes that answer us (BEP 42 ``ip``).

Only the latest report from each network (/24 or /64) counts as a vote. An address needs three votes and a
majority to win, so lying nodes in a single network cannot change the result.
"""

from __future__ import annotations

from collections import Counter

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.proto.dht.subnets import network_of
from kukuri_sidecar.wire.addr import SocketAddr

MAX_VOTES = 16
MIN_VOTES = 3


class AddressVote:
    """Determines our public address by majority among the addresses at which DHT nodes see us."""

    __slots__ = ("_votes", "host", "port")

    def __init__(self) -> None:
        self._votes: BoundedMap[str, SocketAddr] = BoundedMap(MAX_VOTES)
        self.host: str | None = None
        """Our public IP address according to the majority of DHT nodes; None until there is a majority."""
        self.port: int | None = None
        """Our public port as DHT nodes report it; None if no port has a majority (a symmetric NAT, say)."""

    def __len__(self) -> int:
        return len(self._votes)

    def is_disputed_by(self, seen: SocketAddr) -> bool:
        """Return whether a report contradicts the majority."""
        return self.host is not None and (seen.host != self.host or self.port not in (None, seen.port))

    def agrees(self, voter: SocketAddr, seen: SocketAddr) -> bool:
        """Return whether the network of ``voter`` has already reported ``seen``."""
        return self._votes.get(network_of(voter.host)) == seen

    def vote(self, voter: SocketAddr, seen: SocketAddr) -> bool:
        """Record that the node ``voter`` sees us at ``seen``; return whether the majority address changed."""
        network = network_of(voter.host)
        self._votes.renew(network, seen)
        if seen == (self.host, self.port):
            return False
        before = (self.host, self.port)
        hosts = Counter(addr.host for addr in self._votes.values())
        host, votes = hosts.most_common(1)[0]
        if votes >= MIN_VOTES and 2 * votes > len(self._votes):
            ports = Counter(addr.port for addr in self._votes.values() if addr.host == host)
            port, agreeing = ports.most_common(1)[0]
            self.host, self.port = host, port if agreeing >= MIN_VOTES and 2 * agreeing > votes else None
        return before != (self.host, self.port)
