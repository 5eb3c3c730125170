"""The service for direct messages."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING

from kukuri_sidecar.common_types import Role
from kukuri_sidecar.events import PeerMessageEvent
from kukuri_sidecar.node.direct.carrier import Carrier
from kukuri_sidecar.node.direct.header import DIRECT_STREAM
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import Fill, NodeContext
from kukuri_sidecar.node.topics.topic import MAX_PAYLOAD_BYTES
from kukuri_sidecar.proto.direct.limits import MAX_IDLE_INBOXES, MAX_QUEUED, MAX_QUEUED_BYTES
from kukuri_sidecar.wire.gossip_messages import max_content_bytes
from kukuri_sidecar.wire.ids import EndpointId, TopicId

if TYPE_CHECKING:
    from kukuri_sidecar.wire.direct import DirectMessage, DirectStatus


class DirectMessages(Carrier):
    """Sends and receives direct messages. ``roles_of`` says what a sender has proved to be."""

    def __init__(
        self, context: NodeContext, peers: PeerPool, roles_of: Callable[[EndpointId], dict[str, Role]]
    ) -> None:
        super().__init__(context, peers, DIRECT_STREAM)
        self._roles_of = roles_of

    @property
    def max_payload_bytes(self) -> int:
        """The payload limit, which is derived from the gossip message size limit."""
        return min(max_content_bytes(self.context.config.gossip.max_message_bytes), MAX_PAYLOAD_BYTES)

    def deliver(
        self, peer: EndpointId, message: DirectMessage, done: Callable[[bool], None]
    ) -> DirectStatus | None:
        """Hand a message to the application, if that listens."""
        event = PeerMessageEvent(peer.hex(), message.message_id, message.payload, self._roles_of(peer))
        if self.context.host.hand_over(event, done):
            return None
        from kukuri_sidecar.wire.direct import DirectStatus

        return DirectStatus.NOT_LISTENING

    def fill(self) -> Fill:
        """Report how full the inboxes for direct messages are, as {limit name: (used, maximum)}."""
        inboxes = self._messenger.receiver.inboxes if self._messenger else None
        return {
            "direct_messages": (inboxes.queued if inboxes else 0, MAX_QUEUED),
            "direct_bytes": (inboxes.queued_bytes if inboxes else 0, MAX_QUEUED_BYTES),
            "direct_past_senders": (len(inboxes.idle) if inboxes else 0, MAX_IDLE_INBOXES),
        }

    def observable(self) -> Sequence[str]:
        """Return text that tells the user what direct messages reveal, or [] if the feature is unused."""
        line = (
            "a direct message is read only by its receiver, who sees the sender's endpoint id; "
            "the sender learns whether the receiving application listens"
        )
        return [line] if self._messenger else []

    def max_frame_bytes(self, header: TopicId) -> int:
        """Return the size above which a received frame is discarded."""
        return self.messenger.max_frame_bytes
