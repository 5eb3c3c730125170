"""Sends past messages on a separate QUIC stream. Sending is paced to favour live messages."""

from __future__ import annotations

from weakref import WeakKeyDictionary

import anyio

from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.node.topics.recorder import MAX_KEPT_ENVELOPE_BYTES
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.wire.capabilities import OURS, Capability, control_body
from kukuri_sidecar.wire.ids import EndpointId, TopicId

# The header of the history stream has this value in place of a topic id.
HISTORY_STREAM = TopicId(b"kukuri-sidecar/history/1".ljust(32, b"\0"))
HISTORY_FRAME_BYTES = MAX_KEPT_ENVELOPE_BYTES + 64
# We send each peer past messages at up to this rate, which is a tenth of a peer's default receive limit.
FRAMES_PER_S = 100.0
# We pause the transfer of message history while a connection has this many unacknowledged bytes.
BUSY_BYTES = 32 * 1024


class HistorySender:
    """Writes offers, requests and pages of history to peers."""

    def __init__(self, context: NodeContext, peers: PeerPool) -> None:
        self._context = context
        self._peers = peers
        self._links = peers.links
        self._rates: WeakKeyDictionary[Link, TokenBucket] = WeakKeyDictionary()

    def take_turn(self, peer: EndpointId) -> bool:
        """Return whether we may send the peer more message history now; if so, take a rate limit token."""
        link, now = self._links.get(peer), anyio.current_time()
        if link is None or link.held.size or link.connection.backlog() >= BUSY_BYTES:
            return False
        rate = self._rates.setdefault(link, TokenBucket(FRAMES_PER_S, 2))
        return not self._links.bandwidth.up_wait_s(now) and rate.take(now)

    def offer(self, peer: EndpointId, topic_id: TopicId) -> None:
        """Tell the peer that we store the topic's past messages. Rust iroh nodes are not told."""
        if self._context.config.gossip.announce_capabilities and self._peers.is_sidecar(peer):
            self._write(peer, topic_id, control_body(OURS | Capability.HISTORY))

    def send(self, peer: EndpointId, body: bytes) -> None:
        """Send a frame to a peer that has offered or requested history."""
        self._write(peer, HISTORY_STREAM, body)

    def _write(self, peer: EndpointId, stream: TopicId, body: bytes) -> None:
        if link := self._links.get(peer):
            link.write(stream, body)
