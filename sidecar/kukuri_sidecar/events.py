"""The events that the node sends to the application. These structs also define the events' JSON schema."""

from __future__ import annotations

from collections.abc import Callable
from typing import Annotated, Any, Literal

from msgspec import UNSET, Meta, Struct, UnsetType, field

from kukuri_sidecar.common_types import (
    DOUBT_TEXTS,
    Address,
    BlobHashHex,
    CheckId,
    CheckStatus,
    DeliveryMark,
    DoubtReason,
    Edited,
    EndpointIdHex,
    GroupRole,
    LogLevel,
    MessageIdHex,
    Nat,
    NeighborDownReason,
    Online,
    OtherPerson,
    Path,
    PeerState,
    PersonHex,
    PersonOf,
    ProviderKind,
    Role,
    Sink,
    StandingField,
    ToPerson,
    TopicIdHex,
    TopicState,
)
from kukuri_sidecar.figures import Overall, State


class EventHeader(Struct):
    """The fields common to all events. Type-specific fields follow in the same JSON object."""

    subscription: Annotated[
        int,
        Meta(description="Number of the subscription that the event belongs to, from `events.subscribe`."),
    ]
    seq: Annotated[int, Meta(description="Number of the event within its subscription, counted from 1.")]
    ts_ms: Annotated[int, Meta(description="Unix time of the event in milliseconds.")]


class Event(Struct, tag_field="type"):
    """Base of all events. In JSON, the field `type` says which event it is."""


Emit = Callable[[Event], None]
"""A function that emits an event. It runs on the event loop and must not block."""

HandOver = Callable[[Event, Callable[[bool], None]], bool]
"""A function ``hand_over(event, done)`` that emits an event, or returns False if there is no subscriber.

After emitting, it calls ``done(True)`` if the event reached stdout, and ``done(False)`` otherwise.
"""


class NodeStatus(Struct):
    """The fields that `node.info` and `node.changed` share."""

    endpoint_id: Annotated[
        EndpointIdHex, Meta(description="Endpoint id of this node: its public key, by which others know it.")
    ]
    online: Annotated[
        Online,
        Meta(
            description="`online`: a peer or relay on the internet is connected. `local_only`: there is a "
            "network, but no such connection yet. `offline`: no network."
        ),
    ]
    udp_blocked: Annotated[
        bool,
        Meta(
            description="true: this network lets no UDP through, so peers can be reached only through relays "
            "(`relay.urls`)."
        ),
    ]
    working_offline: Annotated[
        bool,
        Meta(description="true: the application has switched this node offline, see `node.set_offline`."),
    ]
    bound: Annotated[list[str], Meta(description="Local UDP sockets, as `host:port`.")]
    addresses: Annotated[
        list[Address], Meta(description="Addresses at which others may be able to dial this node directly.")
    ]
    relay_url: Annotated[
        str | None, Meta(description="URL of the relay through which others can reach this node; null: none.")
    ]
    nat: Annotated[
        Nat,
        Meta(
            description="NAT between this node and the internet. `none`: it has a public address. "
            "`endpoint_independent`: one public port for all peers, so hole punching usually works. "
            "`address_dependent`: another port for each peer, so it usually fails. `unknown`: not "
            "determined yet."
        ),
    ]
    alpns: Annotated[list[str], Meta(description="Protocols (ALPN) that this node accepts.")]
    version: Annotated[str, Meta(description="Version of the sidecar.")]
    api_version: Annotated[int, Meta(description="Version of this API that the sidecar speaks.")]


class NodeChangedEvent(NodeStatus, Event, tag="node.changed"):
    """Addresses, relay or network state of this node have changed.

    The fields are the same as in the result of `node.info`. At most one such event is sent per second.
    """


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
    topics: Annotated[int, Meta(description="Number of topics that can get no neighbour.")]


