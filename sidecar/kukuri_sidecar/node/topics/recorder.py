"""The interface through which topics record their history; ``node.history`` implements it."""

from __future__ import annotations

from typing import Protocol

from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.wire.ids import EndpointId

# We do not store messages above this size, because resending them would fill most of a peer's send queue.
MAX_KEPT_ENVELOPE_BYTES = 256 * 1024


class Recorder(Protocol):
    """Stores one topic's past messages, which must be signed. Its methods are called on the event loop."""

    @property
    def limits(self) -> HistoryLimits:
        """The limits on the age, number and size of stored messages."""

    def record(self, content: bytes) -> bool:
        """Store a verified message that was just published or received; return False for a duplicate."""

    def neighbor_up(self, peer: EndpointId) -> None:
        """Start exchanging history with a new neighbour, or restart after it has reconnected."""

    def neighbor_down(self, peer: EndpointId) -> None:
        """Stop exchanging history with a peer that is no longer a neighbour."""
