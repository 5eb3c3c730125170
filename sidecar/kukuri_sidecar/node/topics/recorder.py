"""What the topic service knows of a topic's history, which ``node.history`` implements."""

from __future__ import annotations

from typing import Protocol

from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.wire.ids import EndpointId

# Larger messages are delivered live only, because one of them would fill most of a link's send buffer.
MAX_KEPT_ENVELOPE_BYTES = 256 * 1024


class Recorder(Protocol):
    """Keeps the messages of one signed topic. Called on the event loop."""

    @property
    def limits(self) -> HistoryLimits:
        """The application's limits, which are saved with the topic."""

    def record(self, content: bytes) -> bool:
        """Keep a verified live message; return False if it was seen before."""

    def neighbor_up(self, peer: EndpointId) -> None:
        """Handle a new neighbour, or a new connection to a neighbour."""

    def neighbor_down(self, peer: EndpointId) -> None:
        """Handle the loss of a neighbour."""