class IdentityDuplicateEvent(Event, tag="identity.duplicate"):
    """Two running processes use the same endpoint id, usually because a profile folder was copied.

    Each process receives only some of the messages. Stop one process, or give it a new profile folder. This
    event repeats at most once every 5 minutes.
    """

    endpoint_id: Annotated[EndpointIdHex, Meta(description="The id that is used twice: ours or a peer's.")]
    reported_by: Annotated[
        EndpointIdHex | None,
        Meta(
            description="The peer that claims this about our own id; the claim cannot be verified. null: "
            "this node was itself connected to both processes of a peer."
        ),
    ]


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


class HealthChangedEvent(Event, tag="health.changed"):
    """The health of the node or of one of its components has changed. `health.get` returns the details."""

    overall: Annotated[Overall, Meta(description="Health of the whole node, as in `health.get`.")]
    online: Annotated[Online, Meta(description="Network state, as in `health.get`.")]
    changed: Annotated[
        dict[str, State],
        Meta(description="The new state of each component that has changed, by its name in `health.get`."),
    ]


class DiagnosticsResultEvent(Event, tag="diagnostics.result"):
    """A `diagnostics.run` request has finished one check. The final response repeats this result."""

    request_id: Annotated[str | int | None, Meta(description="`id` of the `diagnostics.run` request.")]
    id: Annotated[CheckId, Meta(description="The check.")]
    status: Annotated[
        CheckStatus,
        Meta(
            description="`ok`, `warn`: works with limitations, `fail`: a problem was found, `skipped`: the "
            "check does not apply, or an earlier problem prevents it."
        ),
    ]
    evidence: Annotated[str, Meta(description="What was observed, as English text.")]
    advice_id: Annotated[
        str | None,
        Meta(description="Stable name of the advice, for translations; null if there is nothing to do."),
    ]
    advice: Annotated[
        str | None, Meta(description="What the user can do, as English text; null if there is nothing to do.")
    ]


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


