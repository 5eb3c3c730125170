"""Finds the topics that we share with a connected peer, without telling it a topic id."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

import anyio

from kukuri_sidecar.net.quic import ConnectionLost
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.peers.protocols import StreamHandler
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.topic_tags import FRAME_BYTES, TAGS_STREAM, Topic, encode_tags, lists

GATHER_S = 0.02  # Topics that are joined within this time are listed together.


class CommonTopics(StreamHandler):
    """Sends our ``topics`` to connected sidecars as tags, and calls ``heard`` when a peer's list arrives."""

    def __init__(
        self,
        context: NodeContext,
        peers: PeerPool,
        topics: Callable[[EndpointId], Sequence[Topic]],
        heard: Callable[[EndpointId], None],
    ) -> None:
        self._context = context
        self._peers = peers
        self._topics = topics
        self._heard = heard
        self._lists: dict[EndpointId, bytes] = {}
        self._due: dict[EndpointId, None] = {}
        peers.links.serve(TAGS_STREAM, self)

    def has_shown(self, peer: EndpointId, topic: Topic) -> bool:
        """Return whether the connected peer has shown that it knows the topic."""
        topic_id, secret = topic
        return lists(self._lists.get(peer, b""), topic, peer, self._peers.own_id) or (
            secret is None and any(link.reads(topic_id) for link in self._peers.links.of(peer))
        )

    def changed(self, peers: Iterable[EndpointId]) -> None:
        """Send these connected peers their lists soon."""

        def send(_: float) -> None:
            due, self._due = self._due, {}
            for peer in due:
                self._send(peer)

        if not self._due:
            self._context.timer_queue.set(self, anyio.current_time() + GATHER_S, send)
        self._due |= dict.fromkeys(peers)

    def max_frame_bytes(self, header: TopicId) -> int:
        """Return the size of the longest list."""
        return FRAME_BYTES

    def frames(self, link: Link, header: TopicId, bodies: list[bytes]) -> None:
        """Keep the peer's newest list."""
        if self._context.config.gossip.announce_capabilities and not link.connection.is_closed:
            self._lists[link.peer] = bodies[-1]
            self._heard(link.peer)

    def linked(self, link: Link) -> None:
        """Send the peer our list."""
        self._send(link.peer)

    def unlinked(self, link: Link, reason: ConnectionLost, *, was_written: bool) -> None:
        """Forget the list of a peer that is gone."""
        if not self._peers.links.get(link.peer):
            self._lists.pop(link.peer, None)

    def _send(self, peer: EndpointId) -> None:
        link, topics = self._peers.links.get(peer), self._topics(peer)
        is_wanted = topics and self._context.config.gossip.announce_capabilities
        if is_wanted and link and not (link.connection.is_iroh or link.is_finishing):
            link.write(TAGS_STREAM, encode_tags(topics, self._peers.own_id, peer, self._random_bytes))

    def _random_bytes(self, count: int) -> bytes:
        return self._context.rng.getrandbits(8 * count).to_bytes(count)
