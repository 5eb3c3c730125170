"""What the connection pool keeps per peer: connections, the current dial, the result of earlier dials."""

from __future__ import annotations

from dataclasses import dataclass, field
from math import inf
from typing import TypeAlias

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.net.quic import Connection
from kukuri_sidecar.node.peers.dial import Dial
from kukuri_sidecar.wire.capabilities import Capability
from kukuri_sidecar.wire.ids import EndpointId

# Connections established within this time (the handshake timeout) count as simultaneous dials.
SIMULTANEOUS_S = 5.0
MAX_RECORDS = 1024  # peers with a stored backoff or error


@dataclass
class PeerRecord:
    """State of one peer; each part of the pool writes its own fields."""

    connections: list[Connection] = field(default_factory=list)  # the last one is the newest and used to send
    dial: Dial | None = None  # the running dial
    failures: int = 0
    retry_at: float = -inf  # The dial backoff ends at this monotonic time.
    last_error: SidecarError | None = None
    connected_ms: int | None = None
    path: str | None = None  # "direct" or "relay", as last reported to the host; None while disconnected.
    looks: int = 0  # failed attempts to find a better path
    look_at: float = -inf  # Earliest monotonic time of the next attempt to find a better path.
    is_for_host: bool = False  # wanted by the host; otherwise only by topics, which may lose interest
    is_kept: bool = False  # the host wants it connected after a restart too
    searches: int = 0  # consecutive searches without a connection
    search_at: float = -inf  # Earliest monotonic time of the next automatic address search.
    is_forgotten: bool = False  # to be deleted once the peer has no connection or dial
    capabilities: Capability | None = None  # None: a plain iroh node, as far as known


PeerRecords: TypeAlias = dict[EndpointId, PeerRecord]
"""Records by peer; exceeds ``MAX_RECORDS`` only if more peers are connected or being dialled."""


def supersedes(new: Connection, old: Connection) -> bool:
    """Return whether the peer, too, takes ``new`` for the successor of ``old``, not for a simultaneous dial.

    A plain iroh node always sends on its newest connection, so for it only the order has to be certain.
    """
    is_dialled_back = new.is_iroh and new.dialled_at > old.established_at
    return is_dialled_back or new.established_at > old.established_at + SIMULTANEOUS_S


def record_of(records: PeerRecords, endpoint_id: EndpointId) -> PeerRecord:
    """Return the peer's record; a new one replaces the oldest idle one when there are too many.

    Peers that the host wants are replaced last, so that a flood of unknown peers cannot undo its request.
    """
    peer = records.get(endpoint_id)
    if peer is None:
        if len(records) >= MAX_RECORDS:
            _drop_idle(records)
        peer = records[endpoint_id] = PeerRecord()
    return peer


def drop_forgotten(records: PeerRecords, endpoint_id: EndpointId, peer: PeerRecord) -> None:
    """Delete the record if the host asked for that and the peer has no connection or dial any more."""
    if peer.is_forgotten and not peer.connections and not peer.dial:
        records.pop(endpoint_id, None)


def _drop_idle(records: PeerRecords) -> None:
    wanted = None
    for endpoint_id, peer in records.items():
        if peer.connections or peer.dial:
            continue
        if not (peer.is_for_host or peer.is_kept):
            del records[endpoint_id]
            return
        wanted = wanted or endpoint_id
    if wanted:
        del records[wanted]
