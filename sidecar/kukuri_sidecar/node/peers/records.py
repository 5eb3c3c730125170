"""The pool's per-peer records, which hold connections, the running dial and past dial results."""

from __future__ import annotations

from collections.abc import Hashable
from math import inf

from msgspec import Struct, field

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.net.quic import Connection
from kukuri_sidecar.node.peers.dial import Dial
from kukuri_sidecar.node.peers.dial_backoff import DialBackoff
from kukuri_sidecar.proto.patience import EXCHANGE_ROUND_TRIPS, patience_s
from kukuri_sidecar.wire.addr import HostPort
from kukuri_sidecar.wire.capabilities import Capability
from kukuri_sidecar.wire.gossip_messages import ALPN as GOSSIP_ALPN
from kukuri_sidecar.wire.ids import EndpointId

# Two connections to one peer count as simultaneous dials if they are established at most this far apart. The
# value equals the handshake timeout.
SIMULTANEOUS_S = 5.0
MAX_RECORDS = 1024  # Once the pool has this many peer records, each new record evicts an idle peer's record.


class PeerRecord(Struct):
    """One peer's connections, running dial and backoff timers. The pool's components share this record."""

    # The gossip connections. We send on the last one; the others, oldest first, are spares that we only read.
    connections: list[Connection] = field(default_factory=list)
    is_ours: bool = False  # True if we dialled. A dial that only replaces a connection does not count.
    leases: dict[tuple[str, Hashable], None] = field(default_factory=dict)  # The keys are (ALPN, holder).
    lingers: bool = False  # True for a while after a lease on the gossip connection has ended.
    # When the host last named addresses or relays other than the connection's, and which ones.
    doubted_at: float = -inf
    doubted_for: tuple[HostPort | str, ...] = ()
    dial: Dial | None = None  # This is None unless a dial is in progress.
    side_dials: dict[str, Dial] = field(default_factory=dict)  # The running dials of other ALPNs.
    side_address: HostPort | None = None  # Where the last of those has reached the peer.
    backoff: DialBackoff = field(default_factory=DialBackoff)
    vanished_at: float = -inf  # When its last connection timed out; -inf if that was closed.
    lost_relay: str | None = None  # The relay that carried that connection at its end.
    is_iroh: bool | None = None  # Whether it is a Rust node; None until it has been connected.
    last_error: SidecarError | None = None
    connected_ms: int | None = None
    # The path that we last reported to the application: "direct" or "relay". It is None while disconnected.
    path: str | None = None
    looks: int = 0  # Counts the direct dials to replace a relayed connection, for their backoff.
    look_at: float = -inf  # Earliest monotonic time of the next such dial.
    # True if the host application asked for this peer, False if only gossip needs it.
    is_for_host: bool = False
    is_kept: bool = False  # If True, the peer is dialled again after a restart.
    is_forgotten: bool = False  # If True, this record is deleted once the peer has no connection or dial.
    # None if the peer has announced no capabilities, in which case we treat it as a plain iroh node.
    capabilities: Capability | None = None

    def is_leased(self, alpn: str = GOSSIP_ALPN) -> bool:
        """Return whether anybody holds a lease on the peer's connections of this ALPN."""
        return any(leased == alpn for leased, _ in self.leases)

    def add(self, new: Connection, own_id: EndpointId, *, is_last_finishing: bool) -> None:
        """Add a connection, and choose the one to send on.

        A new connection usually means that the peer has lost the old one, so the newest wins. Of simultaneous
        dials the one of the lower endpoint id wins, so that both sides choose the same.
        """
        old = self.connections[-1] if self.connections else None
        is_alone = old is None or old.is_closed or is_last_finishing
        is_tie = not is_alone and old is not None and new.inbound != old.inbound and not supersedes(new, old)
        loses = is_tie and new.inbound != (new.peer < own_id)
        self.connections.insert(len(self.connections) - loses, new)
        if is_alone or is_tie:
            self.is_ours = not self.connections[-1].inbound

    def remove(self, connection: Connection) -> None:
        """Remove a closed connection. If we sent on it, the newest open spare takes its place."""
        was_written = connection is self.connections[-1]
        self.connections.remove(connection)
        if was_written:
            self.connections.sort(key=lambda one: not one.is_closed)


class PeerRecords(dict[EndpointId, PeerRecord]):
    """The pool's peer table. It can exceed its ``capacity``, because records in use are never evicted."""

    capacity = MAX_RECORDS


def supersedes(new: Connection, old: Connection) -> bool:
    """Return True if ``new`` replaces ``old``, or False if the two count as simultaneous dials.

    Connections count as simultaneous if they are established within ``SIMULTANEOUS_S`` of each other.

    The exception is a dial to a Rust iroh peer that is already connected. Such a peer switches to the new
    connection at once, so we must switch too.
    """
    is_dialled_back = new.is_iroh and new.dialled_at > old.established_at
    # On a slow line the two sides finish a handshake far apart, and must still come to the same verdict.
    within_s = patience_s(SIMULTANEOUS_S, new.rtt_s, EXCHANGE_ROUND_TRIPS)
    return is_dialled_back or new.established_at > old.established_at + within_s


def record_of(records: PeerRecords, endpoint_id: EndpointId) -> PeerRecord:
    """Return the peer's record, creating it if needed.

    A full table evicts its oldest idle record. Peers that the application told us to connect to are evicted
    last, so a flood of unknown peers cannot displace them.
    """
    peer = records.get(endpoint_id)
    if peer is None:
        if len(records) >= records.capacity:
            _drop_idle(records)
        peer = records[endpoint_id] = PeerRecord()
    return peer


def drop_forgotten(records: PeerRecords, endpoint_id: EndpointId, peer: PeerRecord) -> None:
    """Delete a record that is marked for deletion, unless the peer still has a connection or a dial."""
    if peer.is_forgotten and not peer.connections and not peer.dial:
        records.pop(endpoint_id, None)


def _drop_idle(records: PeerRecords) -> None:
    wanted = None
    for endpoint_id, peer in records.items():
        if peer.connections or peer.dial or peer.side_dials:
            continue
        if not (peer.is_for_host or peer.is_kept):
            del records[endpoint_id]
            return
        wanted = wanted or endpoint_id
    if wanted:
        del records[wanted]
