"""The method that sends a message to one person of a group."""

from __future__ import annotations

from collections.abc import Awaitable
from typing import Annotated

from msgspec import Meta
from msgspec.structs import asdict

from kukuri_sidecar.errors import (
    OUTSIDE_GROUP,
    MessageTooLarge,
    ModeMismatch,
    NotPermitted,
    RateLimited,
    StorageError,
    UnknownMember,
    UnknownTopic,
)
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.groups import GroupParams, IdText
from kukuri_sidecar.rpc.methods.topics import TopicPublishResult, answer_publish
from kukuri_sidecar.rpc.methods.values import read_topic_id
from kukuri_sidecar.rpc.registry import rpc


class GroupSendPrivateParams(GroupParams):
    """Params of `group.send_private`."""

    person: Annotated[IdText, Meta(description="The receiver: a `person` of `group.members`, or our own.")]
    payload_b64: Annotated[bytes, Meta(description="The message, in standard base64 with padding.")]
    shared_files: Annotated[
        bool,
        Meta(
            description="true: the message may name files that were added without `for_person`, and that all "
            "members can therefore fetch. Otherwise such a ticket fails with `invalid_params`."
        ),
    ] = False


class GroupSendPrivateResult(TopicPublishResult, kw_only=True):
    """Result of `group.send_private`: that of `topic.publish`, with warnings."""

    warnings: Annotated[
        list[str],
        Meta(description="In English: with `shared_files`, that the message names such a file."),
    ]


@rpc(
    "group.send_private",
    errors=(
        UnknownTopic,
        ModeMismatch,
        UnknownMember,
        MessageTooLarge,
        RateLimited,
        StorageError,
        NotPermitted,
        *OUTSIDE_GROUP,
    ),
)
def group_send_private(
    call: Call, params: GroupSendPrivateParams
) -> GroupSendPrivateResult | Awaitable[GroupSendPrivateResult]:
    """Send a message that only one person and our own devices can read. Nobody needs to be online.

    All members and keepers store and carry it, and `topic.retract` takes it back. It is sealed for the
    devices of the two people that are active now; if the receiver has none, the call fails with
    `unknown_member`. It causes no `topic.message`: read it with `with_person` of `topic.history` or
    `topic.follow`.

    The call acts like `topic.publish` with `if_isolated: queue` and `if_busy: wait`.
    """
    from kukuri_sidecar.rooms.groups.private import send_private

    node, topic_id = call.server.node, read_topic_id(params.topic_id, "topic_id")
    person = bytes(read_topic_id(params.person, "person"))
    outcome, warnings = send_private(
        node.groups,
        topic_id,
        person,
        params.payload_b64,
        path="payload_b64",
        shared_files=params.shared_files,
    )
    answer = answer_publish(outcome)
    if isinstance(answer, TopicPublishResult):
        return GroupSendPrivateResult(**asdict(answer), warnings=warnings)

    async def later() -> GroupSendPrivateResult:
        return GroupSendPrivateResult(**asdict(await answer), warnings=warnings)

    return later()
