"""Inputs and effects of the DHT core. The unions ``DhtInput`` and ``DhtEffect`` are its API.

The caller chooses an id for each look-up. All effects of the look-up carry it, and exactly one
``LookupFinished`` ends it. ``Cancel`` ends a look-up early.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from typing import NewType, TypeAlias

from kukuri_sidecar.proto.dht.config import DhtCoreConfig
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.bencode import Encoded
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import DhtNodeId, EndpointId, Target
from kukuri_sidecar.wire.mutable_item import MutableItem

LookupId = NewType("LookupId", int)
"""Chosen by the caller; not negative, and unique among the running look-ups."""


class Policy(Enum):
    """When a look-up that reads may stop."""

    FIRST = "first"
    """At the first genuine item, or the first answer with peers."""
    COMPLETE = "complete"
    """When the closest nodes have answered: reports the newest item, or all peers."""
    EVERY = "every"
    """For items with many writers: reports every genuine item, whatever its seq, and queries as many nodes as
    a put does."""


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
    """The stored item does not have the seq in ``cas``, or has the same seq with another value. Read it again
    before writing."""
    NOT_MOST_RECENT = "not_most_recent"
    """A newer item is stored."""
    FAILED = "failed"


# --- inputs --------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Datagram:
    """A KRPC datagram arrived."""

    sender: SocketAddr
    data: bytes


@dataclass(frozen=True, slots=True)
class GetMutable:
    """Find a mutable item. Each genuine item that is newer than the previous ones gives an ``ItemFound``.

    With ``Policy.EVERY``, each different item does.
    """

    lookup: LookupId
    public_key: EndpointId
    salt: bytes = b""
    policy: Policy = Policy.COMPLETE
    newer_than: int | None = None
    """The seq that is already known. Only items with a greater one are requested and reported."""


@dataclass(frozen=True, slots=True)
class GetImmutable:
    """Find a value by its hash. Ends with the first ``ValueFound``, because there is only one such value."""

    lookup: LookupId
    target: Target


@dataclass(frozen=True, slots=True)
class PutMutable:
    """Store a signed item at the closest nodes.

    With ``cas``, a node that already has an item replaces it only if that item has this seq. A newer item
    that is found on the way gives an ``ItemFound``.
    """

    lookup: LookupId
    item: MutableItem
    cas: int | None = None


@dataclass(frozen=True, slots=True)
class PutImmutable:
    """Store a value at the nodes closest to its hash."""

    lookup: LookupId
    value: Encoded


@dataclass(frozen=True, slots=True)
class GetPeers:
    """Find the peers of an infohash. Each answer with new peers gives a ``PeersFound``."""

    lookup: LookupId
    info_hash: Target
    policy: Policy = Policy.COMPLETE


@dataclass(frozen=True, slots=True)
class AnnouncePeer:
    """Announce ourselves to the nodes closest to an infohash. New peers in answers give a ``PeersFound``.

    With ``implied_port`` the nodes store the source port of our datagrams. A peer can dial that port, because
    QUIC shares the socket. ``port`` is our local port, for nodes that do not support the flag.
    """

    lookup: LookupId
    info_hash: Target
    port: int
    implied_port: bool = True
    forwarded: tuple[SocketAddr, ...] = ()
    """Addresses that are forwarded to us. A node gets the port of the first one that has its own family and
    scope (public or private), without ``implied_port``."""


@dataclass(frozen=True, slots=True)
class FindNode:
    """Find the nodes closest to a target; they are in ``LookupFinished.report.closest``."""

    lookup: LookupId
    target: Target


@dataclass(frozen=True, slots=True)
class Cancel:
    """End a look-up. Answers that arrive later still update the routing table. Unknown ids are ignored."""

    lookup: LookupId


@dataclass(frozen=True, slots=True)
class AddNodes:
    """Add addresses to query: resolved bootstrap hosts, or what the other family's core has found."""

    addrs: tuple[SocketAddr, ...]
    are_bootstrap: bool = False
    """Whether the addresses replace the bootstrap list, which is used when no node is known."""


