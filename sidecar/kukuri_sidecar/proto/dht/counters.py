"""Counters and status of a DHT node, for the RPC method ``metrics.get``."""

from __future__ import annotations

from dataclasses import dataclass

from msgspec import Struct

from kukuri_sidecar.wire.ids import DhtNodeId


@dataclass(slots=True)
class DhtCounters:
    """Totals since the DHT node started."""

    queries: int = 0
    responses: int = 0
    """Number of successful responses to our queries; KRPC errors are counted in ``errors``."""
    errors: int = 0
    timeouts: int = 0
    """Queries without an answer after 3 s."""
    unmatched: int = 0
    """Answers that match no query."""
    malformed: int = 0
    """Datagrams that are not valid KRPC."""
    publishes_ok: int = 0
    publishes_failed: int = 0
    requests: int = 0
    """Queries from others, answered or not."""
    requests_served: int = 0
    requests_limited: int = 0
    """Queries left unanswered because of a rate limit."""

    def __iadd__(self, other: DhtCounters) -> DhtCounters:
        for name in self.__slots__:
            setattr(self, name, getattr(self, name) + getattr(other, name))
        return self


class DhtStatus(Struct, frozen=True):
    """State of a node at one moment."""

    counters: DhtCounters
    node_id: DhtNodeId
    nodes_good: int
    nodes_dubious: int
    network_size: int | None
    is_serving: bool
    fill: dict[str, tuple[int, int]]
    """Usage of each bounded table, as table name -> (entries, limit)."""
