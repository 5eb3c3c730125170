"""The interface for direct (one-to-one) messages, which use an extra stream on a gossip connection."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol

from kukuri_sidecar.net.quic import ConnectionLost
from kukuri_sidecar.node.topics.gossip_link import GossipLink
from kukuri_sidecar.wire.gossip_messages import SkippedFrame
from kukuri_sidecar.wire.ids import TopicId

# The header of the stream for direct messages has this value in place of a topic id.
DIRECT_STREAM = TopicId(b"kukuri-sidecar/direct/1".ljust(32, b"\0"))


class DirectListener(Protocol):
    """Receives the frames of direct message streams. Called on the event loop."""

    def max_frame_bytes(self) -> int:
        """Return the maximum size of a direct message frame. Larger incoming frames are discarded."""

    def received(self, link: GossipLink, frames: Sequence[bytes | SkippedFrame]) -> None:
        """Called with a peer's direct message frames. A ``SkippedFrame`` stands for an oversize frame."""

    def link_changed(self, link: GossipLink, lost: ConnectionLost | None = None) -> None:
        """Called when a connection opens, starts closing or closes. ``lost`` is None until it closes."""
