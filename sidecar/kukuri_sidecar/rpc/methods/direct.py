"""The RPC method that sends a message to a single peer."""

from __future__ import annotations

import asyncio
from typing import Annotated

from msgspec import Meta

from kukuri_sidecar.common_types import MAX_TIMEOUT_MS, EndpointIdText, Params, Result
from kukuri_sidecar.errors import Cancelled, MessageTooLarge, NotDelivered, UnsupportedByPeer
from kukuri_sidecar.rpc.call import Call
from kukuri_sidecar.rpc.methods.peers import peer_connect
from kukuri_sidecar.rpc.methods.values import MS_PER_S, invalid, read_endpoint_id, read_peer
from kukuri_sidecar.rpc.registry import rpc

DirectId = Annotated[str, Meta(min_length=1, max_length=36)]


class PeerSendParams(Params):
    """Params of `peer.send`."""

    endpoint_id: EndpointIdText
    payload_b64: Annotated[
        bytes,
        Meta(
            description="The message, in standard base64 with padding. `gossip.max_message_bytes` of both "
            "nodes limits its size."
        ),
    ]
    message_id: Annotated[
        DirectId | None,
        Meta(
            description="A unique id in printable ASCII without spaces, such as a UUID. Pass the same id "
            "when you retry. null: a random id."
        ),
    ] = None
    after: Annotated[
        DirectId | None,
        Meta(
            description="`message_id` of an earlier call that is still pending. This message is delivered "
            "only if that one was, so a failure cannot leave a gap."
        ),
    ] = None
    timeout_ms: Annotated[
        int, Meta(ge=1, le=MAX_TIMEOUT_MS, description="Time limit in milliseconds, including the dial.")
    ] = 20_000


class PeerSendResult(Result):
    """Result of `peer.send`."""

    message_id: Annotated[str, Meta(description="Id of the message, as in the peer's `peer.message`.")]
    duplicate: Annotated[
        bool, Meta(description="true: an earlier attempt had arrived, so the peer emitted no second event.")
    ]


@rpc("peer.send", errors=(*peer_connect.errors, MessageTooLarge, UnsupportedByPeer, NotDelivered), waits=True)
async def peer_send(call: Call, params: PeerSendParams) -> PeerSendResult:
    """Send a message to one peer, dialling it if necessary. No shared topic is needed.

    The peer must also run kukuri-sidecar. The call succeeds once the peer has written the event
    `peer.message` to its application. If two calls succeed, their messages arrive in the order of the calls.

    If the call fails with the error `outcome_unknown`, the message may have arrived. Retry with the
    `message_id` from the error's details. Any other error means that this call delivered nothing.
    """
    for path, text in (("message_id", params.message_id), ("after", params.after)):
        if text and not "!" <= min(text) <= max(text) <= "~":
            raise invalid(path, "use printable ASCII without spaces")
    peer, timeout_s = read_endpoint_id(params.endpoint_id), params.timeout_ms / MS_PER_S
    node = call.server.node
    if node.peers.connection(peer) is None or params.endpoint_id != peer.hex():  # It may be a whole ticket.
        node.peers.learn(hint := read_peer(params.endpoint_id), "ticket")
        node.peers.note_named(hint)
    message = node.direct.messenger.send(peer, params.payload_b64, timeout_s, params.message_id, params.after)
    try:
        await message.done.wait()
    except asyncio.CancelledError:
        # If the message was already sent, ``fail`` records OutcomeUnknown instead of Cancelled.
        message.fail(Cancelled("request was cancelled"))
    if message.error:
        raise message.error
    return PeerSendResult(message_id=message.message_id, duplicate=message.is_duplicate)
