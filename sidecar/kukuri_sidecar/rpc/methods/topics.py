"""Methods to join, leave and publish to topics."""

from __future__ import annotations

from asyncio import CancelledError
from collections.abc import Awaitable
from typing import TYPE_CHECKING, Annotated, Literal

from msgspec import Meta, field
from msgspec.structs import asdict, replace

from kukuri_sidecar.common_types import (
    MAX_PEER_TEXT_CHARS,
    MAX_TIMEOUT_MS,
    Access,
    Derive,
    MessageIdHex,
    Mode,
    Params,
    PeerText,
    Result,
    Scheme,
    TopicIdHex,
    TopicIdText,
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
from kukuri_sidecar.rpc.methods.invitations import read_invitation, read_key, read_password
from kukuri_sidecar.rpc.methods.members import PresenceParams
from kukuri_sidecar.rpc.methods.values import (
    MS_PER_S,
    invalid,
    literal,
    read_peer,
    read_topic_id,
)
from kukuri_sidecar.rpc.registry import rpc

if TYPE_CHECKING:
    from kukuri_sidecar.node.config.fields import Config
    from kukuri_sidecar.node.rendezvous.search import Plan
    from kukuri_sidecar.node.topics.publisher import Published
    from kukuri_sidecar.node.topics.settings import JoinRequest
    from kukuri_sidecar.node.topics.turns import Turn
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
            description="Find only members that use the same secret, in standard base64. This hides a "
            "topic but does not lock it; `password` does. null: everybody who knows the topic."
        ),
    ] = None


