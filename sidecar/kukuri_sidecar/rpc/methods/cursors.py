"""The methods that open and end cursors, and the `follow` param of `topic.join`."""

from __future__ import annotations

from typing import TYPE_CHECKING, Annotated

from msgspec import Meta

from kukuri_sidecar.common_types import Params, Result, TopicIdText
from kukuri_sidecar.errors import DecodeError, ModeMismatch, UnknownTopic
from kukuri_sidecar.rooms.history.history import history_of
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.filters import FilterParams
from kukuri_sidecar.rpc.methods.values import invalid, read_topic_id
from kukuri_sidecar.rpc.registry import rpc

if TYPE_CHECKING:
    from kukuri_sidecar.node.topics.topic import Topic
    from kukuri_sidecar.rooms.history.timeline.position import Position


class FollowParams(FilterParams, kw_only=True):
    """Where a cursor begins. Without `past` and `after` it begins now."""

    past: Annotated[bool, Meta(description="true: the stored messages come first, oldest first.")] = False
    after: Annotated[
        Annotated[str, Meta(max_length=512)] | None,
        Meta(description="The `position` of the last entry that was handled, also in an earlier run."),
    ] = None
    name: Annotated[
        Annotated[str, Meta(max_length=256)] | None,
        Meta(description="A cursor replaces the topic's earlier one of the same name. null: it has none."),
    ] = None

    def position(self) -> Position | None:
        """Return ``after``, parsed. Raises InvalidParams."""
        from kukuri_sidecar.rooms.history.timeline.position import Position

        try:
            return None if self.after is None else Position.parse(self.after)
        except DecodeError as exc:
            raise invalid("after", exc.reason) from None


class TopicFollowParams(FollowParams, kw_only=True):
    """Params of `topic.follow`."""

    topic_id: TopicIdText


class TopicFollowResult(Result):
    """An open cursor."""

    cursor: Annotated[int, Meta(description="Its number in `topic.entry` and for `topic.unfollow`.")]
    position: Annotated[str, Meta(description="Where it begins, as a value for `after`.")]


class TopicUnfollowParams(Params):
    """Params of `topic.unfollow`."""

    cursor: Annotated[int, Meta(description="A result of `topic.follow`. An unknown one is ignored.")]


class TopicUnfollowResult(Result):
    """Result of `topic.unfollow`."""

    was_open: Annotated[bool, Meta(description="false: the cursor was unknown, or had already ended.")]
    tells_caught_up: Annotated[bool, Meta(description="Always true.")]


@rpc("topic.follow", errors=(UnknownTopic, ModeMismatch))
def topic_follow(call: Call, params: TopicFollowParams) -> TopicFollowResult:
    """Open a cursor, which sends a topic's stored and then its live messages as `topic.entry` events.

    Subscribe to that type by name first. Each message comes once, including your own. A host that saves
    the `position` of each entry and passes it as `after` at its next start handles each stored message once.
    With filters it sends the messages that match, and retractions whether or not their message did.
    A cursor ends with `topic.unfollow`, with leaving the topic for good, and with the process.
    """
    topic = call.server.node.topics.require(read_topic_id(params.topic_id, "topic_id"))
    return follow(call, topic, params)


@rpc("topic.unfollow")
def topic_unfollow(call: Call, params: TopicUnfollowParams) -> TopicUnfollowResult:
    """End a cursor. Events that were queued before still arrive."""
    return TopicUnfollowResult(
        call.server.node.history.following.unfollow(params.cursor), tells_caught_up=True
    )


def follow(call: Call, topic: Topic, params: FollowParams) -> TopicFollowResult:
    """Open a cursor. Raises ModeMismatch for a keeper, and LimitReached."""
    service = call.server.node.history
    history = history_of(topic)
    opened = service.following.follow(
        topic, history, params.name, params.position(), past=params.past, wanted=params.wanted()
    )
    return TopicFollowResult(*opened)
