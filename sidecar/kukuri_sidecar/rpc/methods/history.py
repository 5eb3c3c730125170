"""The `topic.history` method, and the `history` param of `topic.join`."""

from __future__ import annotations

from typing import Annotated

from msgspec import Meta
from msgspec.structs import asdict

from kukuri_sidecar.common_types import EndpointIdHex, MessageIdHex, Params, Result, TopicIdText
from kukuri_sidecar.errors import ModeMismatch, UnknownTopic
from kukuri_sidecar.proto.history.limits import LONGEST_HOURS, MAX_BYTES, MAX_MESSAGES
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.values import invalid, read_topic_id
from kukuri_sidecar.rpc.registry import rpc

PAGE_MESSAGES = 64
# Size limit of one page of `topic.history` results. After base64, a page still fits into a JSON-RPC frame.
PAGE_BYTES = 512 * 1024
CURSOR_BYTES = 46


class HistoryParams(Params):
    """How much of a topic's history this node keeps and fetches.

    A full history deletes the oldest message of the author that takes most. A limit that is left out is the
    highest of its default, the invitation's and the one with which the stored messages were kept.
    """

    hours: Annotated[
        Annotated[int, Meta(ge=1, le=LONGEST_HOURS)] | None,
        Meta(description="Maximum age of a message, by its author's time. Default: 24."),
    ] = None
    max_messages: Annotated[
        Annotated[int, Meta(ge=1, le=MAX_MESSAGES)] | None,
        Meta(description="Maximum number of messages. Default: 1,000."),
    ] = None
    max_bytes: Annotated[
        Annotated[int, Meta(ge=1, le=MAX_BYTES)] | None,
        Meta(
            description="Maximum size of all messages: their payloads and 115 bytes each, or 219 if private. "
            "Default: 4 MiB."
        ),
    ] = None

    def named(self) -> dict[str, int]:
        """Return the limits that are not left out."""
        return {name: value for name, value in asdict(self).items() if value is not None}


class TopicHistoryParams(Params):
    """Params of `topic.history`."""

    topic_id: TopicIdText
    before: Annotated[
        str | None, Meta(description="`before` of the previous page; null: start with the newest message.")
    ] = None
    limit: Annotated[
        int, Meta(ge=1, le=PAGE_MESSAGES, description="Maximum number of messages in the page.")
    ] = PAGE_MESSAGES


class HistoryMessage(Result):
    """A message from the topic's history. Its signature has been verified."""

    message_id: Annotated[MessageIdHex, Meta(description="Id of the message, the same for all members.")]
    payload_b64: Annotated[bytes, Meta(description="The message, in standard base64 with padding.")]
    author: Annotated[EndpointIdHex, Meta(description="Endpoint id of the author.")]
    author_session: Annotated[int, Meta(description="The author's session, see `topic.message`.")]
    author_seq: Annotated[int, Meta(description="Number of the message in that session, counted from 1.")]
    author_time_ms: Annotated[
        int,
        Meta(description="Unix time in milliseconds at which the author signed it, by the author's clock."),
    ]


class TopicHistoryResult(Result):
    """One page of messages, newest first."""

    messages: Annotated[list[HistoryMessage], Meta(description="The messages of this page.")]
    before: Annotated[
        str | None, Meta(description="Opaque cursor for the next, older page; null: this is the last page.")
    ]


@rpc("topic.history", errors=(UnknownTopic, ModeMismatch))
def topic_history(call: Call, params: TopicHistoryParams) -> TopicHistoryResult:
    """Read the stored messages of a joined or paused topic, including those that this node sent.

    The call fails with `mode_mismatch` unless the topic was joined with `history`. It reads only this node's
    store. If other members supply missed messages later, those arrive as `topic.message` events with `late`
    set.

    Each call returns one page of messages and a cursor, `before`, for the next call. Keep reading until the
    cursor is null. A page with fewer than `limit` messages need not be the last, because pages also have a
    size limit.
    """
    from kukuri_sidecar.wire.envelope import parse_envelope
    from kukuri_sidecar.wire.hashes import message_id

    topic_id = read_topic_id(params.topic_id, "topic_id")
    archive, access = (
        call.server.node.history.archive(topic_id),
        call.server.node.topics.require(topic_id).access,
    )
    if access.name == "keeper":
        raise ModeMismatch("a keeper cannot read: join with a member's invitation")
    messages: list[HistoryMessage] = []
    size, last = 0, b""
    for position, content in archive.newest_first(None if params.before is None else _cursor(params.before)):
        size += len(content)
        if len(messages) == params.limit or size > PAGE_BYTES:
            return TopicHistoryResult(messages, last.hex())
        last = position
        one = parse_envelope(content)
        if one and (payload := access.open(one)) is not None:
            name = message_id(content).hex()
            messages.append(HistoryMessage(name, payload, one.author.hex(), one.session, one.seq, one.ts_ms))
    return TopicHistoryResult(messages, None)


def _cursor(text: str) -> bytes:
    try:
        position = bytes.fromhex(text)
    except ValueError:
        position = b""
    if len(position) != CURSOR_BYTES:
        raise invalid("before", "not a cursor of ours")
    return position
