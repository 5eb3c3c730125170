"""Counters and status of a DHT node, for the RPC method ``metrics.get``."""

from __future__ import annotations

from msgspec import Struct

from kukuri_sidecar.wire.ids import DhtNodeId


class DhtCounters(Struct):
    """Totals since the DHT node started."""

    queries: int = 0
    responses: int = 0
    """Number of successful responses to our queries; KRPC errors are counted in ``errors``."""
    errors: int = 0
    timeouts: int = 0
    """Number of our queries that got no response within 3 s."""
    unmatched: int = 0
    """Number of received responses that matched none of our pending queries."""
    malformed: int = 0
    """Number of received datagrams that were not valid KRPC."""
    publishes_ok: int = 0
    publishes_failed: int = 0
    requests: int = 0
    """Number of queries received from other nodes, whether or not we answered them."""
    requests_served: int = 0
    requests_limited: int = 0
    """Number of received queries that we dropped because of a rate limit."""

    def __iadd__(self, other: DhtCounters) -> DhtCounters:
        for name in self.__struct_fields__:
            setattr(self, name, getattr(self, name) + getattr(other, name))
        return self


class DhtStatus(Struct, frozen=True):
    """A snapshot of our DHT node's counters, routing table size and resource usage."""

    counters: DhtCounters
    node_id: DhtNodeId
    nodes_good: int
    nodes_dubious: int
    network_size: int | None
    is_serving: bool
    fill: dict[str, tuple[int, int]]
    """Usage of each bounded table, as table name -> (entries, limit)."""
