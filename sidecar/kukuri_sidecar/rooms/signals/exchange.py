"""Finds the topic of each received signal, and keeps the rate limits that all topics share."""

from __future__ import annotations

from math import inf

import anyio

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.figures import SignalFigures
from kukuri_sidecar.net.quic import Connection
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.peers.protocols import StreamHandler
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.buckets import BucketPerKey
from kukuri_sidecar.proto.score import Fault
from kukuri_sidecar.proto.signals import UploadShare
from kukuri_sidecar.rooms.signals.limits import MAX_SENDERS
from kukuri_sidecar.rooms.signals.part import TopicSignals
from kukuri_sidecar.rooms.signals.sender import Sender, tag_between
from kukuri_sidecar.wire import signals as wire
from kukuri_sidecar.wire.ids import EndpointId, TopicId

LINGER_EVERY_S = 10.0  # This is well within the time for which a connection without a lease stays open.


class Exchange(StreamHandler):
    """Takes the datagrams and the stream of signals."""

    def __init__(self, config: Config, peers: PeerPool, figures: SignalFigures) -> None:
        self.open: dict[TopicId, TopicSignals] = {}
        self._peers, self._figures = peers, figures
        self._upload = UploadShare()
        self._tags: BoundedMap[EndpointId, dict[bytes, TopicSignals]] = BoundedMap(MAX_SENDERS)
        self._lingers_at: BoundedMap[EndpointId, float] = BoundedMap(MAX_SENDERS)
        self.configure(config)
        peers.links.serve(wire.STREAM, self)
        peers.serve_notes(wire.MAGIC, self._datagram)

    def configure(self, config: Config) -> None:
        """Set each peer's rates. Flow control cannot slow datagrams down, so their excess is dropped."""
        per_s, bytes_per_s = config.limits.messages_per_s_per_peer, config.limits.bytes_per_s_per_peer
        self._counts = BucketPerKey(per_s, per_s, MAX_SENDERS)
        self._sizes = BucketPerKey(bytes_per_s, bytes_per_s, MAX_SENDERS)

    def part_of(self, topic: Topic) -> TopicSignals:
        """Return the part of an open topic, which gets one if it has none."""
        if topic.topic_id not in self.open:
            sender = Sender(topic, self._peers, self._upload, self._figures)
            topic.add(TopicSignals(topic, sender, self._changed))
        return self.open[topic.topic_id]

    def max_frame_bytes(self, header: TopicId) -> int:
        """Return the size above which a repeated value is skipped."""
        return wire.MAX_REPEAT_BYTES + 1

    def frames(self, link: Link, header: TopicId, bodies: list[bytes]) -> None:
        """Take repeated values. The link has applied the rate limits."""
        for body in bodies:
            age_ms, data = wire.split_repeat(body)
            self._take(link.peer, data, age_ms)

    def linked(self, link: Link) -> None:
        """Give a listener our last values."""
        for part in self.open.values():
            part.sender.linked(link.peer)

    def _datagram(self, connection: Connection, data: bytes) -> None:
        peer, now = connection.peer, anyio.current_time()
        if self._peers.connection(peer) is None:  # The pool has not admitted this caller.
            return
        if self._counts.of(peer).take(now) and self._sizes.of(peer).take(now, len(data)):
            self._take(peer, data, 0)
        else:
            self._figures.dropped += 1

    def _take(self, peer: EndpointId, data: bytes, age_ms: int) -> None:
        part = self._tags_of(peer).get(wire.tag_of(data))
        if part is None or not part.takes_from(peer):
            return  # Any reaction would tell an outsider which topics we are in.
        try:
            value = wire.decode_value(data)
        except DecodeError:
            self._peers.reputation.report(peer, Fault.MALFORMED)
            return
        self._figures.received += part.receive(peer, value, age_ms)
        if (now := anyio.current_time()) >= self._lingers_at.get(peer, -inf):
            self._lingers_at.renew(peer, now + LINGER_EVERY_S)
            self._peers.leases.release(peer, self)  # If we have dialled, it is we who would close.

    def _tags_of(self, peer: EndpointId) -> dict[bytes, TopicSignals]:
        if (tags := self._tags.get(peer)) is None:
            own, listening = self._peers.own_id, (one for one in self.open.values() if one.listens)
            tags = self._tags.add(peer, {tag_between(one.topic, peer, own): one for one in listening})
        return tags

    def _changed(self, part: TopicSignals) -> None:
        if part.topic.is_open:
            self.open[part.topic.topic_id] = part
        else:
            del self.open[part.topic.topic_id]
        self._tags.clear()
