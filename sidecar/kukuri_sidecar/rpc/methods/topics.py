"""Methods to join, leave, publish to and list topics."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Literal

from msgspec import Meta, field

from kukuri_sidecar.common_types import (
    MAX_TIMEOUT_MS,
    PAGE_LIMIT,
    Cursor,
    Derive,
    EndpointIdHex,
    Limit,
    MessageIdHex,
    Mode,
    Params,
    PeerText,
    Result,
    Scheme,
    TopicIdHex,
    TopicPath,
    TopicState,
)
from kukuri_sidecar.errors import (
    DecodeError,
    DuplicateMessage,
    InvalidPeer,
    MessageTooLarge,
    ModeMismatch,
    NoNeighbors,
    RateLimited,
    StorageError,
    UnknownTopic,
)
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.history import HistoryParams
from kukuri_sidecar.rpc.methods.values import MS_PER_S, invalid, literal, page_of, read_peer, read_topic_id
from kukuri_sidecar.rpc.registry import rpc

if TYPE_CHECKING:
    from kukuri_sidecar.node.config.fields import Config
    from kukuri_sidecar.node.rendezvous.search import Plan
    from kukuri_sidecar.node.topics import info as topic_info
    from kukuri_sidecar.wire.ids import TopicId


class RendezvousParams(Params):
    """Options for finding a topic's members without a bootstrap peer."""

    schemes: Annotated[
        Annotated[list[Scheme], Meta(max_length=3)] | None,
        Meta(
            description="`announce`: members publish their IP addresses in the Mainline DHT, and their "
            "endpoint ids while `publish.dht` publishes a relay for them. `tracker`: "
            "members publish their endpoint ids there, compatible with the Rust crate "
            "distributed-topic-tracker (use `derive` `sha512`). `provider`: ask the registered providers. "
            "[]: no search. null: the schemes of `rendezvous.schemes` in the configuration."
        ),
    ] = None
    secret_b64: Annotated[
        Annotated[bytes, Meta(min_length=1, max_length=256)] | None,
        Meta(
            description="Find only members that use the same secret, in standard base64. null: everybody who "
            "knows the topic."
        ),
    ] = None


class TopicJoinParams(Params):
    """Params of `topic.join`. Give exactly one of `topic` and `topic_id`."""

    topic: Annotated[
        Annotated[str, Meta(min_length=1, max_length=256)] | None,
        Meta(
            description="Name of the topic, 1 to 256 bytes of UTF-8. Everybody who joins the same name is in "
            "the same topic; upper and lower case differ."
        ),
    ] = None
    derive: Annotated[
        Derive,
        Meta(
            description="How the topic id is computed from the name; all members must use the same. "
            '`blake3`: BLAKE3 of the name. `kukuri_hint`: BLAKE3 of "hint/" and the name. `sha512`: first '
            "32 bytes of SHA-512, as distributed-topic-tracker does."
        ),
    ] = "blake3"
    topic_id: Annotated[TopicIdHex | None, Meta(description="The topic id itself, instead of a name.")] = None
    bootstrap: Annotated[
        Annotated[list[PeerText], Meta(max_length=64)],
        Meta(
            description="Peers that may already be in the topic: endpoint ids, `<id>@host:port` or tickets. "
            "Not needed if `rendezvous` can find members."
        ),
    ] = field(default_factory=list)
    mode: Annotated[
        Mode | None,
        Meta(
            description="`raw`: messages are plain bytes. `auto`: send plain bytes, but sign a repeated "
            "payload and verify signed messages of others. `signed`, the best choice between sidecars: sign "
            "every message, and accept only validly signed ones. null: "
            "`gossip.mode` of the configuration. Cannot change while the topic is joined."
        ),
    ] = None
    max_message_bytes: Annotated[
        Annotated[int, Meta(ge=512, le=1_048_576)] | None,
        Meta(
            description="Maximum size of a message on the wire; all members must use the same value. null: "
            "`gossip.max_message_bytes` of the configuration. Cannot change while the topic is joined."
        ),
    ] = None
    remember: Annotated[
        bool | None,
        Meta(
            description="true: join the topic again after a restart, with the same `rendezvous`. null: keep "
            "the setting, which is false for a new topic."
        ),
    ] = None
    rendezvous: Annotated[
        RendezvousParams | None,
        Meta(
            description="How to search for members. null: keep the setting, which for a new topic is the "
            "configured one. A new value replaces the old one as a whole."
        ),
    ] = None
    history: Annotated[
        HistoryParams | None,
        Meta(
            description="Keep the topic's messages, fetch missed ones from neighbours, and give them to "
            "neighbours that ask. Needs mode `signed`, otherwise the error is `mode_mismatch`. null: keep "
            "the setting, which is off for a new topic. A new value replaces the old one as a whole."
        ),
    ] = None


