"""Publishes the application's messages: checks limits, signs them if required, then sends or queues them."""

from __future__ import annotations

from typing import Literal

import anyio
from msgspec import Struct

from kukuri_sidecar.errors import DuplicateMessage, MessageTooLarge, NoNeighbors, RateLimited
from kukuri_sidecar.events import Emit, TopicPublishedEvent
from kukuri_sidecar.net.clock import Instants
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.topics.envelopes import AUTHOR_PER_S, MAX_WAIT_S, OWN_BURST, Envelopes, Mode
from kukuri_sidecar.node.topics.publish_queue import QueuedMessage, Receipts, signed_at_ms
from kukuri_sidecar.node.topics.swarm import Swarm
from kukuri_sidecar.node.topics.topic import JoinedTopic, TopicTotals
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.gossip.events import Broadcast
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.ids import MessageId

# Retry delay suggested to the application when all neighbours are congested; it spans a few round trips.
BEHIND_RETRY_MS = 100


class Published(Struct, frozen=True):
    """The result of publishing a message.

    ``state`` is "accepted" if we broadcast the message, or "queued" if we hold it until the topic has a
    neighbour.

    ``neighbors`` is the number of uncongested neighbours, which is at least 1 for an accepted message.
    """

    message_id: MessageId
    state: Literal["accepted", "queued"]
    neighbors: int


class Publisher:
    """Publishes messages for all topics. Use it only from the event loop; no method blocks."""

    def __init__(
        self,
        config: Config,
        swarm: Swarm,
        receipts: Receipts,
        counters: TopicTotals,
        envelopes: Envelopes,
        instants: Instants,
        emit: Emit,
    ) -> None:
        self._emit = emit
        self._swarm = swarm
        self._receipts = receipts
        self._counters = counters
        self._envelopes = envelopes
        self._instants = instants
        self._rate = _publish_rate(config)
        # All topics share this bucket, because receivers rate-limit the total of an author's signed messages.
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
        """Send or queue a message. ``Topics.publish`` documents the result and the errors."""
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
        if topic.join.neighbors and topic.queue:
            self.send_queue(topic, now)  # Send the queued messages first, to keep the publishing order.
        is_repeat = False
        if not is_signed:
            name = message_id(payload)
            is_queued = name in topic.queued_until and now < topic.queued_until[name]
            is_repeat = is_queued or self._swarm.is_duplicate(topic.topic_id, name, now)
            if is_repeat and (advice := _duplicate_hint(topic, payload)):
                raise DuplicateMessage(
                    f"members drop bytes that they saw in the last 90 s: {advice}", message_id=name.hex()
                )
        self._check_rate(is_signed or is_repeat, now)
        # All checks must come before signing, which uses up a sequence number. If we failed after signing,
        # receivers would wait for the missing number.
        content = payload
        # Even in an unsigned topic, we sign a duplicate payload. Signing adds a sequence number, so peers do
        # not drop it. If it must wait for a neighbour, ``send_queue`` signs it later with a fresh timestamp.
        if is_signed or (is_repeat and topic.join.neighbors):
            content = self._envelopes.seal(topic.topic_id, payload, neighbors_only=neighbors_only)
            name = message_id(content)
        if topic.join.neighbors:
            # ``promised=True`` means that we have already called ``require_room``.
            if confirm:
                self._receipts.open(topic.topic_id, name, signed_at_ms(topic.mode, content), promised=True)
            self._broadcast(topic, name, content, neighbors_only=neighbors_only)
            return Published(name, "accepted", len(takers))
        wait_s = min(queue_ttl_s, MAX_WAIT_S) if is_signed else queue_ttl_s
        topic.queue.add(QueuedMessage(name, content, neighbors_only, now + wait_s))
        if not neighbors_only:
            topic.queued_until = {other: at for other, at in topic.queued_until.items() if now < at}
            topic.queued_until[name] = max(now + wait_s, topic.queued_until.get(name, now))
        return Published(name, "queued", 0)

    def send_queue(self, topic: JoinedTopic, now: float) -> None:
        """Send the messages that were queued while the topic had no neighbour.

        If the application published the same bytes twice, peers would drop the second copy. So we wrap that
        copy in a signed envelope, whose sequence number makes it unique. This changes its message id, but the
        ``topic.published`` event still uses the id that ``publish`` returned.
        """
        if not topic.queue:
            return
        topic.queued_until.clear()
        topic.repeat_receipts.clear()
        for message in topic.queue.take_all(now):
            name, content, neighbors_only = message.message_id, message.content, message.neighbors_only
            is_repeat = self._swarm.is_duplicate(topic.topic_id, name, now)
            if is_repeat and _duplicate_hint(topic, content):
                self._emit(TopicPublishedEvent(topic.topic_id.hex(), name.hex(), "failed", 0))
                continue
            if is_repeat:
                content = self._envelopes.seal(topic.topic_id, content, neighbors_only=neighbors_only)
                name = message_id(content)
            signed_ms = signed_at_ms(topic.mode, content)
            receipt = self._receipts.open(topic.topic_id, message.message_id, signed_ms, promised=True)
            if is_repeat:
                topic.repeat_receipts[name] = receipt
            self._broadcast(topic, name, content, neighbors_only=neighbors_only)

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
        if topic.recorder and not neighbors_only and (envelope := parse_envelope(content)):
            topic.recorder.record(content, envelope)
        self._swarm.handle(Broadcast(topic.topic_id, content, name, neighbors_only))


def _duplicate_hint(topic: JoinedTopic, payload: bytes) -> str | None:
    """Check whether we can make a duplicate payload unique by wrapping it in a signed envelope.

    Return None if we can. If we cannot, return advice to include in the DuplicateMessage error.
    """
    if topic.mode is not Mode.AUTO:
        return "add a counter to the payload, or join in mode signed"
    if len(payload) > topic.max_signed_bytes:
        return f"add a counter to the payload, or keep it within {topic.max_signed_bytes} bytes"
    return None


def _publish_rate(config: Config) -> TokenBucket:
    return TokenBucket(config.limits.publish_per_s, 2.0 * config.limits.publish_per_s)
