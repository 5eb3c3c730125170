"""Events about a topic's neighbours and live messages."""

from __future__ import annotations

from typing import Annotated, Any, Literal

from msgspec import UNSET, Meta, UnsetType

from kukuri_sidecar.common_types import (
    EndpointIdHex,
    MemberConnected,
    MemberPath,
    MessageIdHex,
    NeighborDownReason,
    PersonOf,
    Role,
    SortTime,
    TopicIdHex,
    TopicState,
)
from kukuri_sidecar.events.base import Event


class TopicStateEvent(Event, tag="topic.state"):
    """A topic's state or neighbour count has changed.

    The event is sent at most once per second for each topic and carries the latest state.
    """

    topic_id: TopicIdHex
    state: Annotated[
        TopicState,
        Meta(
            description="`joining`: looking for the first neighbour. `joined`: there is at least one "
            "neighbour. `isolated`: no neighbour at the moment; the search continues. `paused` and "
            "`left`: after `topic.leave`."
        ),
    ]
    neighbors: Annotated[int, Meta(description="Number of gossip neighbours.")]
    next_attempt_at_ms: Annotated[
        int | None,
        Meta(
            description="Unix time in milliseconds of the next attempt to find a neighbour; null: none is "
            "scheduled, or one is under way."
        ),
    ]
    reason: Annotated[
        str | None,
        Meta(
            description="Why there is no neighbour: an error kind, or the `reason` of the last "
            "`topic.neighbor_down`. null: no reason is known or needed."
        ),
    ]


class NeighborUpEvent(Event, tag="topic.neighbor_up"):
    """A peer has become a gossip neighbour in a topic: messages are exchanged with it directly."""

    topic_id: TopicIdHex
    endpoint_id: Annotated[EndpointIdHex, Meta(description="Endpoint id of the neighbour.")]
    reason: Annotated[None, Meta(description="Always null.")] = None
    role: Annotated[
        Role,
        Meta(
            description="`member`: it has the topic's key, or the topic is public. `keeper`: it cannot read "
            "or write. `unknown`: it has not shown which it is. Trust only `member` with a secret."
        ),
    ] = "member"


class NeighborDownEvent(Event, tag="topic.neighbor_down"):
    """A peer is no longer a gossip neighbour in a topic. It may still be a member."""

    topic_id: TopicIdHex
    endpoint_id: Annotated[EndpointIdHex, Meta(description="Endpoint id of the former neighbour.")]
    reason: Annotated[
        NeighborDownReason,
        Meta(
            description="`left`: it left the topic. `connection_lost`: its connection ended. `evicted`: this "
            "node replaced or blocked it. `evicted_us`: it replaced this node. `local`: this node left "
            "the topic."
        ),
    ]


class TopicMemberEvent(Event, tag="topic.member"):
    """The list of `topic.members` has changed. Only topics joined with `presence` have this event.

    A change of only `connected` or `path` is reported by `topic.member_path`.
    """

    topic_id: TopicIdHex
    endpoint_id: Annotated[EndpointIdHex, Meta(description="The member, proven by a signature.")]
    change: Annotated[
        Literal["joined", "changed", "left", "timed_out"],
        Meta(
            description="`joined`: it has come, or was there when this node came. `changed`: it has another "
            "state. `left`: it has said so. `timed_out`: it has crashed or is cut off."
        ),
    ]
    state: Annotated[
        dict[str, Any], Meta(description="The latest `presence.state` that the member has published.")
    ]
    connected: MemberConnected
    path: MemberPath
    person: PersonOf


class TopicMemberPathEvent(Event, tag="topic.member_path"):
    """`connected` or `path` of a member in `topic.members` has changed.

    When this node pauses or leaves the topic, or is put out of it, each member is reported as not connected.
    """

    topic_id: TopicIdHex
    endpoint_id: Annotated[EndpointIdHex, Meta(description="The member.")]
    connected: MemberConnected
    path: MemberPath


class TopicMessageEvent(Event, tag="topic.message"):
    """A message from another topic member has arrived. Each message is delivered once.

    Messages from the same neighbour arrive in order. In mode `signed`, the messages of one `author_session`
    arrive in the order of `author_seq`, unless `late` is true, and `topic.gap` names those that are missing.
    """

    topic_id: TopicIdHex
    message_id: Annotated[MessageIdHex, Meta(description="Id of the message, the same for all members.")]
    payload_b64: Annotated[bytes, Meta(description="The message, in standard base64 with padding.")]
    delivered_from: Annotated[
        EndpointIdHex,
        Meta(description="The neighbour that passed the message on; it need not be the author."),
    ]
    scope: Annotated[
        Literal["swarm", "neighbors"],
        Meta(
            description="`swarm`: sent to all members. `neighbors`: sent only to direct neighbours of the "
            "sender."
        ),
    ]
    round: Annotated[
        int | None,
        Meta(
            description="Number of peers that have passed the message on before it arrived; null for scope "
            "`neighbors`, if `late` is true, and if the message was fetched from a neighbour."
        ),
    ]
    author: Annotated[
        EndpointIdHex | None,
        Meta(
            description="Endpoint id of the author, proven by a signature; null if the message is not signed."
        ),
    ]
    verified: Annotated[bool, Meta(description="true: the message was signed, and the signature is valid.")]
    author_session: Annotated[
        int | None,
        Meta(
            description="Random number that the author's process has chosen at its start, one each for "
            "ordinary messages, those with `keep: false` and those for `neighbors`; null if the message is "
            "not signed."
        ),
    ]
    author_seq: Annotated[
        int | None,
        Meta(
            description="Number of the message among those of its author in this topic and session, counted "
            "from 1 without gaps; null if the message is not signed."
        ),
    ]
    late: Annotated[
        bool,
        Meta(
            description="true: the message is not live, and may be out of order. It comes from a neighbour's "
            "history (newest first, see `history` of `topic.join`), is more than 2 min old, or has arrived "
            "after its place in the order had passed."
        ),
    ]
    author_time_ms: Annotated[
        int | None,
        Meta(
            description="Unix time in milliseconds at which the author signed the message, by the author's "
            "clock; null if the message is not signed."
        ),
    ]
    person: PersonOf
    sort_time_ms: SortTime | UnsetType = UNSET