class TopicJoinResult(Result):
    """Result of `topic.join`. A `topic.state` event follows when the first neighbour is found."""

    topic_id: Annotated[TopicIdHex, Meta(description="Id of the topic, for all other calls.")]
    state: Annotated[TopicState, Meta(description="State at this moment, see `topic.list`.")]
    mode: Annotated[Mode, Meta(description="The mode in use.")]
    max_payload_bytes: Annotated[
        int, Meta(description="Maximum size of a payload for `topic.publish`, in bytes.")
    ]
    created: Annotated[
        bool, Meta(description="true: the topic is new. false: it was joined or paused before.")
    ]


class TopicLeaveParams(Params):
    """Params of `topic.leave`."""

    topic_id: TopicIdHex
    forget: Annotated[
        bool,
        Meta(
            description="true: leave the topic for good, and delete its history. false: pause it, so that "
            "`topic.join` can resume it with the same settings."
        ),
    ] = True


class TopicLeaveResult(Result):
    """Result of `topic.leave`."""

    state: Annotated[TopicState, Meta(description="`left` or, with `forget: false`, `paused`.")]


class TopicPublishParams(Params):
    """Params of `topic.publish`."""

    topic_id: TopicIdHex
    payload_b64: Annotated[bytes, Meta(description="The message, in standard base64 with padding.")]
    scope: Annotated[
        Literal["swarm", "neighbors"],
        Meta(description="`swarm`: to all members. `neighbors`: only to the direct neighbours of this node."),
    ] = "swarm"
    if_isolated: Annotated[
        Literal["error", "queue"],
        Meta(
            description="What to do if the topic has no neighbour. `error`: fail with `no_neighbors`. "
            "`queue`: keep the message in memory until there is one; at most 64 per topic."
        ),
    ] = "error"
    queue_ttl_ms: Annotated[
        int,
        Meta(
            ge=0,
            le=MAX_TIMEOUT_MS,
            description="How long a queued message waits at most, in milliseconds. In mode `signed` at most "
            "90 s, because signatures expire.",
        ),
    ] = 30_000
    confirm: Annotated[
        bool,
        Meta(
            description="true: report by a `topic.published` event whether neighbours have received the "
            "message."
        ),
    ] = False


class TopicPublishResult(Result):
    """Result of `topic.publish`: the message's id and its delivery status so far."""

    message_id: Annotated[
        MessageIdHex,
        Meta(
            description="Id of the message, the same for all members. `topic.published` events refer to it. "
            "Only a repeated payload that is queued in mode `auto` reaches the members under another id."
        ),
    ]
    state: Annotated[
        Literal["accepted", "queued"],
        Meta(
            description="`accepted`: handed to at least one neighbour. `queued`: waiting for the first "
            "neighbour."
        ),
    ]
    neighbors: Annotated[int, Meta(description="Number of neighbours that the message was handed to.")]


class TopicListParams(Params):
    """Params of `topic.list`."""

    topic_ids: Annotated[
        Annotated[list[TopicIdHex], Meta(max_length=PAGE_LIMIT)] | None,
        Meta(description="Only these topics; null: all."),
    ] = None
    limit: Limit = PAGE_LIMIT
    cursor: Cursor = None


