"""The method that lists topics."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated, Literal

from msgspec import Meta

from kukuri_sidecar.common_types import (
    PAGE_LIMIT,
    Access,
    Cursor,
    EndpointIdHex,
    Limit,
    Mode,
    Params,
    Result,
    Role,
    Scheme,
    Standing,
    StandingField,
    TopicIdHex,
    TopicIdText,
    TopicPath,
    TopicState,
)
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.history import HistoryParams
from kukuri_sidecar.rpc.methods.kept_files import MirrorParams
from kukuri_sidecar.rpc.methods.members import PresenceParams
from kukuri_sidecar.rpc.methods.state import StateParams
from kukuri_sidecar.rpc.methods.values import (
    literal,
    page_of,
    read_topic_ids,
)
from kukuri_sidecar.rpc.registry import rpc

if TYPE_CHECKING:
    from kukuri_sidecar.node.topics import info as topic_info
    from kukuri_sidecar.node.topics.settings import TopicSettings


class TopicListParams(Params):
    """Params of `topic.list`."""

    topic_ids: Annotated[
        Annotated[list[TopicIdText], Meta(max_length=PAGE_LIMIT)] | None,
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
    access: Annotated[
        Access,
        Meta(
            description="`public`: whoever knows the id may enter. `private`: only who has the key. "
            "`keeper`: private, and this node stores and forwards messages but cannot read or write them."
        ),
    ]
    roles: Annotated[
        dict[str, Role], Meta(description="The role of each neighbour by its id, see `topic.neighbor_up`.")
    ]
    shared_state: Annotated[StateParams | None, Meta(description="The limit in use; null: no shared state.")]
    standing: Annotated[
        StandingField | None, Meta(description="As in `group.members`; null: it is no group.")
    ]
    joined_at_ms: Annotated[
        int | None,
        Meta(
            description="Unix time in milliseconds at which this node first joined the topic. It survives "
            "restarts if the topic is remembered or private, or has history or state. null: it was joined "
            "with an older version, which did not record the time."
        ),
    ]
    history: Annotated[HistoryParams | None, Meta(description="The limits in use; null: no history.")]
    presence: Annotated[PresenceParams | None, Meta(description="The state in use; null: no presence.")]
    mirror: Annotated[MirrorParams | None, Meta(description="The limit in use; null: no mirror.")]
    free_files: Annotated[
        bool | Literal["expired"], Meta(description="See `topic.join`; false also if no join has set it.")
    ]
    index: Annotated[list[str], Meta(description="The indexed fields, see `topic.join`.")]
    max_message_bytes: Annotated[int, Meta(description="The size in use, see `topic.join`.")]
    allow_unsigned: Annotated[bool, Meta(description="The setting in use, see `topic.join`.")]
    author_per_s: Annotated[int, Meta(description="The limit in use, see `topic.join`; 0: none.")]
    rendezvous_schemes: Annotated[
        list[Scheme] | None,
        Meta(description="The schemes given to `topic.join`; null: those of the configuration."),
    ]


class TopicListResult(Result):
    """One page of topics, ordered by topic id."""

    topics: Annotated[list[TopicInfo], Meta(description="The topics of this page.")]
    cursor: Cursor


@rpc("topic.list")
def topic_list(call: Call, params: TopicListParams) -> TopicListResult:
    """List the joined and paused topics. Unknown ids in `topic_ids` are ignored."""
    wanted = None if params.topic_ids is None else read_topic_ids(params.topic_ids)
    topics = call.server.node.topics.list(wanted)
    page, cursor = page_of(topics, lambda topic: topic.topic_id, params.limit, params.cursor)
    return TopicListResult(
        topics=[
            _topic_info(
                topic,
                call.server.node.topics.require(topic.topic_id).settings,
                call.server.feed.missed_of(topic.topic_id.hex()),
                call.server.node.groups.standing(topic.topic_id),
            )
            for topic in page
        ],
        cursor=cursor,
    )


def _topic_info(
    topic: topic_info.TopicStatus, settings: TopicSettings, lagged: int, standing: Standing | None
) -> TopicInfo:
    from kukuri_sidecar.node.topics.presence import state_of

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
        access=topic.access,
        roles={peer.hex(): role for peer, role in zip(topic.neighbors, topic.roles, strict=True)},
        shared_state=StateParams(topic.state_bytes) if topic.state_bytes else None,
        standing=standing,
        joined_at_ms=settings.joined_at_ms,
        history=HistoryParams.of(settings.history) if settings.history else None,
        presence=PresenceParams(state_of(settings.presence)) if settings.presence else None,
        mirror=MirrorParams(settings.mirror_bytes) if settings.mirror_bytes else None,
        free_files=settings.free_files or False,
        index=list(settings.index),
        max_message_bytes=settings.max_message_bytes,
        allow_unsigned=settings.allow_unsigned,
        author_per_s=settings.author_per_s,
        rendezvous_schemes=list(settings.rendezvous.schemes) if settings.rendezvous else None,
    )
