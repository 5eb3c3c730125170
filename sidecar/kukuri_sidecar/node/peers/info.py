"""Result types of the RPC methods ``peer.connect`` and ``peer.list``."""

from __future__ import annotations

from typing import Literal

import anyio
from msgspec import Struct

from kukuri_sidecar.common_types import FoundBy, RelayReason
from kukuri_sidecar.net.clock import Instants
from kukuri_sidecar.net.quic import Connection
from kukuri_sidecar.node.peers.records import PeerRecord
from kukuri_sidecar.node.peers.reputation import Standing
from kukuri_sidecar.node.states import PeerState
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId, TopicId


class ConnectedPeer(Struct, frozen=True):
    """A live, authenticated connection; the result of ``peer.connect``."""

    endpoint_id: EndpointId
    path: str
    address: SocketAddr | None
    rtt_ms: int | None


class PeerStatus(Struct, frozen=True):
    """One row of ``peer.list``; times are Unix milliseconds."""

    endpoint_id: EndpointId
    state: PeerState | Literal["blocked"]
    origins: tuple[str, ...]
    found_by: tuple[FoundBy, ...]
    path: str | None
    address: SocketAddr | None
    rtt_ms: int | None
    topics: tuple[TopicId, ...]
    connected_ms: int | None
    retry_at_ms: int | None
    last_error: str | None
    is_sidecar: bool
    standing: Standing
    banned_until_ms: int | None
    relay_reason: RelayReason | None = None


def describe(
    endpoint_id: EndpointId,
    peer: PeerRecord,
    standing: Standing,
    *,
    origins: tuple[str, ...],
    found_by: tuple[FoundBy, ...],
    topics: tuple[TopicId, ...],
    instants: Instants,
    relay_reason: RelayReason | None,
) -> PeerStatus:
    """Build the peer's row for the ``peer.list`` RPC result.

    ``origins`` names the sources of its addresses. ``topics`` lists the topics in which it is our neighbour.
    """
    connection = peer.connections[-1] if peer.connections else None
    state: PeerState | Literal["blocked"]
    if standing.is_refused:
        state = "blocked"
    elif connection:
        state = PeerState.CONNECTED
    else:
        state = PeerState.CONNECTING if peer.dial else PeerState.DISCONNECTED
    now = anyio.current_time()
    waits = peer.backoff.retry_at > now and not connection
    return PeerStatus(
        endpoint_id=endpoint_id,
        state=state,
        origins=origins,
        found_by=found_by,
        path=connection.path if connection else None,
        address=connection.address if connection else None,
        rtt_ms=rtt_ms(connection) if connection else None,
        topics=topics,
        connected_ms=peer.connected_ms if connection else None,
        retry_at_ms=instants.at_ms(peer.backoff.retry_at, now) if waits else None,
        last_error=peer.last_error.kind if peer.last_error else None,
        is_sidecar=peer.capabilities is not None,
        standing=standing,
        banned_until_ms=instants.at_ms(standing.ban.until, now) if standing.ban else None,
        relay_reason=relay_reason,
    )


def rtt_ms(connection: Connection) -> int | None:
    """Return the round-trip time in milliseconds, None before the first measurement."""
    return None if connection.rtt_s is None else round(connection.rtt_s * 1000)
