"""The interfaces between discovery on the local network and the rendezvous that builds on it."""

from __future__ import annotations

from typing import Protocol

from kukuri_sidecar.node.discovery.provider import Discovered
from kukuri_sidecar.wire.ids import EndpointId


class Announcer(Protocol):
    """Announces our record on the local network."""

    def topics_changed(self) -> None:
        """Announce the record again, because ``LocalTopics.tags`` has changed."""

    def introduce(self) -> None:
        """Announce the record soon, for an endpoint that has just appeared."""

    def network_changed(self) -> None:
        """Announce the record again after a network change."""


class LocalTopics(Protocol):
    """Matches our topics with the endpoints on the local network."""

    announcer: Announcer | None

    def tags(self) -> tuple[bytes, ...]:
        """Return the topic tags for our record."""

    def found(self, discovered: Discovered, tags: tuple[bytes, ...] | None) -> None:
        """Handle a new or changed endpoint; ``tags`` is None for a plain iroh node."""

    def gone(self, endpoint_id: EndpointId) -> None:
        """Forget an endpoint that has left."""
