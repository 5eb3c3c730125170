"""Events that the node reports to its owner, as frozen dataclasses without JSON.

Every event is emitted by a test, and every emitted event is declared here.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from enum import StrEnum
from typing import Literal

from kukuri_sidecar.figures import Overall, State
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId


class Online(StrEnum):
    """How far our packets are known to get."""

    OFFLINE = "offline"
    LOCAL_ONLY = "local_only"
    ONLINE = "online"


class Udp(StrEnum):
    """Whether UDP works on the current network, as far as observed."""

    UNKNOWN = "unknown"
    WORKS = "works"
    BLOCKED = "blocked"


class TopicState(StrEnum):
    """State of a topic that the host has joined."""

    JOINING = "joining"  # the first join attempt is running
    JOINED = "joined"  # at least one neighbour
    ISOLATED = "isolated"  # no neighbour; join attempts continue
    PAUSED = "paused"  # left, but kept for a later join
    LEFT = "left"


class PeerState(StrEnum):
    """State of a peer; ``connected`` means an authenticated, live QUIC connection."""

    CONNECTING = "connecting"
    CONNECTED = "connected"
    DISCONNECTED = "disconnected"


@dataclass(frozen=True, slots=True)
class NodeInfo:
    """Identity and reachability of the node; the data of ``node.info`` and ``node.changed``.

    ``addresses`` pairs each address with its source: ``advertised``, ``port_mapping``, ``dht_vote`` or
    ``interface``.
    """

    endpoint_id: EndpointId
    online: Online
    is_udp_blocked: bool
    bound: tuple[SocketAddr, ...]
    addresses: tuple[tuple[SocketAddr, str], ...]
    relay_url: str | None
    nat: str
    alpns: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class NodeChanged:
    """The node's addresses, relay, NAT type or online state changed."""

    info: NodeInfo


@dataclass(frozen=True, slots=True)
class HealthChanged:
    """The overall health, ``online`` or the state of the components in ``changed`` has changed."""

    overall: Overall
    online: Online
    changed: Mapping[str, State]


@dataclass(frozen=True, slots=True)
class SourceChanged:
    """A discovery source changed its state. ``last_error`` is an error kind."""

    source: str
    state: State
    detail: str
    last_error: str | None


@dataclass(frozen=True, slots=True)
class Checked:
    """Result of one check of ``Node.diagnose``; ``advice`` is the text of ``advice_id``."""

    request_id: str | int | None
    id: str
    status: Literal["ok", "warn", "fail", "skipped"]
    evidence: str
    advice_id: str | None
    advice: str | None


@dataclass(frozen=True, slots=True)
class PeerChanged:
    """A peer's connection state or path changed. ``reason`` is an error kind or a close reason."""

    endpoint_id: EndpointId
    state: PeerState
    path: str | None
    rtt_ms: int | None
    reason: str | None


@dataclass(frozen=True, slots=True)
class CandidateFound:
    """Rendezvous found a possible member of the topic: either its address or its id, never both."""

    topic_id: TopicId
    address: SocketAddr | None = None  # the handshake will tell the endpoint id
    endpoint_id: EndpointId | None = None  # its addresses are in the address book, if known at all


@dataclass(frozen=True, slots=True)
class EndpointFound:
    """A discovery source found addresses of an endpoint; ``request_id`` is the host's request, if any."""

    endpoint_id: EndpointId
    source: str
    addresses: tuple[SocketAddr, ...]
    relay_urls: tuple[str, ...]
    request_id: str | int | None


@dataclass(frozen=True, slots=True)
class RecordPublished:
    """Result of publishing our record in a sink. ``error`` is an error kind, ``next_at_ms`` Unix time."""

    sink: str
    ok: bool
    error: str | None
    next_at_ms: int | None


ProviderKind = Literal["resolve", "publish", "rendezvous", "admission"]


@dataclass(frozen=True, slots=True)
class ProviderAsked:
    """A question to a provider, by ``kind``.

    ``resolve``: where is ``endpoint_id``? ``publish``: store our ``ticket``. ``rendezvous``: who else is in
    the topic? ``admission``: may the peer ``endpoint_id`` with this ``ticket`` connect? For ``publish`` and
    ``rendezvous``, ``endpoint_id`` is our own, and ``ticket`` is None when nothing about us may be disclosed.
    """

    request_id: int
    provider: str
    kind: ProviderKind
    endpoint_id: EndpointId
    topic_id: TopicId | None
    ticket: str | None
    timeout_s: float


@dataclass(frozen=True, slots=True)
class TopicChanged:
    """A topic changed its state or its number of neighbours. ``next_attempt_at_ms`` is Unix time."""

    topic_id: TopicId
    state: TopicState
    neighbors: int
    next_attempt_at_ms: int | None
    reason: str | None


@dataclass(frozen=True, slots=True)
class NeighborUp:
    """A peer became our gossip neighbour in the topic."""

    topic_id: TopicId
    endpoint_id: EndpointId


@dataclass(frozen=True, slots=True)
class NeighborDown:
    """A peer is no longer our neighbour. ``reason``: evicted, left, evicted_us, connection_lost, local."""

    topic_id: TopicId
    endpoint_id: EndpointId
    reason: str


@dataclass(frozen=True, slots=True)
class TopicMessage:
    """A received message, reported once. ``round`` is its hop count, None for scope ``neighbors``.

    ``author`` is the verified signer, None for an unsigned message; ``delivered_from`` is only the last hop.
    ``author_seq`` counts the author's messages in this topic from 1 and restarts with each
    ``author_session``.
    """

    topic_id: TopicId
    message_id: MessageId
    payload: bytes
    delivered_from: EndpointId
    round: int | None
    author: EndpointId | None = None
    author_session: int | None = None
    author_seq: int | None = None


@dataclass(frozen=True, slots=True)
class TopicInvalid:
    """A message of the topic was rejected for ``reason``; ``count`` is the number of rejections so far."""

    topic_id: TopicId
    count: int
    reason: str
    delivered_from: EndpointId


@dataclass(frozen=True, slots=True)
class TopicPublished:
    """Final state of a message published with ``confirm`` or from the queue: acked, expired or failed."""

    topic_id: TopicId
    message_id: MessageId
    state: str
    acked_by: int


NodeEvent = (
    CandidateFound
    | EndpointFound
    | RecordPublished
    | ProviderAsked
    | NodeChanged
    | HealthChanged
    | SourceChanged
    | Checked
    | PeerChanged
    | TopicChanged
    | NeighborUp
    | NeighborDown
    | TopicMessage
    | TopicInvalid
    | TopicPublished
)

Emit = Callable[[NodeEvent], None]
"""Receives each event synchronously, on the event loop's thread; it must not block."""