class TopicRefusedEvent(Event, tag="topic.refused"):
    """This node has begun to refuse an author. Remove all of that author's messages in this topic from view.

    `topic.retracted` follows only for those that the history still has.
    """

    topic_id: TopicIdHex
    author: Annotated[EndpointIdHex, Meta(description="The author, see `refused` of `peer.set`.")]


class TopicGapEvent(Event, tag="topic.gap"):
    """Signed messages of an author are missing, and no neighbour can supply them.

    The event takes their place in the order. If one of them turns up after all, it is still delivered.
    """

    topic_id: TopicIdHex
    author: Annotated[EndpointIdHex, Meta(description="Endpoint id of the author.")]
    author_session: Annotated[int, Meta(description="The author's session, see `topic.message`.")]
    first_seq: Annotated[int, Meta(description="`author_seq` of the first missing message.")]
    last_seq: Annotated[int, Meta(description="`author_seq` of the last missing message.")]
    keep: Annotated[
        bool, Meta(description="false: they were published with `keep: false`, so no history lacks them.")
    ]
    verified: Annotated[
        bool,
        Meta(
            description="true: a later signed message of the session shows that they exist. false: only a "
            "neighbour says so."
        ),
    ]


class TopicMismatchEvent(Event, tag="topic.mismatch"):
    """A neighbour's settings keep data from passing, or its version is too old.

    Both sides get it, except that only the newer one gets `version_too_old`. It comes
    once per `code` and `own` until the topic is left or the node restarts.
    `topic.diagnose` tells whether it still holds.
    """

    topic_id: TopicIdHex
    endpoint_id: Annotated[EndpointIdHex, Meta(description="The first neighbour with this difference.")]
    code: Annotated[str, Meta(description="As in the findings of `topic.diagnose`.")]
    setting: Annotated[
        str, Meta(description="The param of `topic.join`, such as `history.max_messages`; or `version`.")
    ]
    own: Annotated[bool, Meta(description="true: this node lacks the data. false: the neighbour does.")]
    message: Annotated[str, Meta(description="What is wrong, as an English sentence.")]
    remedy: Annotated[str, Meta(description="What to do, in English.")]


class TopicInvalidEvent(Event, tag="topic.invalid"):
    """Messages of a topic were rejected.

    This event is sent for the first rejection, for every 100th rejection, and for the first rejection with
    reason `too_large`.
    """

    topic_id: TopicIdHex
    count: Annotated[int, Meta(description="Number of messages rejected in this topic so far.")]
    reason: Annotated[
        str,
        Meta(
            description="Why the latest one was rejected: `unsigned` (in mode `signed`), `malformed`, "
            "`expired` (signed more than 2 min ago) or `from_the_future` (more than 30 s ahead), by its "
            "author's clock if that can be learnt; `replayed`, `bad_signature`, `too_many` (its author "
            "exceeds `author_per_s`; it is fetched later at that rate) or `too_large` "
            "(the neighbour has joined with a higher `max_message_bytes`)."
        ),
    ]
    delivered_from: Annotated[
        EndpointIdHex, Meta(description="The neighbour that passed it on; it need not be the author.")
    ]
    size: Annotated[
        int | None, Meta(description="For `too_large`: bytes of the message on the wire. Otherwise null.")
    ] = None
    limit: Annotated[
        int | None,
        Meta(description="For `too_large`: `max_message_bytes` of the topic on this node. Otherwise null."),
    ] = None


class TopicPublishedEvent(Event, tag="topic.published"):
    """The delivery outcome of a published message. Sent if the message was queued or `confirm` was set.

    A message in the history also gets `acked` or `expired` unasked, after `stored`, and after a restart.
    """

    topic_id: TopicIdHex
    message_id: Annotated[
        MessageIdHex, Meta(description="Id of the message, from the result of `topic.publish`.")
    ]
    state: Annotated[
        Literal["acked", "refused", "expired", "failed", "stored"],
        Meta(
            description="`acked`: a neighbour has taken it as valid; the event waits briefly for a second "
            "one. A Rust node can only show that it has received the bytes. `refused`: "
            "most neighbours that got it reject it, see `reason`. `expired`: gone from the history "
            "unacknowledged; or it was never in it, and was not acknowledged within 30 s or queued for too "
            "long. `failed`: it was "
            "retracted or the topic was left before the queued message could be sent, "
            "or it has become a `duplicate_message` meanwhile. `stored`: it is in the history and "
            "nobody has acknowledged it yet; members with history will still get it."
        ),
    ]
    acked_by: Annotated[
        int, Meta(description="Number of neighbours that have acknowledged it, except those that refuse it.")
    ]
    reason: Annotated[
        str | None,
        Meta(
            description="For `refused`: the cause, as in `topic.invalid`. `unsigned` means that the others "
            "have joined in mode `signed`. Otherwise null."
        ),
    ] = None
