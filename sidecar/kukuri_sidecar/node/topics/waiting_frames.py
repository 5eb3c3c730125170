"""Frames for peers that are being dialled; they are sent in order as soon as a connection is up."""

from __future__ import annotations

from collections.abc import Sequence

from kukuri_sidecar.node.peers.link import Frame
from kukuri_sidecar.wire.ids import EndpointId

# Limit on frames queued for one peer while it is being dialled; iroh-gossip also queues 64 per connection.
MAX_WAITING_FRAMES = 64
MAX_WAITING_BYTES = 512 * 1024  # Limit on bytes queued for one peer while it is being dialled.


class WaitingFrames:
    """A bounded queue of outgoing frames for each peer that is not connected yet, or owes us a proof."""

    def __init__(self) -> None:
        self._frames: dict[EndpointId, list[Frame]] = {}

    def __contains__(self, peer: object) -> bool:
        return peer in self._frames

    def add(self, peer: EndpointId, frame: Frame) -> bool:
        """Add a frame; return False when the peer's queue is full."""
        frames = self._frames.setdefault(peer, [])
        has_room = len(frames) < MAX_WAITING_FRAMES and _size(frames) < MAX_WAITING_BYTES
        if has_room:
            frames.append(frame)
        return has_room

    def take(self, peer: EndpointId) -> Sequence[Frame]:
        """Remove and return the peer's frames, the oldest first."""
        return self._frames.pop(peer, ())

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return a dict that maps the name of each limit to (highest usage of any peer, limit)."""
        waiting = self._frames.values()
        return {
            "waiting_frames": (max(map(len, waiting), default=0), MAX_WAITING_FRAMES),
            "waiting_bytes": (max(map(_size, waiting), default=0), MAX_WAITING_BYTES),
        }


def _size(frames: Sequence[Frame]) -> int:
    return sum(len(frame.data) for frame in frames)
