"""Inputs and effects of the DHT state machine. The unions ``DhtInput`` and ``DhtEffect`` are its API.

The caller chooses an id for each look-up, and all effects of the look-up carry that id. Every look-up ends
with exactly one ``LookupFinished``. ``Cancel`` ends a look-up early.
"""

from __future__ import annotations

from enum import Enum
from typing import NewType, TypeAlias

from msgspec import Struct

from kukuri_sidecar.proto.dht.config import DhtCoreConfig
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.bencode import Encoded
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import DhtNodeId, EndpointId, Target
from kukuri_sidecar.wire.mutable_item import MutableItem

LookupId = NewType("LookupId", int)
"""Identifies a look-up. The caller chooses a non-negative number that no running look-up uses."""


class Policy(Enum):
    """Determines when a look-up for items or peers stops, and which results it reports."""

    FIRST = "first"
    """Stop at the first item with a valid signature, or at the first answer that contains peers."""
    COMPLETE = "complete"
    """Stop when the closest nodes have answered; report the newest item, or all peers."""
    EVERY = "every"
    """Query all nodes that may store the item, and report every version with a valid signature.

    Use this for items with many writers, where each node may hold a different version.
    """


class Ending(Enum):
    """Why a look-up ended."""

    COMPLETE = "complete"
    FIRST = "first"
    NO_NODES = "no_nodes"
    """No node answered: we are offline, or no bootstrap node is reachable."""
    CANCELLED = "cancelled"
    BUSY = "busy"
    """The look-up did not start because too many were running."""


class WriteOutcome(Enum):
    """Result of a put or an announce."""

    STORED = "stored"
    CONFLICT = "conflict"
    """The write conflicts with the stored item, so read the item again before retrying.

    Either ``cas`` did not match, or the stored item has the same sequence number but a different value.
    """
    NOT_MOST_RECENT = "not_most_recent"
    """The nodes rejected the write because they hold an item with a higher sequence number."""
    FAILED = "failed"


# --- inputs: what the caller passes to the DHT state machine -------------------------------------------


class Datagram(Struct, frozen=True):
    """A KRPC datagram arrived."""

    sender: SocketAddr
    data: bytes


class GetMutable(Struct, frozen=True):
    """Find a mutable item.

    The look-up emits ``ItemFound`` for each validly signed item that is the newest so far. With
    ``Policy.EVERY``, the look-up reports every distinct item, newer or not.
    """

    lookup: LookupId
    public_key: EndpointId
    salt: bytes = b""
    policy: Policy = Policy.COMPLETE
    newer_than: int | None = None
    """If set, only items with a sequence number above this value are requested and reported."""
    is_urgent: bool = False
    """Whether its queries go first when look-ups wait for the rate limits."""
    is_routine: bool = False
    """Whether nobody waits for it, so that it may be slow to save queries."""
    only: NodeInfo | None = None
    """The only remote node to query, or None for a normal iterative look-up."""


class GetImmutable(Struct, frozen=True):
    """Find a value by its hash. Only one value can match, so the look-up ends at the first result."""

    lookup: LookupId
    target: Target


class PutMutable(Struct, frozen=True):
    """Store a signed item at the closest nodes.

    If ``cas`` is set, a node replaces its stored item only if that item's sequence number equals ``cas``.
    ``ItemFound`` is emitted if the look-up comes across an item newer than ours.
    """

    lookup: LookupId
    item: MutableItem
    cas: int | None = None
    is_urgent: bool = False
    """Whether its queries go first when look-ups wait for the rate limits."""
    resists_sybils: bool = True
    """Whether to store further copies if the closest nodes may all belong to one attacker."""
    is_routine: bool = False
    """Whether nobody waits for it, so that it may be slow to save queries."""


class PutImmutable(Struct, frozen=True):
    """Store a value at the nodes closest to its hash."""

    lookup: LookupId
    value: Encoded


class GetPeers(Struct, frozen=True):
    """Find the peers of an infohash. ``PeersFound`` is emitted for each response that contains new peers."""

    lookup: LookupId
    info_hash: Target
    policy: Policy = Policy.COMPLETE
    only: NodeInfo | None = None
    """The only remote node to query, or None for a normal iterative look-up."""


class AnnouncePeer(Struct, frozen=True):
    """Announce ourselves to the nodes closest to an infohash, emitting ``PeersFound`` for peers they list.

    With ``implied_port`` the nodes store the source port of our datagrams. Peers can dial that port, because
    we use one UDP socket for both the DHT and QUIC. Nodes that ignore ``implied_port`` store ``port``, our
    local port.
    """

    lookup: LookupId
    info_hash: Target
    port: int
    implied_port: bool = True
    forwarded: tuple[SocketAddr, ...] = ()
    """The external addresses of our NAT port mappings.

    We announce a mapped port instead of our source port where possible. For each DHT node, we use the first
    mapping that matches the node's IP version and scope (public or private).
    """
    is_routine: bool = False
    """Whether nobody waits for it, so that it may be slow to save queries."""


