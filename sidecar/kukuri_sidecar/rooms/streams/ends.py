"""What the host has asked for: listeners and forwards."""

from __future__ import annotations

from msgspec import Struct

from kukuri_sidecar.wire.ids import EndpointId, TopicId


class End(Struct, eq=False, kw_only=True):
    """``place`` is a port on loopback, or the path of a Unix socket."""

    number: int = 0
    alpn: str
    place: int | str
    topic_id: TopicId | None
    preamble: bytes


class Listener(End, eq=False):
    """Passes incoming streams to a service. It is public without ``topic_id`` and ``peers``."""

    peers: frozenset[EndpointId] | None
    names_peer: bool  # The service first gets a line with the peer's id.
    host: str | None = None  # None stands for either address of loopback.

    @property
    def is_public(self) -> bool:
        """Whether anybody gets in."""
        return self.topic_id is None and self.peers is None


class Forward(End, eq=False):
    """Turns local connections into streams to a peer."""

    peer: EndpointId
    dials_each_time: bool
