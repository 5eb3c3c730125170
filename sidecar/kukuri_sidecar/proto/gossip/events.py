"""Inputs and effects of the gossip state machine, all immutable.

``Received``, ``Send`` and ``Delivered`` are created for every message, so they are named tuples: a tuple
takes 0.23 µs to build, a frozen dataclass 0.41 µs. Tuples of different classes can compare equal, so tell
them apart by type.
"""

from __future__ import annotations

from enum import StrEnum
from typing import NamedTuple, TypeAlias

from msgspec import Struct

from kukuri_sidecar.wire.gossip_messages import GossipMessage
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId


class DownReason(StrEnum):
    """Why a peer stopped being our neighbor. The ``topic.neighbor_down`` event reports it as ``reason``."""

    EVICTED = "evicted"  # We dropped the peer to free its slot, or because the application blocked it.
    LEFT = "left"  # The peer left the topic.
    EVICTED_US = "evicted_us"  # the peer dropped us to make room for another neighbor
    CONNECTION_LOST = "connection_lost"
    LOCAL = "local"  # we left the topic


# --- inputs: what the caller passes to the gossip state machine ------------------------------------------


class JoinTopic(Struct, frozen=True):
    """Join a topic, or contact more peers if it is already joined.

    If no ``NeighborUp`` follows, the join has failed and the caller must retry.

    All members of the topic must use the same ``max_message_bytes``. The value is ignored if we have already
    joined.
    """

    topic_id: TopicId
    bootstrap: tuple[EndpointId, ...] = ()
    max_message_bytes: int | None = None


class QuitTopic(Struct, frozen=True):
    """Leave a topic and notify our neighbors. Does nothing if we have not joined the topic."""

    topic_id: TopicId


class Broadcast(Struct, frozen=True):
    """Publish in a joined topic. ``message_id`` is the BLAKE3-256 of ``content``.

    Oversized content raises LocalProtocolError. With ``neighbors_only``, the neighbors do not forward the
    message. If the same content is published again within ``BroadcastConfig.seen_s``, we send only an IHave.
    """

    topic_id: TopicId
    content: bytes
    message_id: MessageId
    neighbors_only: bool = False


class Received(NamedTuple):
    """A decoded message from the authenticated ``peer``. All peer ids in it are valid Ed25519 keys."""

    peer: EndpointId
    topic_id: TopicId
    message: GossipMessage


class PeerConnected(Struct, frozen=True):
    """A neighbor in this topic has a new connection."""

    peer: EndpointId
    topic_id: TopicId


class PeerDisconnected(Struct, frozen=True):
    """The last connection to ``peer`` is closed, or the dial for a ``Send`` failed."""

    peer: EndpointId
    topic_id: TopicId | None = None  # Set if the other topics know it already.


class SetOwnData(Struct, frozen=True):
    """Set the encoded addresses that our membership messages carry from now on.

    ``data`` has at most ``MembershipConfig.max_own_data_bytes`` bytes.
    """

    data: bytes


class ShedPeer(Struct, frozen=True):
    """Evict this neighbor from all topics, because its place is needed."""

    peer: EndpointId


class SetPinned(Struct, frozen=True):
    """Replace the list of pinned peers, which are never evicted to make room for another neighbor."""

    peers: tuple[EndpointId, ...]


class SetBlocked(Struct, frozen=True):
    """Replace the list of blocked peers. We disconnect them, never dial them and ignore their messages."""

    peers: tuple[EndpointId, ...]


class PeersDiscovered(Struct, frozen=True):
    """Peer discovery found these members of the topic.

    We do not dial them now. We remember them, and may contact them later to detect a network partition.
    """

    topic_id: TopicId
    peers: tuple[EndpointId, ...]


class NetworkChanged(Struct, frozen=True):
    """Our addresses changed or the system woke up. This event triggers a partition check in each topic."""


class SetActiveView(Struct, frozen=True):
    """Change the maximum number of neighbors per topic. Each topic adds or evicts neighbors as needed."""

    size: int


class PayloadSkipped(Struct, frozen=True):
    """``peer`` sent a payload above our size limit.

    We did not read the payload, so we could not verify that ``message_id`` is its hash.
    """

    peer: EndpointId
    topic_id: TopicId
    message_id: MessageId


class Withheld(Struct, frozen=True):
    """Asks gossip to send ``peer`` an IHave for a payload that we had no bandwidth to forward."""

    peer: EndpointId
    topic_id: TopicId
    message_id: MessageId
    hops: int


class Recovered(Struct, frozen=True):
    """A valid payload came from ``peer`` outside gossip. We stop asking for it, and announce it to ``to``."""

    peer: EndpointId
    topic_id: TopicId
    message_id: MessageId
    content: bytes
    to: tuple[EndpointId, ...]


LocalInput: TypeAlias = (
    JoinTopic
    | QuitTopic
    | Broadcast
    | PeerConnected
    | PeerDisconnected
    | SetActiveView
    | SetOwnData
    | SetPinned
    | ShedPeer
    | SetBlocked
    | PeersDiscovered
    | NetworkChanged
    | PayloadSkipped
    | Withheld
    | Recovered
)
GossipInput: TypeAlias = Received | LocalInput


# --- effects: what the gossip state machine returns to its caller ----------------------------------------


class Send(NamedTuple):
    """Send one message to each peer of ``to``, dialling where needed. Keep the order per peer and topic."""

    to: tuple[EndpointId, ...]
    topic_id: TopicId
    message: GossipMessage


class DropPeer(Struct, frozen=True):
    """The topic no longer needs ``peer``. End the topic's QUIC stream, but keep the connection open."""

    peer: EndpointId
    topic_id: TopicId


class TurnedAway(Struct, frozen=True):
    """The Disconnect that follows is for lack of a place among all topics, not only in this one."""

    topic_id: TopicId
    peer: EndpointId


class ClosePeer(Struct, frozen=True):
    """No topic needs ``peer`` any more: close the connection once everything sent is acknowledged."""

    peer: EndpointId


class NeighborUp(Struct, frozen=True):
    """``peer`` is our neighbor now."""

    topic_id: TopicId
    peer: EndpointId


class NeighborDown(Struct, frozen=True):
    """``peer`` is no longer our neighbor."""

    topic_id: TopicId
    peer: EndpointId
    reason: DownReason


class Delivered(NamedTuple):
    """A message for the application, delivered once.

    ``round`` is the hop count, or None if the message was published to direct neighbors only.
    """

    topic_id: TopicId
    message_id: MessageId
    content: bytes
    delivered_from: EndpointId
    round: int | None


class PeerDataLearned(Struct, frozen=True):
    """Tells the I/O layer where to dial ``peer``. ``data`` encodes unverified addresses and is not empty."""

    peer: EndpointId
    data: bytes


class PromisesBroken(Struct, frozen=True):
    """``peer`` announced ``count`` messages that no peer could deliver."""

    peer: EndpointId
    count: int


GossipEffect: TypeAlias = (
    Send
    | DropPeer
    | ClosePeer
    | TurnedAway
    | NeighborUp
    | NeighborDown
    | Delivered
    | PeerDataLearned
    | PromisesBroken
)