class TopicInfo(Result):
    """A joined or paused topic, as listed by `topic.list`."""

    topic_id: TopicIdHex
    name: Annotated[
        str | None, Meta(description="The name given to `topic.join`; null if it was joined by id.")
    ]
    state: Annotated[
        TopicState,
        Meta(
            description="`joining`: looking for the first neighbour. `joined`: there is at least one "
            "neighbour. `isolated`: no neighbour at the moment; the search continues. `paused`: left with "
            "`forget: false`."
        ),
    ]
    mode: Annotated[Mode, Meta(description="The mode in use, see `topic.join`.")]
    path: Annotated[
        TopicPath | None,
        Meta(
            description="How the neighbours are connected: all `direct`, all through a `relay`, or `mixed`. "
            "null: no neighbour."
        ),
    ]
    neighbors: Annotated[
        list[EndpointIdHex],
        Meta(
            description="Endpoint ids of the gossip neighbours: the members that this node exchanges "
            "messages with directly."
        ),
    ]
    known_peers: Annotated[int, Meta(description="Number of peers that this node can try as neighbours.")]
    missing_bootstrap: Annotated[
        list[EndpointIdHex], Meta(description="Bootstrap peers that are not connected.")
    ]
    remember: Annotated[bool, Meta(description="true: the topic is joined again after a restart.")]
    max_payload_bytes: Annotated[
        int, Meta(description="Maximum size of a payload for `topic.publish`, in bytes.")
    ]
    join_attempts: Annotated[
        int, Meta(description="Number of attempts to find a neighbour since the topic was joined.")
    ]
    next_attempt_at_ms: Annotated[
        int | None,
        Meta(
            description="Unix time in milliseconds of the next attempt; null: none is scheduled, or one is "
            "under way."
        ),
    ]
    last_received_ms: Annotated[
        int | None,
        Meta(description="Unix time in milliseconds of the last received message; null: none yet."),
    ]
    messages_in: Annotated[int, Meta(description="Number of messages delivered to the application.")]
    messages_out: Annotated[int, Meta(description="Number of messages sent by the application.")]
    invalid: Annotated[
        int, Meta(description="Number of messages that were rejected, see the event `topic.invalid`.")
    ]
    lagged: Annotated[
        int,
        Meta(
            description="Number of events of this topic that were lost because the application read too "
            "slowly."
        ),
    ]
    last_error: Annotated[
        str | None,
        Meta(description="Error kind of the last failure to reach a member; null after a success."),
    ]


class TopicListResult(Result):
    """One page of topics, ordered by topic id."""

    topics: Annotated[list[TopicInfo], Meta(description="The topics of this page.")]
    cursor: Cursor


@rpc("topic.join", errors=(InvalidPeer, ModeMismatch))
async def topic_join(call: Call, params: TopicJoinParams) -> TopicJoinResult:
    """Join a topic, or update the options of a joined topic.

    The call returns immediately. The node searches for members in the background and reports progress through
    `topic.state` events. For a joined topic, the call adds `bootstrap` peers and can change `rendezvous` and
    `remember` without interrupting the topic. To change `mode` or `max_message_bytes`, leave the topic first.
    Joining a paused topic resumes it, and omitted params keep their previous values.
    """
    from kukuri_sidecar.node.topics.envelopes import Mode
    from kukuri_sidecar.node.topics.topics import JoinRequest

    if (params.topic is None) == (params.topic_id is None):
        raise invalid("topic", "exactly one of topic and topic_id is expected")
    if params.topic is not None:
        topic_id = _derive(params.topic, params.derive)
    else:
        topic_id = read_topic_id(params.topic_id or "", "topic_id")
    node = call.server.node
    joined = await node.history.join(
        JoinRequest(
            topic_id=topic_id,
            name=params.topic,
            bootstrap=tuple(read_peer(text, index) for index, text in enumerate(params.bootstrap)),
            mode=None if params.mode is None else Mode(params.mode),
            max_message_bytes=params.max_message_bytes,
            remember=params.remember,
            rendezvous=None if params.rendezvous is None else _plan(params.rendezvous, node.context.config),
        ),
        None if params.history is None else params.history.limits(),
    )
    return TopicJoinResult(
        topic_id=joined.topic_id.hex(),
        state=literal(joined.state),
        mode=literal(joined.mode),
        max_payload_bytes=joined.max_payload_bytes,
        created=joined.created,
    )


