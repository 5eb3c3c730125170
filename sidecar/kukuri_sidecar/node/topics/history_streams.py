"""Sends and receives past messages on a separate QUIC stream. Sending is paced to favour live messages."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol
from weakref import WeakKeyDictionary

import anyio

from kukuri_sidecar.node.topics.bandwidth import Bandwidth
from kukuri_sidecar.node.topics.gossip_link import GossipLink
from kukuri_sidecar.node.topics.links import Links
from kukuri_sidecar.node.topics.recorder import MAX_KEPT_ENVELOPE_BYTES
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.wire.capabilities import OURS, Capability, control_body
from kukuri_sidecar.wire.gossip_messages import frame
from kukuri_sidecar.wire.ids import EndpointId, TopicId

# The header of the history stream has this value in place of a topic id.
HISTORY_STREAM = TopicId(b"kukuri-sidecar/history/1".ljust(32, b"\0"))
HISTORY_FRAME_BYTES = MAX_KEPT_ENVELOPE_BYTES + 64
# We send each peer past messages at up to this rate, which is a tenth of a peer's default receive limit.
FRAMES_PER_S = 100.0
# We pause the transfer of message history while a connection has this many unacknowledged bytes.
BUSY_BYTES = 32 * 1024


class HistoryListener(Protocol):
    """The callbacks for exchanging past messages with peers. They are called on the event loop."""

    def offered(self, peer: EndpointId, topic_id: TopicId) -> None:
        """Handle a peer's announcement that it can supply the topic's past messages."""

    def received(self, peer: EndpointId, body: bytes) -> None:
        """Handle a frame of a peer's history stream."""


class HistoryStreams:
    """Exchanges message history with peers. ``listener`` is None until a topic enables history."""

    def __init__(self, links: Links, bandwidth: Bandwidth, may_offer: Callable[[EndpointId], bool]) -> None:
        self.listener: HistoryListener | None = None
        self._links = links
        self._bandwidth = bandwidth
        self._may_offer = may_offer
        self._rates: WeakKeyDictionary[GossipLink, TokenBucket] = WeakKeyDictionary()

    def take_turn(self, peer: EndpointId) -> bool:
        """Return whether we may send the peer more message history now; if so, take a rate limit token."""
        link, now = self._links.get(peer), anyio.current_time()
        if link is None or link.held.size or link.connection.backlog() >= BUSY_BYTES:
            return False
        rate = self._rates.setdefault(link, TokenBucket(FRAMES_PER_S, 2))
        return not self._bandwidth.up_wait_s(now) and rate.take(now)

    def offer(self, peer: EndpointId, topic_id: TopicId) -> None:
        """Tell the peer that we store the topic's past messages. Rust iroh nodes are not told."""
        if self._may_offer(peer):
            self._write(peer, topic_id, control_body(OURS | Capability.HISTORY))

    def send(self, peer: EndpointId, body: bytes) -> None:
        """Send a frame to a peer that has offered or requested history."""
        self._write(peer, HISTORY_STREAM, body)

    def receive(self, peer: EndpointId, bodies: list[bytes]) -> None:
        """Pass the frames of a peer's history stream to the listener."""
        if self.listener:
            for body in bodies:
                self.listener.received(peer, body)

    def _write(self, peer: EndpointId, stream: TopicId, body: bytes) -> None:
        if link := self._links.get(peer):
            data = frame(body, HISTORY_FRAME_BYTES)
            link.queue(stream, data, is_payload=False, passed_on=None, is_last=False, receipts=())
            link.flush(anyio.current_time())
