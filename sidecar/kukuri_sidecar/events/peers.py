"""Events about peers and their discovery."""

from __future__ import annotations

from typing import Annotated, Literal

from msgspec import Meta, field

from kukuri_sidecar.common_types import (
    EndpointIdHex,
    Path,
    PeerState,
    ProviderKind,
    Role,
    Sink,
    TopicIdHex,
)
from kukuri_sidecar.events.base import Event
from kukuri_sidecar.figures import State


class PeerStateEvent(Event, tag="peer.state"):
    """A peer's connection state or path (direct or relayed) has changed.

    The event is sent at most once per second for each peer and carries the latest state.
    """

    endpoint_id: Annotated[EndpointIdHex, Meta(description="Endpoint id of the peer.")]
    state: Annotated[
        PeerState,
        Meta(
            description="`connected`: a live connection with a verified identity. `connecting`: being "
            "dialled. `disconnected`: no connection."
        ),
    ]
    path: Annotated[
        Path | None,
        Meta(
            description="`direct`: packets go straight to the peer. `relay`: they go through a relay. null: "
            "not connected."
        ),
    ]
    rtt_ms: Annotated[
        int | None,
        Meta(
            description="Smoothed round-trip time in milliseconds; null: not connected or not measured yet."
        ),
    ]
    reason: Annotated[
        str | None,
        Meta(
            description="Why the peer is disconnected: the error kind of a failed dial, or `closed` (by the "
            "peer), `idle` (it stopped answering), `reset` (it was restarted) or `local` (closed by this "
            "node). Otherwise null."
        ),
    ]


class PeerMessageEvent(Event, tag="peer.message"):
    """A peer has sent this node a message with `peer.send`.

    If the sender retries a message after this sidecar has restarted, the same `message_id` can arrive again.
    """

    endpoint_id: Annotated[EndpointIdHex, Meta(description="The sender, authenticated by the connection.")]
    message_id: Annotated[str, Meta(description="Id of the message, chosen by the sender.")]
    payload_b64: Annotated[bytes, Meta(description="The message, in standard base64 with padding.")]
    roles: Annotated[
        dict[str, Role],
        Meta(
            description="What the sender has proved to be in this node's private topics, by topic id; see "
            "`topic.neighbor_up`. A topic in which the two have never been connected is missing."
        ),
    ] = field(default_factory=dict)


class PeerLimitEvent(Event, tag="peer.limit"):
    """The topics need more different peers than `max_peers` allows, so some of them can get no neighbour.

    Raise `max_peers`, or pause topics. The event is sent once for each value of `max_peers`; `health.get`
    shows whether the shortage lasts.
    """

    max_peers: Annotated[int, Meta(description="The present value of `max_peers`.")]
    topics: Annotated[int, Meta(description="Number of topics that can get no member as a neighbour.")]


class SourceChangedEvent(Event, tag="discovery.source"):
    """The health of a discovery source has changed."""

    source: Annotated[
        Literal["dht", "dns", "pkarr", "local"],
        Meta(
            description="The source: `dht` (Mainline DHT), `dns`, `pkarr` (pkarr relays) or `local` (local "
            "network)."
        ),
    ]
    state: Annotated[State, Meta(description="Its new state, as in `health.get`.")]
    detail: Annotated[str, Meta(description="Explanation, as English text.")]
    last_error: Annotated[
        str | None, Meta(description="Error kind while there is a problem, otherwise null.")
    ]


class PeerFoundEvent(Event, tag="discovery.peer_found"):
    """A discovery source has found a peer's addresses or a possible topic member.

    This event is informational. The sidecar automatically dials the peers that it needs.
    """

    endpoint_id: Annotated[
        EndpointIdHex | None,
        Meta(
            description="Endpoint id of the peer; null if only its address is known, as its id is learnt "
            "when it is dialled."
        ),
    ]
    source: Annotated[
        Literal["rendezvous", "dht", "dns", "local", "pkarr", "provider"],
        Meta(description="The source that found it; `rendezvous`: the search for members of a topic."),
    ]
    found_by: Annotated[
        Literal["dht", "pkarr", "dns", "local", "provider", "knock"],
        Meta(description="Where it was found, also in the search for members of a topic; as in `peer.list`."),
    ]
    addresses: Annotated[list[str], Meta(description="Addresses at which it may be dialled, as `host:port`.")]
    relay_urls: Annotated[list[str], Meta(description="URLs of the relays through which it may be dialled.")]
    topic_id: Annotated[
        TopicIdHex | None,
        Meta(description="The topic whose members were searched for; null for a search by endpoint id."),
    ]
    request_id: Annotated[
        str | int | None,
        Meta(
            description="`id` of the `discovery.resolve` request that asked for it; null if the node "
            "searched by itself."
        ),
    ]


class ProviderRequestEvent(Event, tag="provider.request"):
    """A request to a discovery provider that the application registered. Reply with `provider.respond`."""

    request_id: Annotated[int, Meta(description="Number of the question, for `provider.respond`.")]
    provider: Annotated[str, Meta(description="Name of the provider.")]
    kind: Annotated[
        ProviderKind,
        Meta(
            description="`resolve`: find addresses of `endpoint_id`. `publish`: store `ticket`. "
            "`rendezvous`: find members of `topic_id`. `admission`: decide whether `endpoint_id` may "
            "connect."
        ),
    ]
    endpoint_id: Annotated[
        EndpointIdHex,
        Meta(
            description="For `resolve`: the endpoint to find. For `admission`: the peer that wants to "
            "connect. Otherwise: this node."
        ),
    ]
    topic_id: Annotated[
        TopicIdHex | None,
        Meta(description="For `rendezvous`: the topic whose members are wanted. Otherwise null."),
    ]
    ticket: Annotated[
        str | None,
        Meta(
            description="For `publish`: the ticket of this node, for everybody who asks for its id. For "
            "`rendezvous`: the same, for other members of the topic. For `admission`: id and address of "
            "the peer. null: for `resolve`, or if `publish.provider` permits no address; then delete a "
            "stored ticket."
        ),
    ]
    timeout_ms: Annotated[int, Meta(description="Milliseconds until the question expires.")]


class PublishedEvent(Event, tag="discovery.published"):
    """An attempt to publish this node's addresses for discovery has succeeded or failed."""

    sink: Annotated[
        Sink,
        Meta(
            description="Where: `dht` (Mainline DHT), `pkarr` (pkarr relays), `local` (local network) or "
            "`provider` (registered providers)."
        ),
    ]
    ok: Annotated[bool, Meta(description="true: the record is stored there.")]
    error: Annotated[str | None, Meta(description="Error kind of the failure; null after a success.")]
    next_at_ms: Annotated[
        int | None,
        Meta(description="Unix time in milliseconds of the next publication; null if none is scheduled."),
    ]
