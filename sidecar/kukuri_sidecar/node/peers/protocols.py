"""How a protocol plugs into the pool.

A protocol with connections of its own calls ``PeerPool.serve`` and ``PeerPool.open`` with its ALPN. One that
shares the gossip connection calls ``PeerPool.links.serve`` with its stream header. Either holds a lease while
it needs a peer.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.net.quic import Connection, ConnectionLost, ConnectionUser
from kukuri_sidecar.node.peers.held_payloads import HeldPayload
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.wire.gossip_messages import MIN_MAX_MESSAGE_BYTES, SkippedFrame
from kukuri_sidecar.wire.ids import EndpointId, TopicId

AlpnHandler = Callable[[Connection], ConnectionUser]
"""Returns the receiver of an admitted connection's events."""

NoteHandler = Callable[[Connection, bytes], None]
"""Takes the content of a QUIC DATAGRAM frame."""


class StreamHandler:
    """Base class of the protocols on the gossip connection. Overriding each hook is optional."""

    def max_frame_bytes(self, header: TopicId) -> int:
        """Return the size above which a frame of the stream is skipped."""
        return MIN_MAX_MESSAGE_BYTES

    def frames(self, link: Link, header: TopicId, bodies: list[bytes]) -> None:
        """Handle frames of one stream, in the order of their arrival."""

    def skipped(self, link: Link, header: TopicId, frames: Sequence[SkippedFrame]) -> None:
        """Handle frames that were too large to read."""

    def linked(self, link: Link) -> None:
        """Handle a new connection. The peer may have restarted."""

    def unlinked(self, link: Link, reason: ConnectionLost, *, was_written: bool) -> None:
        """Handle a closed connection. If it ``was_written``, our last frames may be lost."""

    def unreachable(self, peer: EndpointId, error: SidecarError) -> None:
        """Handle a failed dial."""

    def mute(self, link: Link) -> None:
        """Handle a peer that has ended all its streams and opened no new one."""

    def withheld(self, link: Link, payloads: Sequence[HeldPayload]) -> None:
        """Handle payloads of other peers that we could not forward for lack of bandwidth."""