class TopicJoinParams(Params):
    """Params of `topic.join`. Give `topic`, `topic_id`, `invitation` or `key_hex`."""

    topic: Annotated[
        Annotated[str, Meta(min_length=1, max_length=256)] | None,
        Meta(
            description="Name of the topic, 1 to 256 bytes of UTF-8. Everybody who joins the same name is in "
            "the same topic. Unless `derive` is `folded`, the exact bytes are hashed, as Rust programs do: "
            "case, spaces and Unicode normalisation all matter."
        ),
    ] = None
    derive: Annotated[
        Derive,
        Meta(
            description="How the topic id is computed from the name; all members must use the same. "
            '`blake3`: BLAKE3 of the name. `kukuri_hint`: BLAKE3 of "hint/" and the name. `sha512`: first '
            "32 bytes of SHA-512, as distributed-topic-tracker does. `folded`, for names that people type: "
            "BLAKE3 of the name with case, width, spacing and variants of signs such as the tilde folded."
        ),
    ] = "blake3"
    topic_id: Annotated[TopicIdText | None, Meta(description="The topic id itself, instead of a name.")] = (
        None
    )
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
    allow_unsigned: Annotated[
        bool | None,
        Meta(
            description="true: in mode `signed`, also deliver and forward unsigned messages, with `verified` "
            "false. null: keep the setting, which is false for a new topic."
        ),
    ] = None
    author_per_s: Annotated[
        Annotated[int, Meta(ge=0, le=100_000)] | None,
        Meta(
            description="Signed messages per second that one author, this node included, may publish in the "
            "topic; give all members the same value. A faster author is heard at about this rate, with gaps. "
            "0: only `limits` apply. null: keep the setting, which is 0 for a new topic."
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
    presence: Annotated[
        PresenceParams | None,
        Meta(
            description="Be seen by the members, and see them in `topic.members`. Needs mode `signed`. null: "
            "keep the setting, which is off for a new topic. A new value replaces the old one as a whole."
        ),
    ] = None
    password: Annotated[
        Annotated[str, Meta(min_length=1, max_length=1024)] | None,
        Meta(
            description="Join the private topic that `topic` and this password determine; another password "
            "is another topic. Case and spaces matter, Unicode normalisation does not."
        ),
    ] = None
    key_hex: Annotated[
        Annotated[str, Meta(max_length=256)] | None,
        Meta(
            description="Join the private topic of this key: 32 random bytes, as 64 hex digits. `topic` is "
            "then only a label."
        ),
    ] = None
    invitation: Annotated[
        Annotated[str, Meta(max_length=MAX_PEER_TEXT_CHARS)] | None,
        Meta(
            description="A result of `topic.invite`. It supplies the topic, members to dial and, for a new "
            "topic, the options that the call leaves out. Pasted text is cleaned."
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
    note: Annotated[
        str | None,
        Meta(
            description="A warning in English if the name begins or ends with a space, is not NFC or holds "
            "invisible characters. The name is used unchanged. Always null with `derive` `folded`."
        ),
    ]
    name: Annotated[
        str | None, Meta(description="The topic's name, also from an invitation; null: it has none.")
    ]
    access: Annotated[
        Access,
        Meta(
            description="`public`: whoever knows the id may enter. `private`: only who has the key. "
            "`keeper`: private, and this node stores and forwards messages but cannot read or write them."
        ),
    ]


class TopicLeaveParams(Params):
    """Params of `topic.leave`."""

    topic_id: TopicIdText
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

    topic_id: TopicIdText
    payload_b64: Annotated[bytes, Meta(description="The message, in standard base64 with padding.")]
    scope: Annotated[
        Literal["swarm", "neighbors"],
        Meta(description="`swarm`: to all members. `neighbors`: only to the direct neighbours of this node."),
    ] = "swarm"
    if_isolated: Annotated[
        Literal["error", "queue"],
        Meta(
            description="What to do if the topic has no neighbour. `error`: fail with `no_neighbors`. "
            "`queue`: keep the message until there is one. A topic with `history` stores it there at once, "
            "unless `queue_ttl_ms` is given. Otherwise at most 64 messages per topic wait, in memory."
        ),
    ] = "error"
    if_busy: Annotated[
        Literal["error", "wait"],
        Meta(
            description="What to do if messages are published faster than a limit or the neighbours allow. "
            "`error`: fail with `rate_limited`. `wait`: answer once it is this message's turn; calls keep "
            "their order. Up to 8,192 may wait, and they fail after all if nothing moves for 30 s."
        ),
    ] = "error"
    keep: Annotated[
        bool,
        Meta(description="false: the message is live only, like a cursor position, and no history keeps it."),
    ] = True
    queue_ttl_ms: Annotated[
        Annotated[int, Meta(ge=0, le=MAX_TIMEOUT_MS)] | None,
        Meta(
            description="How long a queued message waits at most, in milliseconds. In mode `signed` at most "
            "90 s, because signatures expire. null: as long as the history keeps it, or else 30 s.",
        ),
    ] = None
    confirm: Annotated[
        bool,
        Meta(
            description="true: report by a `topic.published` event whether neighbours have taken the message."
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


@rpc("topic.join", errors=(InvalidPeer, ModeMismatch))
async def topic_join(call: Call, params: TopicJoinParams) -> TopicJoinResult:
    """Join a topic, or update the options of a joined topic.

    The call returns immediately. The node searches for members in the background and reports progress through
    `topic.state` events.

    If the topic is already joined, the call adds `bootstrap` peers and can change the other options
    without interrupting the topic. To change `mode` or `max_message_bytes`, leave the topic first.

    If you paused the topic with `topic.leave`, the call resumes it with its previous options, except those
    that you pass.

    With `password` or `key_hex` the topic is private: only who has the key gets in or can read. Its mode is
    `signed`. Keep the key or pass `remember`, because its id alone joins nothing but an empty public topic.
    """
    from kukuri_sidecar.node.topics.envelopes import Mode
    from kukuri_sidecar.wire.topic_names import name_note

    if params.invitation is None:
        base = await _which_topic(params)
    elif (params.topic, params.topic_id, params.password, params.key_hex) != (None,) * 4:
        raise invalid(
            "invitation", "it determines the topic: leave out topic, topic_id, password and key_hex"
        )
    else:
        base = read_invitation(params.invitation, call.server.node.context.config)
    node = call.server.node
    options = {
        "bootstrap": base.bootstrap + tuple(read_peer(text, at) for at, text in enumerate(params.bootstrap)),
        "mode": params.mode and Mode(params.mode),
        "max_message_bytes": params.max_message_bytes,
        "remember": params.remember,
        "rendezvous": params.rendezvous and _plan(params.rendezvous, node.context.config),
        "allow_unsigned": params.allow_unsigned,
        "author_per_s": params.author_per_s,
        "presence": params.presence and params.presence.encoded(),
        "history": params.history and asdict(params.history),
    }
    request = replace(base, **{name: value for name, value in options.items() if value is not None})
    joined = await node.topics.join(request)
    settings = joined.settings
    if request.remember and settings.access != "public" and node.autosave:
        await (
            node.autosave.keeper.save()
        )  # The host may keep no copy of the key, so a crash must not lose it.
    return TopicJoinResult(
        topic_id=settings.topic_id.hex(),
        state=literal(joined.state),
        mode=literal(settings.mode),
        max_payload_bytes=joined.max_payload_bytes,
        created=joined.created,
        note=name_note(params.topic) if params.topic and params.derive != "folded" else None,
        name=settings.name,
        access=settings.access,
    )


async def _which_topic(params: TopicJoinParams) -> JoinRequest:
    """Return a request without options for the topic that the params name, other than by invitation."""
    from kukuri_sidecar.node.topics.envelopes import Mode
    from kukuri_sidecar.node.topics.settings import JoinRequest

    if params.key_hex is not None:
        if params.topic_id is not None or params.password is not None:
            raise invalid("key_hex", "the key determines the topic: leave out topic_id and password")
        keys = read_key(params.key_hex)
    elif (params.topic is None) == (params.topic_id is None):
        raise invalid("topic", "exactly one of topic and topic_id is expected")
    elif params.topic is None:
        if params.password is not None:
            raise invalid("password", "a password needs the topic's name, not its id")
        return JoinRequest(read_topic_id(params.topic_id or "", "topic_id"), None, (), None, None)
    elif params.password is None:
        return JoinRequest(_derive(params.topic, params.derive), params.topic, (), None, None)
    else:
        keys = await read_password(params.password, _derive(params.topic, params.derive))
    return JoinRequest(keys.topic_id, params.topic, (), Mode.SIGNED, None, keys=keys)


@rpc("topic.leave", errors=(UnknownTopic, StorageError))
async def topic_leave(call: Call, params: TopicLeaveParams) -> TopicLeaveResult:
    """Leave a topic, or pause it with `forget: false`.

    A paused topic has no neighbours, receives no messages and does not search for members, but it still
    counts towards `limits.topics`. If it was joined with `remember`, it is still paused after a restart.
    """
    topic_id = read_topic_id(params.topic_id, "topic_id")
    state = await call.server.node.topics.leave(topic_id, forget=params.forget)
    return TopicLeaveResult(state=literal(state))


@rpc(
    "topic.publish",
    errors=(UnknownTopic, MessageTooLarge, NoNeighbors, DuplicateMessage, RateLimited, ModeMismatch),
)
def topic_publish(
    call: Call, params: TopicPublishParams
) -> TopicPublishResult | Awaitable[TopicPublishResult]:
    """Send a message to a topic.

    The state `accepted` means that the message was passed to at least one neighbour, not that all members
    received it. In mode `signed`, every member then gets the message or a `topic.gap` that names it. To send
    to several topics at once, use a JSON-RPC batch.

    Members drop a message as a duplicate if they saw the same bytes in the last 90 s. If you joined the topic
    with mode `raw`, a repeated payload therefore fails with `duplicate_message`. With mode `auto`, the node
    makes the repeat unique by sending it as a signed message, which adds 115 bytes. If that would exceed the
    message size limit, the call also fails with `duplicate_message`.

    The call fails with `rate_limited` if it exceeds `limits.publish_per_s` or the topic's `author_per_s`, or
    if the neighbours are still busy with earlier messages. The error's `retry_after_ms` says when to retry.
    With `if_busy: wait` the call waits instead.
    """
    topics, topic_id = call.server.node.topics, read_topic_id(params.topic_id, "topic_id")
    neighbors_only, queue = params.scope == "neighbors", params.if_isolated == "queue"
    ttl_s = None if params.queue_ttl_ms is None else params.queue_ttl_ms / MS_PER_S
    outcome = topics.publish(
        topic_id,
        params.payload_b64,
        neighbors_only=neighbors_only,
        queue=queue,
        queue_ttl_s=ttl_s,
        confirm=params.confirm,
        keep=params.keep,
        wait=params.if_busy == "wait",
    )
    if outcome.state == "waiting":
        call.after_answer(outcome.withdraw)  # The call may be cancelled before ``_in_turn`` has started.
        return _in_turn(outcome)
    return _result(outcome)


async def _in_turn(turn: Turn) -> TopicPublishResult:
    try:
        return _result(await turn.result())
    except CancelledError:
        if turn.withdraw():
            raise
    return _result(await turn.result())


def _result(published: Published) -> TopicPublishResult:
    return TopicPublishResult(published.message_id.hex(), published.state, published.neighbors)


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
