"""The callbacks through which the gossip layer reports neighbour changes, messages and failed dials."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from kukuri_sidecar.common_types import NeighborDownReason
from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.node.topics.receipts import Receipt
from kukuri_sidecar.node.topics.streams import Told
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId


class SwarmOwner(Protocol):
    """Receives the gossip layer's events. All methods are called on the event loop."""

    def neighbor_up(self, topic_id: TopicId, peer: EndpointId) -> None:
        """Called when the peer becomes our gossip neighbour in the topic."""

    def neighbor_down(self, topic_id: TopicId, peer: EndpointId, reason: NeighborDownReason) -> None:
        """Called when the peer stops being our gossip neighbour in the topic."""

    def told(self, peer: EndpointId, topic_id: TopicId, message: Told) -> None:
        """Handle a sidecar's frame that is not gossip. Raises DecodeError if it holds a forgery."""

    def signed_messages(self) -> int:
        """Return how many valid signed messages we have received so far."""

    def too_large(self, topic_id: TopicId, peer: EndpointId, size: int, message_id: MessageId | None) -> None:
        """Handle a message of ``size`` bytes that was discarded because it exceeds the topic's limit."""

    def linked(self, peer: EndpointId) -> None:
        """Called when a new connection to the peer is established."""

    def unreachable(self, peer: EndpointId, error: SidecarError) -> None:
        """Called when a dial to the peer has failed."""

    def receipts(self, topic_id: TopicId, message_id: MessageId) -> Sequence[Receipt]:
        """Return the receipts that track acknowledgements of a message that we published."""
