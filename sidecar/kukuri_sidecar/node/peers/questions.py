"""What the pool asks of the services that are built on it. It calls them only once it runs."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Protocol

from anyio.lowlevel import checkpoint
from msgspec import Struct

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.node.peers.searches import Finder
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId, TopicId


class Memberships(Protocol):
    """What the topics know of a peer."""

    def known_in(self, peer: EndpointId) -> Sequence[TopicId]:
        """Return the topics that have heard of the peer."""

    def is_fellow(self, peer: EndpointId) -> bool:
        """Return whether the peer shares a topic with us."""

    def is_proven(self, peer: EndpointId) -> bool:
        """Return whether the peer is in one of our private topics."""

    def is_removed(self, peer: EndpointId) -> bool:
        """Return whether the peer has gone from one of our groups."""

    def is_only_in_groups(self, peer: EndpointId) -> bool:
        """Return whether we know the peer from groups alone."""

    def is_go_between(self, topic_id: TopicId, peer: EndpointId) -> bool:
        """Return whether the peer is a keeper of the topic, or another device of our user."""


class OwnSide(Struct, frozen=True):
    """Questions to discovery and reachability. The defaults stand for a node that has neither."""

    home_relay: Callable[[], str | None] = lambda: None
    home_chosen: Callable[[], Awaitable[None]] = checkpoint
    # They tell whether a peer's private address is in one of our subnets.
    addresses: Callable[[], Iterable[SocketAddr] | None] = lambda: None
    finder: Callable[[], Finder | None] = lambda: None
    explain: Callable[[SidecarError], SidecarError] = lambda error: error  # such as a timeout by UdpBlocked