class FindNode(Struct, frozen=True):
    """Find the nodes closest to a target; they are in ``LookupFinished.report.closest``."""

    lookup: LookupId
    target: Target


class Cancel(Struct, frozen=True):
    """End a look-up. Answers that arrive later still update the routing table. Unknown ids are ignored."""

    lookup: LookupId


class AddNodes(Struct, frozen=True):
    """Add the addresses of DHT nodes to query.

    The addresses have two sources: DNS results for the bootstrap hosts, and responses received over the other
    IP version. For example, a response over IPv4 may list IPv6 nodes.
    """

    addrs: tuple[SocketAddr, ...]
    are_bootstrap: bool = False
    """If True, ``addrs`` replaces our list of bootstrap nodes."""


class InterfacesChanged(Struct, frozen=True):
    """This machine's network interfaces changed, so the node must measure RTT and public address afresh."""


class ProbeConnectivity(Struct, frozen=True):
    """Ping a few nodes, to find out whether our datagrams get through."""


class Reconfigure(Struct, frozen=True):
    """Apply a new configuration, keeping stored data and running queries as far as the new limits allow."""

    config: DhtCoreConfig


Command: TypeAlias = (
    GetMutable | GetImmutable | PutMutable | PutImmutable | GetPeers | AnnouncePeer | FindNode
)
"""The inputs that start a look-up."""

Control: TypeAlias = Cancel | AddNodes | InterfacesChanged | ProbeConnectivity | Reconfigure

DhtInput: TypeAlias = Datagram | Command | Control


# --- effects: what the DHT state machine returns to its caller -----------------------------------------


class SendDatagram(Struct, frozen=True):
    """Send ``data`` to ``to`` by UDP. Treat a send error as packet loss."""

    to: SocketAddr
    data: bytes


class ItemFound(Struct, frozen=True):
    """A look-up found a validly signed mutable item that it has not reported before.

    Unless the look-up uses ``Policy.EVERY``, each reported item is newer than the previous one.
    """

    lookup: LookupId
    item: MutableItem
    sender: SocketAddr


class ValueFound(Struct, frozen=True):
    """A look-up found the immutable value whose hash was requested."""

    lookup: LookupId
    value: Encoded
    sender: SocketAddr


class PeersFound(Struct, frozen=True):
    """A look-up found new peers for its infohash. Their addresses are unverified and may be fake."""

    lookup: LookupId
    peers: tuple[SocketAddr, ...]
    sender: SocketAddr


class WriteReport(Struct, frozen=True):
    """How the nodes answered a put or an announce."""

    stored: int
    conflicts: int
    """Number of nodes that reported a write conflict.

    Either the compare-and-swap failed (error 301), or the node has another value with our seq (error 302).
    """
    not_most_recent: int
    refused: int
    """Number of nodes that rejected the write with an error unrelated to CAS or the sequence number."""
    unanswered: int

    @property
    def outcome(self) -> WriteOutcome:
        """The overall result of the write, decided by the majority of the nodes that answered."""
        if self.stored > self.conflicts + self.not_most_recent:
            return WriteOutcome.STORED
        if self.conflicts or self.not_most_recent:
            newer = self.not_most_recent > self.conflicts
            return WriteOutcome.NOT_MOST_RECENT if newer else WriteOutcome.CONFLICT
        return WriteOutcome.FAILED


class LookupReport(Struct, frozen=True):
    """Result and statistics of a look-up."""

    target: Target
    ending: Ending
    questions: int
    answers: int
    took_s: float
    first_s: float | None
    """Seconds from the start of the look-up to its first item or peer; None if it found nothing."""
    first_depth: int | None
    """Number of hops to the node that returned the first item or peer; None if nothing was found."""
    closest: tuple[NodeInfo, ...]
    """The closest nodes that answered. If any nodes accepted a put or announce, only those are listed."""
    write: WriteReport | None = None


class LookupFinished(Struct, frozen=True):
    """The look-up has ended. Its id may be used again."""

    lookup: LookupId
    report: LookupReport


class PublicAddressVoted(Struct, frozen=True):
    """Most DHT nodes now see us at a new address. ``port`` is None if they see different ports."""

    host: str
    port: int | None


class ModeChanged(Struct, frozen=True):
    """The node started or stopped answering queries."""

    is_serving: bool


class NodeIdChanged(Struct, frozen=True):
    """Our node id changed, because our public address did (BEP 42)."""

    node_id: DhtNodeId


class BootstrapWanted(Struct, frozen=True):
    """No known node answers. The caller should resolve the bootstrap host names and submit ``AddNodes``."""


class OtherFamilyHeard(Struct, frozen=True):
    """A response listed nodes of the other IP family. The caller passes them to that family's DHT node."""

    addrs: tuple[SocketAddr, ...]


Notice: TypeAlias = (
    ItemFound
    | ValueFound
    | PeersFound
    | LookupFinished
    | PublicAddressVoted
    | ModeChanged
    | NodeIdChanged
    | BootstrapWanted
    | OtherFamilyHeard
)
"""The notifications that the DHT state machine returns to its caller."""

DhtEffect: TypeAlias = SendDatagram | Notice