@rpc("topic.leave", errors=(UnknownTopic, StorageError))
async def topic_leave(call: Call, params: TopicLeaveParams) -> TopicLeaveResult:
    """Leave a topic, or pause it with `forget: false`.

    A paused topic has no neighbours, receives no messages and does not search for members, but it still
    counts towards `limits.topics`. If it was joined with `remember`, it is still paused after a restart.
    """
    topic_id = read_topic_id(params.topic_id, "topic_id")
    state = await call.server.node.history.leave(topic_id, forget=params.forget)
    return TopicLeaveResult(state=literal(state))


@rpc("topic.publish", errors=(UnknownTopic, MessageTooLarge, NoNeighbors, DuplicateMessage, RateLimited))
def topic_publish(call: Call, params: TopicPublishParams) -> TopicPublishResult:
    """Send a message to a topic.

    `accepted` means that the message was passed to at least one neighbour, not that all members received it.
    Queued messages are kept only in memory. To send to several topics at once, use a JSON-RPC batch.

    Members drop a message as a duplicate if they saw the same bytes in the last 90 s. In `auto` mode, the
    node makes a repeated payload unique by wrapping it in a signed envelope of 115 bytes. The message then
    counts towards the rate limit for signed messages. If the envelope does not fit, or in `raw` mode, a
    repeated payload fails with `duplicate_message`.

    The call fails with `rate_limited` if it exceeds `limits.publish_per_s`, or if all neighbours are still
    busy with earlier messages. Signed messages are also limited to 50 per second across all topics, with
    bursts of 100, because receivers reject more from one author. The error's `retry_after_ms` says when to
    retry.
    """
    published = call.server.node.topics.publish(
        read_topic_id(params.topic_id, "topic_id"),
        params.payload_b64,
        neighbors_only=params.scope == "neighbors",
        queue=params.if_isolated == "queue",
        queue_ttl_s=params.queue_ttl_ms / MS_PER_S,
        confirm=params.confirm,
    )
    return TopicPublishResult(
        message_id=published.message_id.hex(), state=published.state, neighbors=published.neighbors
    )


@rpc("topic.list")
def topic_list(call: Call, params: TopicListParams) -> TopicListResult:
    """List the joined and paused topics. Unknown ids in `topic_ids` are ignored."""
    only = params.topic_ids
    wanted = None if only is None else [read_topic_id(x, f"topic_ids[{i}]") for i, x in enumerate(only)]
    topics = call.server.node.topics.list(wanted)
    page, cursor = page_of(topics, lambda topic: topic.topic_id, params.limit, params.cursor)
    return TopicListResult(
        topics=[_topic_info(topic, call.server.feed.missed_of(topic.topic_id.hex())) for topic in page],
        cursor=cursor,
    )


def _topic_info(topic: topic_info.TopicStatus, lagged: int) -> TopicInfo:
    return TopicInfo(
        topic_id=topic.topic_id.hex(),
        name=topic.name,
        state=literal(topic.state),
        mode=literal(topic.mode),
        path=literal(topic.path),
        neighbors=[endpoint_id.hex() for endpoint_id in topic.neighbors],
        known_peers=topic.known_peers,
        missing_bootstrap=[endpoint_id.hex() for endpoint_id in topic.missing_bootstrap],
        remember=topic.remember,
        max_payload_bytes=topic.max_payload_bytes,
        join_attempts=topic.join_attempts,
        next_attempt_at_ms=topic.next_attempt_at_ms,
        last_received_ms=topic.last_received_ms,
        messages_in=topic.messages_in,
        messages_out=topic.messages_out,
        invalid=topic.invalid,
        lagged=lagged,
        last_error=topic.last_error,
    )


def _plan(params: RendezvousParams, config: Config) -> Plan:
    from kukuri_sidecar.node.rendezvous.search import Plan

    schemes = config.rendezvous.schemes if params.schemes is None else params.schemes
    return Plan(tuple(schemes), params.secret_b64)


def _derive(name: str, derive: Derive) -> TopicId:
    from kukuri_sidecar.wire.hashes import derive_topic_id

    try:
        return derive_topic_id(name, derive)
    except DecodeError as exc:
        raise invalid("topic", exc.reason) from None