class NeighborUpEvent(Event, tag="topic.neighbor_up"):
    """A peer has become a gossip neighbour in a topic: messages are exchanged with it directly."""

    topic_id: TopicIdHex
    endpoint_id: Annotated[EndpointIdHex, Meta(description="Endpoint id of the neighbour.")]
    reason: Annotated[None, Meta(description="Always null.")] = None
    role: Annotated[
        Role,
        Meta(
            description="`member`: it has the topic's key, or the topic is public. `keeper`: it cannot read "
            "or write. `unknown`: either, as it runs an older version. Trust only `member` with a secret."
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
    """The list of `topic.members` has changed. Only topics joined with `presence` have this event."""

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
    person: PersonOf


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


class TopicRestoredEvent(Event, tag="topic.restored"):
    """A message of this node was missing from its own history, and a neighbour has supplied it.

    This happens after a profile was restored from a backup, or after a crash.
    """

    topic_id: TopicIdHex
    message_id: Annotated[MessageIdHex, Meta(description="Id of the message, the same for all members.")]
    payload_b64: Annotated[bytes, Meta(description="The message, in standard base64 with padding.")]
    author_session: Annotated[int, Meta(description="The session in which this node published it.")]
    author_seq: Annotated[int, Meta(description="Number of the message in that session.")]
    author_time_ms: Annotated[int, Meta(description="Unix time in milliseconds at which it was signed.")]


class Reaction(Struct):
    """The reactions to a message with one emoji."""

    emoji: Annotated[str, Meta(description="The text that was passed to `topic.react`.")]
    count: Annotated[int, Meta(description="How many persons have chosen it; outside groups, devices.")]
    own: Annotated[bool, Meta(description="true: this node or its person is one of them.")]


Reactions = Annotated[
    list[Reaction], Meta(description="Only with `folded`: the 32 most frequent emojis, in that order.")
]


class TopicEntryEvent(Event, tag="topic.entry"):
    """The next message or retraction of a cursor, see `topic.follow`.

    Sent only to subscriptions that name this type.
    """

    topic_id: TopicIdHex
    cursor: Annotated[int, Meta(description="Number of the cursor.")]
    position: Annotated[
        str, Meta(description="Opaque. Pass it as `after` to `topic.follow` to continue after this entry.")
    ]
    kind: Annotated[
        Literal["message", "retraction"],
        Meta(description="`retraction`: the author has taken back the message that the other fields name."),
    ]
    message_id: Annotated[MessageIdHex, Meta(description="Id of the message, the same for all members.")]
    payload_b64: Annotated[bytes, Meta(description="The message in standard base64; empty in a retraction.")]
    author: Annotated[
        EndpointIdHex | None, Meta(description="As in `topic.message`; null if it is unsigned.")
    ]
    author_session: Annotated[int | None, Meta(description="As in `topic.message`.")]
    author_seq: Annotated[int | None, Meta(description="As in `topic.message`.")]
    author_time_ms: Annotated[int | None, Meta(description="As in `topic.message`.")]
    own: Annotated[bool, Meta(description="true: this node is the author.")]
    late: Annotated[
        bool, Meta(description="true: it did not come live. Each burst of these is sorted by time.")
    ]
    stored: Annotated[bool, Meta(description="false: no history has it, so no later cursor gives it again.")]
    delivered_from: Annotated[
        EndpointIdHex | None, Meta(description="As in `topic.message`; null unless it has just come live.")
    ]
    round: Annotated[
        int | None, Meta(description="As in `topic.message`; null unless it has just come live.")
    ]
    person: PersonOf
    keep: Annotated[bool, Meta(description="false: a signal, which was published with `keep: false`.")]
    cursor_name: Annotated[str | None, Meta(description="The `name` of the cursor, if it has one.")]
    to_person: ToPerson
    delivery: DeliveryMark
    other_person: OtherPerson
    edited: Edited | UnsetType = UNSET
    reactions: Reactions | UnsetType = UNSET
    changed: (
        Annotated[
            bool,
            Meta(
                description="Only with `folded`. true: it comes again, or is from before the cursor began, "
                "because it was edited or its reactions have changed."
            ),
        ]
        | UnsetType
    ) = UNSET


StreamFault = Literal["unreachable", "not_admitted", "not_listening", "no_service", "busy", "cut", "lost"]


class StreamFailedEvent(Event, tag="stream.failed"):
    """A stream was refused or cut, so its local connection was reset. Each end causes up to 10 a second."""

    stream: Annotated[int, Meta(description="The result of the `stream.listen` or `stream.forward`.")]
    endpoint_id: Annotated[EndpointIdHex, Meta(description="The peer.")]
    reason: Annotated[
        StreamFault,
        Meta(
            description="`unreachable`: the peer cannot be dialled. `not_admitted`: one side keeps the "
            "other out. `not_listening`: the peer has no such listener. `no_service`: nothing answers behind "
            "the listener. `busy`: a limit. `cut`: by a removal, a block, leaving, going offline or "
            "`stream.close`. `lost`: the connection has ended."
        ),
    ]
    message: Annotated[str, Meta(description="The same in English, with what to do.")]


class TopicMarkedEvent(Event, tag="topic.marked"):
    """A read mark may have moved, on this device or on another one of its person. Count the unread again."""

    topic_id: TopicIdHex


class TopicRetractedEvent(Event, tag="topic.retracted"):
    """Another member has taken a message back, and this node's history has erased it. Remove it from view.

    In a group, that can also be an admin or the author's other device.
    """

    topic_id: TopicIdHex
    message_id: Annotated[
        MessageIdHex,
        Meta(description="Id of the message."),
    ]
    author: Annotated[EndpointIdHex, Meta(description="Its author, proven by a signature.")]
    author_session: Annotated[int, Meta(description="The session of the message.")]
    author_seq: Annotated[int, Meta(description="Its number in that session.")]
    person: PersonOf


class TopicSyncingEvent(Event, tag="topic.syncing"):
    """Messages are being fetched from a neighbour's history. At most four of these come in a second."""

    topic_id: TopicIdHex
    fetched: Annotated[int, Meta(description="Number of new messages since the last `topic.synced`.")]
    expected: Annotated[int, Meta(description="An estimate of that number at the end; it can grow.")]


class TopicSyncedEvent(Event, tag="topic.synced"):
    """Catching up with the neighbours' histories has ended.

    Sent after the node reconnects, after each fetch that brought new messages, and when a field changes.
    """

    topic_id: TopicIdHex
    complete: Annotated[
        bool,
        Meta(
            description="true: this node has all that its neighbours can give. false: none of them keeps "
            "history, one has failed to answer, or this node's disk fails."
        ),
    ]
    older: Annotated[
        bool,
        Meta(
            description="true: the neighbours have older messages that exceed this node's `history` limits."
        ),
    ]


class TopicMismatchEvent(Event, tag="topic.mismatch"):
    """A neighbour's settings and this node's differ in a way that keeps data from passing.

    Both sides get it, once per `code` and `own` until the topic is left or the node restarts.
    `topic.diagnose` tells whether it still holds.
    """

    topic_id: TopicIdHex
    endpoint_id: Annotated[EndpointIdHex, Meta(description="The first neighbour with this difference.")]
    code: Annotated[str, Meta(description="As in the findings of `topic.diagnose`.")]
    setting: Annotated[str, Meta(description="The param of `topic.join`, such as `history.max_messages`.")]
    own: Annotated[bool, Meta(description="true: this node lacks the data. false: the neighbour does.")]
    message: Annotated[str, Meta(description="What is wrong, as an English sentence.")]
    remedy: Annotated[str, Meta(description="What to do, in English.")]


class GroupChange(Struct):
    """One change of a group's members."""

    change: Annotated[
        Literal[
            "joined", "role", "removed", "device_added", "device_removed", "keeper_added", "keeper_removed"
        ],
        Meta(
            description="What happened. When a person joins or leaves, there is also a change for each of "
            "their devices."
        ),
    ]
    person: Annotated[PersonHex | None, Meta(description="The person; null for a keeper.")]
    endpoint_id: Annotated[EndpointIdHex | None, Meta(description="The device or keeper; null for a person.")]
    role: Annotated[GroupRole | None, Meta(description="The role after `joined` and `role`; otherwise null.")]


class GroupChangedEvent(Event, tag="group.changed"):
    """The result of `group.members` has changed: other people, or this node's own `standing`."""

    topic_id: TopicIdHex
    standing: StandingField
    changes: Annotated[list[GroupChange], Meta(description="A newcomer's first event lists everybody.")]


class GroupDoubt(Struct):
    """Somebody who cannot take part until an admin decides, with `group.confirm` or `group.remove`."""

    endpoint_id: Annotated[EndpointIdHex, Meta(description="One of `devices`, to pass to those two methods.")]
    person: Annotated[PersonHex | None, Meta(description="The person; null for a keeper.")]
    devices: Annotated[list[EndpointIdHex], Meta(description="The devices in doubt.")]
    reason: Annotated[
        DoubtReason, Meta(description=" ".join(f"`{name}`: {text}." for name, text in DOUBT_TEXTS.items()))
    ]
    device_only: Annotated[
        bool,
        Meta(description="true: only this device is in doubt, not its person. Pass it on to `group.remove`."),
    ]
    confirmed: Annotated[bool, Meta(description="true: it is confirmed, and has yet to come back online.")]


class GroupDoubtEvent(Event, tag="group.doubt"):
    """Somebody is in doubt, and this node is an admin's: ask its user to confirm or refuse them."""

    topic_id: TopicIdHex
    in_doubt: Annotated[list[GroupDoubt], Meta(description="Those that are new; `group.members` has all.")]


class GroupLateEvent(Event, tag="group.late"):
    """This node has taken data of a device that was removed, has left or is in doubt.

    It may have been written before that. The counts are those since the last such event.
    """

    topic_id: TopicIdHex
    endpoint_id: Annotated[EndpointIdHex, Meta(description="The device that has gone.")]
    person: Annotated[PersonHex, Meta(description="Its person.")]
    brought_by: Annotated[EndpointIdHex, Meta(description="The neighbour that has passed the data on.")]
    messages: Annotated[int, Meta(description="Number of its messages.")]
    retractions: Annotated[int, Meta(description="Number of its own messages that it has retracted.")]
    writes: Annotated[int, Meta(description="Number of its writes of the state.")]
    replaced: Annotated[
        int, Meta(description="Values that these have replaced or deleted, kept for `group.revert`.")
    ]
    not_kept: Annotated[int, Meta(description="Further such values, for which there was no room.")]


class StateChange(Struct):
    """The new value of a key."""

    key: Annotated[str, Meta(description="The key.")]
    value_b64: Annotated[bytes | None, Meta(description="Its value in standard base64; null: it is deleted.")]
    author: Annotated[EndpointIdHex, Meta(description="Who has written it, proven by a signature.")]
    time_ms: Annotated[int, Meta(description="The write's stamp, see `state.set`.")]
    person: PersonOf


class StateChangedEvent(Event, tag="state.changed"):
    """Writes of this node or of others have changed a topic's shared state, and are saved."""

    topic_id: TopicIdHex
    version: Annotated[
        int,
        Meta(
            description="Numbers the topic's `state.changed` events, starting at 1 in each process. If a "
            "number is skipped, list the entries again."
        ),
    ]
    entries: Annotated[
        list[StateChange],
        Meta(description="The changes, to be applied in order. One write is never split over two events."),
    ]


class StateSyncedEvent(Event, tag="state.synced"):
    """Catching up with the neighbours' shared state has ended. It is sent as often as `topic.synced`."""

    topic_id: TopicIdHex
    complete: Annotated[
        bool,
        Meta(
            description="true: this node has all that its neighbours have. false: none of them keeps the "
            "state, one has failed to answer, this node's disk fails, or it is `full`."
        ),
    ]
    full: Annotated[bool, Meta(description="true: this node lacks writes because of its `max_bytes`.")]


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
            "one. A Rust node or an early sidecar of version 0.1.0 can only show that it has received the "
            "bytes. `refused`: "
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


RequestId = Annotated[str, Meta(max_length=32, description="Names the request in `topic.respond`.")]
Owners = Annotated[list[str], Meta(description="The `owner` of each `topic.handle` call that asked for it.")]


class TopicRequestEvent(Event, tag="topic.request"):
    """A member has sent a request with a name given to `topic.handle`. Answer it with `topic.respond`."""

    topic_id: TopicIdHex
    request_id: RequestId
    owners: Owners
    endpoint_id: Annotated[EndpointIdHex, Meta(description="The member, authenticated by the connection.")]
    name: Annotated[str, Meta(description="Name of the request.")]
    payload_b64: Annotated[bytes, Meta(description="The request, in standard base64 with padding.")]
    timeout_ms: Annotated[int, Meta(description="For how long the member waits.")]
    person: PersonOf


class TopicDirectEvent(Event, tag="topic.direct"):
    """A member has sent a message to this node alone. Confirm it with `topic.respond`."""

    topic_id: TopicIdHex
    request_id: RequestId
    owners: Owners
    endpoint_id: Annotated[EndpointIdHex, Meta(description="The member, authenticated by the connection.")]
    message_id: Annotated[str, Meta(description="Id of the message, as the sender's `topic.send` gives it.")]
    payload_b64: Annotated[bytes, Meta(description="The message, in standard base64 with padding.")]
    person: PersonOf


RequestEnd = Literal["cancelled", "timeout", "left"]


class TopicRequestEndedEvent(Event, tag="topic.request_ended"):
    """Nobody waits for the answer to a `topic.request` event any more, so stop working on it."""

    topic_id: TopicIdHex
    request_id: RequestId
    reason: Annotated[
        RequestEnd,
        Meta(
            description="`cancelled`: by the member. `timeout`: its time is up. `left`: this node has left "
            "the topic."
        ),
    ]


BlobTask = Literal["add", "get", "serve"]


class BlobProgressEvent(Event, tag="blob.progress"):
    """A file is being hashed, downloaded or uploaded. Each transfer reports up to five times a second."""

    task: Annotated[
        BlobTask,
        Meta(description="`add`, `get`: a call of that method. `serve`: a peer is fetching the blob."),
    ]
    request_id: Annotated[str | int | None, Meta(description="`id` of the call; null for `serve`.")]
    hash: Annotated[
        BlobHashHex,
        Meta(description="The blob's hash. For `add` it is all zeros until `bytes` equals `size`."),
    ]
    bytes: Annotated[
        int,
        Meta(
            description="Bytes done so far, including those of an earlier attempt. A download is verified "
            "after its last byte, and the number drops again if a part was corrupt."
        ),
    ]
    size: Annotated[int, Meta(description="Size of the blob in bytes.")]
    bytes_per_s: Annotated[int, Meta(description="The rate since the last event.")]
    endpoint_id: Annotated[EndpointIdHex | None, Meta(description="The other side; null for `add`.")]
    path: Annotated[Path | None, Meta(description="Whether a relay carries the transfer; null for `add`.")]


class ProfileProgressEvent(Event, tag="profile.progress"):
    """A backup is being written or restored. Each call reports up to five times a second."""

    request_id: Annotated[str | int | None, Meta(description="`id` of the call.")]
    bytes: Annotated[int, Meta(description="Bytes done so far.")]
    size: Annotated[int, Meta(description="The expected total. It equals `bytes` in the last event.")]


class BlobUnavailableEvent(Event, tag="blob.unavailable"):
    """A blob can no longer be served: every file that had its content was changed, moved or deleted.

    The node notices when a peer asks, at `blob.list`, which also has the path, and once an hour.
    """

    hash: BlobHashHex
    topic_ids: Annotated[list[TopicIdHex], Meta(description="The topics in which it was added or fetched.")]


class LogEvent(Event, tag="log"):
    """A new log line. Sent only to subscriptions that name the type `log`."""

    level: Annotated[LogLevel, Meta(description="Severity.")]
    module: Annotated[str, Meta(description="Part of the sidecar that wrote it.")]
    message: Annotated[
        str, Meta(description="English text. It never contains messages of topics or secrets.")
    ]
    repeated: Annotated[int, Meta(description="How often the same line has occurred in a row.")]


class LaggedEvent(Event, tag="lagged"):
    """Events were dropped because the application read too slowly. `seq` identifies the first of them.

    If `topic_id` is null, the application may have missed state changes. Resynchronise with `health.get`,
    `peer.list` and `topic.list`.
    """

    topic_id: Annotated[
        TopicIdHex | None,
        Meta(description="The topic of the lost events; null for events that belong to no topic."),
    ]
    missed: Annotated[int, Meta(description="Number of lost events.")]


EVENTS: tuple[type[Event], ...] = (
    NodeChangedEvent,
    HealthChangedEvent,
    DiagnosticsResultEvent,
    SourceChangedEvent,
    PeerStateEvent,
    PeerMessageEvent,
    PeerLimitEvent,
    IdentityDuplicateEvent,
    TopicStateEvent,
    PeerFoundEvent,
    PublishedEvent,
    ProviderRequestEvent,
    NeighborUpEvent,
    NeighborDownEvent,
    TopicMemberEvent,
    TopicMessageEvent,
    TopicGapEvent,
    TopicRestoredEvent,
    TopicEntryEvent,
    TopicRetractedEvent,
    TopicMarkedEvent,
    StreamFailedEvent,
    TopicSyncingEvent,
    TopicSyncedEvent,
    TopicMismatchEvent,
    GroupChangedEvent,
    GroupLateEvent,
    GroupDoubtEvent,
    StateChangedEvent,
    StateSyncedEvent,
    TopicInvalidEvent,
    TopicPublishedEvent,
    TopicRequestEvent,
    TopicDirectEvent,
    TopicRequestEndedEvent,
    BlobProgressEvent,
    BlobUnavailableEvent,
    ProfileProgressEvent,
    LogEvent,
    LaggedEvent,
)
