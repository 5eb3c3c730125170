"""Publishes the host's messages: checks limits, signs if the topic requires it, then sends or queues them."""

from __future__ import annotations

from typing import Literal

import anyio
from msgspec import Struct

from kukuri_sidecar.errors import MessageTooLarge, NoNeighbors, RateLimited
from kukuri_sidecar.net.clock import Instants
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.topics.envelopes import AUTHOR_PER_S, MAX_WAIT_S, OWN_BURST, Envelopes, Mode
from kukuri_sidecar.node.topics.publish_queue import QueuedMessage, Receipts
from kukuri_sidecar.node.topics.swarm import Swarm
from kukuri_sidecar.node.topics.topic import JoinedTopic, TopicTotals
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.gossip.events import Broadcast
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.ids import MessageId

# Retry delay suggested to the application when all neighbours are congested; it spans a few round trips.
BEHIND_RETRY_MS = 100


class Published(Struct, frozen=True):
    """The result of a publish.

    ``accepted`` means that ``neighbors`` neighbours (at least one) could take the message. ``queued`` means
    that the message waits for the topic's first neighbour.
    """

    message_id: MessageId
    state: Literal["accepted", "queued"]
    neighbors: int


class Publisher:
    """Publishes in all topics. Call it on the event loop; it never waits."""

    def __init__(
        self,
        config: Config,
        swarm: Swarm,
        receipts: Receipts,
        counters: TopicTotals,
        envelopes: Envelopes,
        instants: Instants,
    ) -> None:
        self._swarm = swarm
        self._receipts = receipts
        self._counters = counters
        self._envelopes = envelopes
        self._instants = instants
        self._rate = _publish_rate(config)
        # All signed topics share one bucket, because receivers limit each author across topics.
        self._sign_rate = TokenBucket(AUTHOR_PER_S, OWN_BURST)

    def configure(self, config: Config) -> None:
        """Apply a changed publish rate, starting with a full token bucket."""
        self._rate = _publish_rate(config)

    def publish(
        self,
        topic: JoinedTopic,
        payload: bytes,
        *,
        neighbors_only: bool,
        queue: bool,
        queue_ttl_s: float,
        confirm: bool,
    ) -> Published:
        """Publish a message as ``Topics.publish`` specifies."""
        now = anyio.current_time()
        is_signed = topic.mode is Mode.SIGNED
        self._check_size(topic, payload)
        if not topic.join.neighbors and not queue:
            raise NoNeighbors(
                "no neighbour in this topic",
                state=str(topic.join.state),
                next_attempt_at_ms=self._instants.date_ms(topic.join.next_attempt, now),
            )
        takers = [peer for peer in topic.join.neighbors if not self._swarm.is_behind(peer)]
        if not topic.join.neighbors:
            topic.queue.require_room()
        elif not takers:
            self._counters.limited += 1
            raise RateLimited("every neighbour is behind", retry_after_ms=BEHIND_RETRY_MS)
        elif confirm:
            self._receipts.require_room()
        self._check_rate(is_signed, now)
        # Nothing may fail from here on: receivers would see a gap if a sequence number was not sent.
        content = payload
        if is_signed:
            content = self._envelopes.seal(topic.topic_id, payload, neighbors_only=neighbors_only)
        name = message_id(content)
        if topic.join.neighbors:
            if topic.queue:
                self.send_queue(topic, now)  # Send the queued messages first, to keep the publishing order.
            if confirm:
                self._receipts.open(topic.topic_id, name)
            self._broadcast(topic, name, content, neighbors_only=neighbors_only)
            return Published(name, "accepted", len(takers))
        wait_s = min(queue_ttl_s, MAX_WAIT_S) if is_signed else queue_ttl_s
        topic.queue.add(QueuedMessage(name, content, neighbors_only, now + wait_s))
        return Published(name, "queued", 0)

    def send_queue(self, topic: JoinedTopic, now: float) -> None:
        """Send the messages that waited for a first neighbour."""
        for message in topic.queue.take_all(now):
            self._receipts.open(topic.topic_id, message.message_id, promised=True)
            self._broadcast(topic, message.message_id, message.content, neighbors_only=message.neighbors_only)

    def _check_size(self, topic: JoinedTopic, payload: bytes) -> None:
        limit = topic.max_payload_bytes
        if len(payload) > limit:
            raise MessageTooLarge(
                f"payload of {len(payload)} bytes, at most {limit} allowed", limit=limit, size=len(payload)
            )

    def _check_rate(self, is_signed: bool, now: float) -> None:
        rates = (self._rate, self._sign_rate) if is_signed else (self._rate,)
        wait_s = max(rate.wait_s(now) for rate in rates)
        if wait_s:
            self._counters.limited += 1
            wait_ms = round(wait_s * 1000) + 1
            raise RateLimited("too many messages per second", retry_after_ms=wait_ms)
        for rate in rates:
            rate.take(now)

    def _broadcast(
        self, topic: JoinedTopic, name: MessageId, content: bytes, *, neighbors_only: bool
    ) -> None:
        topic.messages_out += 1
        self._swarm.handle(Broadcast(topic.topic_id, content, name, neighbors_only))


def _publish_rate(config: Config) -> TokenBucket:
    return TokenBucket(config.limits.publish_per_s, 2.0 * config.limits.publish_per_s)
