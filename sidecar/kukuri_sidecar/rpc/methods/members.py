"""The `topic.members` method, and the `presence` param of `topic.join`."""

from __future__ import annotations

from typing import Annotated, Any

import msgspec
from msgspec import Meta

from kukuri_sidecar.common_types import (
    PAGE_LIMIT,
    Cursor,
    EndpointIdHex,
    Limit,
    MemberConnected,
    MemberPath,
    Params,
    PersonOf,
    Result,
    TopicIdText,
    hex_or_none,
)
from kukuri_sidecar.errors import ModeMismatch, UnknownTopic
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.values import invalid, page_of, read_topic_id, refuse_file_key
from kukuri_sidecar.rpc.registry import rpc


class PresenceParams(Params):
    """What the other members of a topic see of this node."""

    state: Annotated[
        dict[str, Any] | None,  # the values are arbitrary JSON
        Meta(
            description="Any object of up to 256 bytes as JSON, for instance with a `name`. null: keep the "
            "state, which is empty at first."
        ),
    ] = None

    def encoded(self) -> bytes:
        """Return the state as it is sent, or nothing if it is to stay. Raises InvalidParams."""
        from kukuri_sidecar.proto.presence.records import MAX_STATE_BYTES

        state = b"" if self.state is None else msgspec.json.encode(self.state)
        if len(state) > MAX_STATE_BYTES:
            reason = f"{len(state)} bytes as JSON, at most {MAX_STATE_BYTES}: send larger data as messages"
            raise invalid("presence.state", reason)
        refuse_file_key(state, "presence.state")
        return state


class TopicMembersParams(Params):
    """Params of `topic.members`."""

    topic_id: TopicIdText
    limit: Limit = PAGE_LIMIT
    cursor: Cursor = None


class Member(Result):
    """A node that has joined the topic with `presence`."""

    endpoint_id: Annotated[EndpointIdHex, Meta(description="Its endpoint id, proven by a signature.")]
    state: Annotated[dict[str, Any], Meta(description="The `presence.state` that the member has published.")]
    connected: MemberConnected
    path: MemberPath
    person: PersonOf


class TopicMembersResult(Result):
    """Result of `topic.members`."""

    members: Annotated[list[Member], Meta(description="One page of the other members, ordered by id.")]
    cursor: Cursor
    full: Annotated[bool, Meta(description="true: the list has reached its limit, so some may be missing.")]


@rpc("topic.members", errors=(UnknownTopic, ModeMismatch))
def topic_members(call: Call, params: TopicMembersParams) -> TopicMembersResult:
    """List who else is in a topic, not only the neighbours, and how each is connected to this node.

    The events `topic.member` and `topic.member_path` report the changes. The call fails with `mode_mismatch`
    unless the topic was joined with `presence`. A paused topic has no members.
    """
    from kukuri_sidecar.node.topics.presence import Presence

    topic = call.server.node.topics.require(read_topic_id(params.topic_id, "topic_id"))
    if topic.settings.presence is None:
        raise ModeMismatch("this topic has no presence: join it in mode signed with `presence`")
    presence = topic.part(Presence)
    members = presence.members
    page, cursor = page_of(list(members), bytes, params.limit, params.cursor)
    listed = []
    for one in page:
        path, person = call.server.node.peers.path(one), hex_or_none(topic.access.person_of(one))
        listed.append(Member(one.hex(), members[one], path is not None, path, person))
    return TopicMembersResult(listed, cursor, presence.is_full)
