"""The callbacks through which the swarm reports to the topics service."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from kukuri_sidecar.common_types import NeighborDownReason
from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.node.topics.publish_queue import Receipt
from kukuri_sidecar.proto.gossip.events import (
    Delivered,
)
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId


class SwarmOwner(Protocol):
    """Callbacks of the swarm; called on the event loop."""

    def neighbor_up(self, topic_id: TopicId, peer: EndpointId) -> None:
        """Handle a new neighbour."""

    def neighbor_down(self, topic_id: TopicId, peer: EndpointId, reason: NeighborDownReason) -> None:
        """Handle the loss of a neighbour."""

    def delivered(self, message: Delivered) -> None:
        """Handle a received message; called once per message."""

    def too_large(self, topic_id: TopicId, peer: EndpointId, size: int) -> None:
        """Handle a message of ``size`` bytes that was discarded because it exceeds the topic's limit."""

    def linked(self, peer: EndpointId) -> None:
        """Handle a new connection to the peer."""

    def restart_history(self, peer: EndpointId) -> None:
        """Restart the history exchange with a peer that has reconnected or has turned out to be a sidecar."""

    def unreachable(self, peer: EndpointId, error: SidecarError) -> None:
        """Handle a failed dial."""

    def max_message_bytes(self, topic_id: TopicId) -> int | None:
        """Return the frame limit of a joined topic, None for any other topic."""

    def receipts(self, topic_id: TopicId, message_id: MessageId) -> Sequence[Receipt]:
        """Return the receipts that track acknowledgements of a message that we published."""
