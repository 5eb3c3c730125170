"""The connection table, which an endpoint shares with all its connections."""

from __future__ import annotations

from collections.abc import Callable
from typing import Generic

from msgspec import Struct, field

from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.quic.counters import QuicCounters
from kukuri_sidecar.proto.quic.events import C, QuicEvent
from kukuri_sidecar.proto.quic.limits import QuicLimits
from kukuri_sidecar.proto.quic.paths import Address, Datagram

# Dials in progress may reserve up to ``max_connections // SLOTS_PER_DIAL`` connection slots.
SLOTS_PER_DIAL = 5


def too_many_connections(limits: QuicLimits) -> LimitReached:
    """Return the error for a dial that would exceed the connection limit."""
    return LimitReached(
        "too many connections", limit="quic.connections", max=limits.max_connections, retry_at_ms=None
    )


class Table(Struct, Generic[C]):
    """The limits, counters, event queue and lookup tables that all connections of an endpoint share."""

    limits: QuicLimits
    rng: Rng
    counters: QuicCounters
    events: list[QuicEvent[C]]
    by_cid: dict[bytes, C | ClosedConnection]
    # Ordered set of the connections that may have data to send or a changed deadline.
    dirty: dict[C, None]
    # Inbound handshakes in progress. Key: the connection. Value: the client's address.
    half_open: dict[C, Address] = field(default_factory=dict)
    dials: dict[C, None] = field(default_factory=dict)
    live: int = 0
    line_rtt_s: Callable[[], float] = float  # What is known of our own line without any connection.

    def has_room(self, *, inbound: bool) -> bool:
        """Return whether one more connection is allowed.

        Inbound connections cannot use the slots reserved for dials in progress (up to a fifth of all slots).
        Otherwise an inbound connection could take the last slot while our dial is still handshaking.
        """
        most = self.limits.max_connections
        kept = min(len(self.dials), most // SLOTS_PER_DIAL) if inbound else 0
        return self.live + kept < most


class ClosedConnection(Struct):
    """A recently closed connection, kept to answer the peer's late packets with our CONNECTION_CLOSE."""

    cids: list[bytes]
    datagrams: list[Datagram]
    until: float
    seen: int = 0
