"""The `topic.invite` method, and the params of `topic.join` that hold a secret."""

from __future__ import annotations

import asyncio
from typing import TYPE_CHECKING, Annotated, Literal

from msgspec import Meta

from kukuri_sidecar.common_types import Params, Result, TopicIdText
from kukuri_sidecar.errors import DecodeError, ModeMismatch, UnknownTopic
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.values import invalid, read_topic_id
from kukuri_sidecar.rpc.registry import rpc

if TYPE_CHECKING:
    from kukuri_sidecar.node.config.fields import Config
    from kukuri_sidecar.node.topics.settings import JoinRequest
    from kukuri_sidecar.wire.ids import TopicId
    from kukuri_sidecar.wire.private_topic import TopicKeys

_stretching = asyncio.Lock()  # One password at a time, because each takes 32 MiB.


class TopicInviteParams(Params):
    """Params of `topic.invite`."""

    topic_id: TopicIdText
    role: Annotated[
        Literal["member", "keeper"],
        Meta(
            description="`member`: may read, write and invite. `keeper`: may check, store and forward a "
            "private topic's messages, but neither read nor write them. A public topic has only members."
        ),
    ] = "member"


class TopicInviteResult(Result):
    """Result of `topic.invite`."""

    invitation: Annotated[
        str, Meta(description="The string for `topic.join`. That of a private topic is a secret.")
    ]


@rpc("topic.invite", errors=(UnknownTopic, ModeMismatch))
def topic_invite(call: Call, params: TopicInviteParams) -> TopicInviteResult:
    """Return an invitation to a joined or paused topic: its settings, its key if any, and members to dial.

    An invitation does not expire and cannot be withdrawn. It names this node and up to three other members
    with their present addresses; if none of them answers, the topic's rendezvous finds others. A keeper can
    invite only keepers, otherwise the error is `mode_mismatch`.
    """
    from kukuri_sidecar.node.topics.inviting import invite
    from kukuri_sidecar.wire.addr import EndpointAddr
    from kukuri_sidecar.wire.ticket import encode_ticket

    node = call.server.node
    topic = node.topics.require(read_topic_id(params.topic_id, "topic_id"))
    ticket = node.local.ticket("iroh", "all")[0] or encode_ticket(EndpointAddr(node.endpoint_id, (), ()))
    return TopicInviteResult(invite(topic, ticket, node.peers, for_keeper=params.role == "keeper"))


def read_invitation(text: str, config: Config, path: str) -> JoinRequest:
    """Return how an invitation joins its topic. Raises InvalidParams."""
    from kukuri_sidecar.node.topics.invitation import decode_invitation
    from kukuri_sidecar.node.topics.inviting import accept

    try:
        return accept(decode_invitation(text), config)
    except DecodeError as exc:
        raise invalid(
            path, exc.reason if path == "invitation" else f"this is an invitation, but {exc.reason}"
        ) from None


def read_key(text: str) -> TopicKeys:
    """Return the keys of a private topic. Raises InvalidParams."""
    from kukuri_sidecar.wire.pasted import clean_id
    from kukuri_sidecar.wire.private_topic import KEY_BYTES, TopicKeys

    try:
        key = bytes.fromhex(clean_id(text))
    except ValueError:
        key = b""
    if len(key) != KEY_BYTES:
        raise invalid("key_hex", f"{2 * KEY_BYTES} hex digits expected")
    return TopicKeys(key)


async def read_password(password: str, named: TopicId) -> TopicKeys:
    """Return the keys of the private topic whose name has the id ``named``."""
    import anyio

    from kukuri_sidecar.wire.private_topic import TopicKeys, key_of_password

    async with _stretching:
        return TopicKeys(await anyio.to_thread.run_sync(key_of_password, password, named))
