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
MAX_RECORDS = 1024  # At this many peer records, adding a record evicts the record of an idle peer.


@dataclass
class PeerRecord:
    """State of one peer; each part of the pool writes its own fields."""

    # Connections are ordered oldest first, and we send on the newest.
    connections: list[Connection] = field(default_factory=list)
    dial: Dial | None = None  # This is None unless a dial is in progress.
    failures: int = 0
    retry_at: float = -inf  # The dial backoff ends at this monotonic time.
    last_error: SidecarError | None = None
    connected_ms: int | None = None
    path: str | None = None  # "direct" or "relay", as last reported to the host; None while disconnected.
    looks: int = 0  # Counts the attempts to find a better network path, for their backoff.
    look_at: float = -inf  # Earliest monotonic time of the next attempt to find a better path.
    # True if the host application asked for this peer, False if only gossip needs it.
    is_for_host: bool = False
    is_kept: bool = False  # If True, the peer is dialled again after a restart.
    searches: int = 0  # Counts the address lookups since the peer last connected, for their backoff.
    search_at: float = -inf  # Earliest monotonic time of the next automatic address search.
    is_forgotten: bool = False  # If True, this record is deleted once the peer has no connection or dial.
    # None if the peer has announced no capabilities, in which case we treat it as a plain iroh node.
    capabilities: Capability | None = None


PeerRecords: TypeAlias = dict[EndpointId, PeerRecord]
"""Maps each peer to its record. Records in use are never evicted, so the size can exceed ``MAX_RECORDS``."""


def supersedes(new: Connection, old: Connection) -> bool:
    """Return whether both sides will see ``new`` as replacing ``old``, rather than as a simultaneous dial.

    This normally requires a gap of ``SIMULTANEOUS_S``. A plain iroh node always sends on its newest
    connection, so there it is enough that we dialled ``new`` after ``old`` was established.
    """
    is_dialled_back = new.is_iroh and new.dialled_at > old.established_at
    return is_dialled_back or new.established_at > old.established_at + SIMULTANEOUS_S


def record_of(records: PeerRecords, endpoint_id: EndpointId) -> PeerRecord:
    """Return the peer's record, creating it if needed; a full table first evicts its oldest idle record.

    Peers that the host application asked for are evicted last, so that a flood of unknown peers cannot
    displace them.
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
