"""Interfaces for finding members of our gossip topics through mDNS."""

from __future__ import annotations

from typing import Protocol

from kukuri_sidecar.node.discovery.provider import Discovered
from kukuri_sidecar.wire.ids import EndpointId


class Announcer(Protocol):
    """Announces our mDNS record on the local network."""

    def topics_changed(self) -> None:
        """Announce our mDNS record again, because our set of topics has changed."""

    def introduce(self) -> None:
        """Announce our mDNS record soon, so that an endpoint that has just appeared learns about us."""

    def network_changed(self) -> None:
        """Announce our mDNS record again after a network change."""


class LocalTopics(Protocol):
    """Finds the endpoints on the local network that share a topic with us."""

    announcer: Announcer | None

    def tags(self) -> tuple[bytes, ...]:
        """Return the short hashes that advertise our gossip topics in our mDNS record."""

    def found(self, discovered: Discovered, tags: tuple[bytes, ...] | None) -> None:
        """Process an endpoint's new or changed mDNS record.

        ``tags`` identifies the endpoint's topics. Plain iroh nodes announce no topics, so their ``tags`` is
        None.
        """

    def gone(self, endpoint_id: EndpointId) -> None:
        """Forget an endpoint that has left the local network."""