@dataclass(frozen=True, slots=True)
class PublicAddressSeen:
    """Another protocol has confirmed our public address. This replaces the result of the vote."""

    addr: SocketAddr


@dataclass(frozen=True, slots=True)
class InterfacesChanged:
    """Interfaces or addresses changed, so what was learnt about the old network is discarded."""


@dataclass(frozen=True, slots=True)
class ProbeConnectivity:
    """Ping a few nodes, to find out whether our datagrams get through."""


@dataclass(frozen=True, slots=True)
class Reconfigure:
    """Apply another configuration at once. Stored data and running queries stay, if the new limits allow."""

    config: DhtCoreConfig


Command: TypeAlias = (
    GetMutable | GetImmutable | PutMutable | PutImmutable | GetPeers | AnnouncePeer | FindNode
)
"""Starts a look-up."""

Control: TypeAlias = (
    Cancel | AddNodes | PublicAddressSeen | InterfacesChanged | ProbeConnectivity | Reconfigure
)

DhtInput: TypeAlias = Datagram | Command | Control


# --- effects -------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class SendDatagram:
    """Send this. If that fails, treat the datagram as lost."""

    to: SocketAddr
    data: bytes


@dataclass(frozen=True, slots=True)
class ItemFound:
    """A genuine item that this look-up has not reported yet.

    Except with ``Policy.EVERY``, it is newer than all items before it.
    """

    lookup: LookupId
    item: MutableItem
    sender: SocketAddr


@dataclass(frozen=True, slots=True)
class ValueFound:
    """The value with the requested hash."""

    lookup: LookupId
    value: Encoded
    sender: SocketAddr


@dataclass(frozen=True, slots=True)
class PeersFound:
    """Peers that this look-up has not reported yet. They are unverified: anybody can announce any address."""

    lookup: LookupId
    peers: tuple[SocketAddr, ...]
    sender: SocketAddr


@dataclass(frozen=True, slots=True)
class WriteReport:
    """How the nodes answered a put or an announce."""

    stored: int
    conflicts: int
    """CAS mismatches (301), and items with the same seq but another value (302)."""
    not_most_recent: int
    refused: int
    """Other errors."""
    unanswered: int

    @property
    def outcome(self) -> WriteOutcome:
        """The majority's result. Nodes that did not answer are not counted."""
        if self.stored > self.conflicts + self.not_most_recent:
            return WriteOutcome.STORED
        if self.conflicts or self.not_most_recent:
            newer = self.not_most_recent > self.conflicts
            return WriteOutcome.NOT_MOST_RECENT if newer else WriteOutcome.CONFLICT
        return WriteOutcome.FAILED


@dataclass(frozen=True, slots=True)
class LookupReport:
    """Result and statistics of a look-up."""

    target: Target
    ending: Ending
    questions: int
    answers: int
    took_s: float
    first_s: float | None
    """Time until the first item or peer was found."""
    first_depth: int | None
    """Number of hops to the node that had the first item or peer."""
    closest: tuple[NodeInfo, ...]
    """Nodes that answered, closest first; after a write, the nodes that stored."""
    write: WriteReport | None = None


@dataclass(frozen=True, slots=True)
class LookupFinished:
    """The look-up has ended. Its id may be used again."""

    lookup: LookupId
    report: LookupReport


@dataclass(frozen=True, slots=True)
class PublicAddressVoted:
    """The vote has a new public address. ``port`` is None if nodes see us at different ports."""

    host: str
    port: int | None


@dataclass(frozen=True, slots=True)
class ModeChanged:
    """Whether the node answers queries now."""

    is_serving: bool


@dataclass(frozen=True, slots=True)
class NodeIdChanged:
    """Our node id changed, because our public address did (BEP 42)."""

    node_id: DhtNodeId


@dataclass(frozen=True, slots=True)
class BootstrapWanted:
    """No known node answers: resolve the bootstrap hosts and pass them in by ``AddNodes``."""


@dataclass(frozen=True, slots=True)
class OtherFamilyHeard:
    """Nodes of the other address family, to be passed to that family's core by ``AddNodes``."""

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
"""Every effect that is not a datagram."""

DhtEffect: TypeAlias = SendDatagram | Notice
