"""Pings DHT nodes to test whether our UDP datagrams get through.

The test runs whenever a host stays silent, so it must be cheap: on a working network it sends one ping.
"""

from __future__ import annotations

from collections.abc import Sequence
from math import inf

from kukuri_sidecar.proto.dht.client import DhtClient
from kukuri_sidecar.proto.dht.routing_table import RoutingTable
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.compact import NodeInfo

# A connectivity probe pings up to this many hosts, to tolerate one lost ping and two dead hosts.
MAX_PROBED_HOSTS = 4
# A connectivity probe waits this long for the first host before it pings the other hosts.
STAGGER_S = 0.3


class ConnectivityProbe:
    """Pings one DHT node, and a few more if no response arrives in time."""

    __slots__ = ("_client", "_remaining", "deadline")

    def __init__(self, client: DhtClient) -> None:
        self._client = client
        self._remaining: Sequence[tuple[SocketAddr, NodeInfo | None]] = ()
        self.deadline = inf

    def start(self, table: RoutingTable, bootstrap: Sequence[SocketAddr], now: float) -> None:
        """Send the first ping, to the contact that answered last: it is the most likely to be alive."""
        contacts: dict[str, tuple[SocketAddr, NodeInfo | None]] = {}
        for one in sorted(table, key=lambda one: (one.failures, -one.check_at)):
            contacts.setdefault(one.info.addr.host, (one.info.addr, one.info))
        # One place is left for a bootstrap node, because after a long sleep all contacts may be gone.
        known = list(contacts.values())[: MAX_PROBED_HOSTS - bool(bootstrap)]
        if nodes := [*known, *((addr, None) for addr in bootstrap)]:
            self._client.ping(*nodes[0], None, now)
            self._remaining, self.deadline = nodes[1:MAX_PROBED_HOSTS], now + STAGGER_S

    def stop(self) -> None:
        """Cancel the remaining pings. Call this when any DHT node responds."""
        self.deadline = inf

    def on_deadline(self, now: float) -> None:
        """Send the remaining pings if they are due."""
        if now >= self.deadline:
            self.stop()
            for addr, info in self._remaining:
                self._client.ping(addr, info, None, now)
