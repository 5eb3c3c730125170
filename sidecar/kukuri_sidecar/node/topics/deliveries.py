"""Validates received messages and delivers them to the application.

In signed topics, each author's messages are delivered in the order they were published.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

import anyio

from kukuri_sidecar.events import Emit, TopicInvalidEvent, TopicMessageEvent
from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.node.topics.envelopes import Envelopes, Mode, OpenedEnvelope
from kukuri_sidecar.node.topics.topic import JoinedTopic, TopicTotals
from kukuri_sidecar.proto.author_order import AuthorOrder
from kukuri_sidecar.proto.gossip.events import Delivered
from kukuri_sidecar.wire.envelope import Envelope, parse_envelope
from kukuri_sidecar.wire.hashes import message_id, tracker_message_hash
from kukuri_sidecar.wire.ids import EndpointId, TopicId

# Messages are numbered per (topic, author, session id). An author picks a random session id at each start.
_Author = tuple[str, str | None, int | None]

# We emit a ``topic.invalid`` event for the first invalid message and then for every 100th.
INVALID_EVENT_EVERY = 100


class Deliveries:
    """Validates received messages and emits them as events. Use it on the event loop only.

    ``topics`` is the caller's mapping of joined topics, which the caller keeps up to date.
    """

    def __init__(
        self,
        topics: Mapping[TopicId, JoinedTopic],
        counters: TopicTotals,
        envelopes: Envelopes,
        timer_queue: TimerQueue,
        emit: Emit,
        wall_ms: WallMs,
    ) -> None:
        self._topics = topics
        self._counters = counters
        self._envelopes = envelopes
        self._timer_queue = timer_queue
        self._emit = emit
        self._wall_ms = wall_ms
        self._order: AuthorOrder[_Author, TopicMessageEvent] = AuthorOrder()
        # ``accept`` stores the validated message here for the ``deliver`` call that follows.
        self._opened: OpenedEnvelope | None = None

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return a dict from the name of each resource limit to (current usage, limit)."""
        return {**self._order.fill(), **self._envelopes.fill()}

    def accept(self, topic_id: TopicId, sender: EndpointId, content: bytes, now: float) -> bool:
        """Validate a received message; return True if gossip may deliver and forward it."""
        topic = self._topics.get(topic_id)
        if topic is None:
            return False
        opened = self._envelopes.open(topic_id, topic.mode, content, now)
        if isinstance(opened, OpenedEnvelope):
            self._opened = opened
            return True
        topic.invalid += 1
        if topic.invalid == 1 or topic.invalid % INVALID_EVENT_EVERY == 0:
            self._emit(TopicInvalidEvent(topic_id.hex(), topic.invalid, str(opened), sender.hex()))
        return False

    def too_large(self, topic_id: TopicId, sender: EndpointId, size: int) -> None:
        """Count and report a message that exceeds the topic's ``max_message_bytes``."""
        topic = self._topics.get(topic_id)
        if topic is None:
            return
        topic.invalid += 1
        if not topic.has_reported_size or topic.invalid % INVALID_EVENT_EVERY == 0:
            topic.has_reported_size = True
            limit = topic.max_message_bytes
            self._emit(
                TopicInvalidEvent(topic_id.hex(), topic.invalid, "too_large", sender.hex(), size, limit)
            )

    def deliver(self, message: Delivered) -> None:
        """Deliver a received message to the application."""
        topic = self._topics.get(message.topic_id)
        if topic is None:
            return
        opened, self._opened = self._opened or OpenedEnvelope(message.content), None
        if (time_ms := opened.author_time_ms) is not None and message.round is not None:
            if topic.recorder is None:
                first_ms, last_ms = topic.unrecorded_ms or (time_ms, time_ms)
                topic.unrecorded_ms = (min(first_ms, time_ms), max(last_ms, time_ms))
            elif (parsed := parse_envelope(message.content)) and not topic.recorder.record(
                message.content, parsed
            ):
                return  # The history already holds this message, so it is a duplicate.
        topic.messages_in += 1
        if topic.latest is not None:
            topic.latest.append(tracker_message_hash(message.content))
        self._counters.last_received_ms = topic.last_received_ms = self._wall_ms()
        event = TopicMessageEvent(
            topic_id=message.topic_id.hex(),
            message_id=message.message_id.hex(),
            payload_b64=opened.payload,
            delivered_from=message.delivered_from.hex(),
            scope="neighbors" if message.round is None else "swarm",
            round=message.round,
            author=opened.author.hex() if opened.author else None,
            verified=opened.author is not None,
            author_session=opened.author_session,
            author_seq=opened.author_seq,
            late=False,
            author_time_ms=time_ms,
        )
        # Neighbours-only messages (``round`` is None) travel over one stream, so they need no reordering.
        if topic.mode is Mode.SIGNED and message.round is not None:
            self._emit_in_order(event, anyio.current_time())
        else:
            self._tell(event)

    def deliver_late(self, topic_id: TopicId, sender: EndpointId, envelope: Envelope, content: bytes) -> None:
        """Deliver a verified message that we fetched from a neighbour's message history.

        The caller detects duplicates by checking our own history. That check misses messages that we
        delivered before history was enabled, so we skip those here.
        """
        if envelope.author == self._envelopes._secret.endpoint_id:
            return
        topic = self._topics[topic_id]
        first_ms, last_ms = topic.unrecorded_ms or (0, -1)
        if first_ms <= envelope.ts_ms <= last_ms and self._envelopes.may_have_opened(topic_id, envelope):
            return
        topic.messages_in += 1
        self._counters.last_received_ms = topic.last_received_ms = self._wall_ms()
        event = TopicMessageEvent(
            topic_id=topic_id.hex(),
            message_id=message_id(content).hex(),
            payload_b64=envelope.payload,
            delivered_from=sender.hex(),
            scope="swarm",
            round=None,
            author=envelope.author.hex(),
            verified=True,
            author_session=envelope.session,
            author_seq=envelope.seq,
            late=True,
            author_time_ms=envelope.ts_ms,
        )
        self._tell(event)
        # Deliver any later messages that were waiting for this sequence number.
        self._emit_joined(self._order.skip((event.topic_id, event.author, envelope.session), envelope.seq))

    def _tell(self, message: TopicMessageEvent) -> None:
        self._counters.delivered += 1
        self._emit(message)

    def _emit_in_order(self, event: TopicMessageEvent, now: float) -> None:
        """Emit a signed message in its author's sequence order, waiting briefly if there is a gap."""
        key = (event.topic_id, event.author, event.author_session)
        self._emit_joined(self._order.take(key, event.author_seq or 0, event, len(event.payload_b64), now))
        self._book_order()

    def _book_order(self) -> None:
        def give_up(now: float) -> None:
            self._emit_joined(self._order.on_deadline(now))
            self._book_order()

        self._timer_queue.set("author order", self._order.deadline(), give_up)

    def _emit_joined(self, messages: Iterable[TopicMessageEvent]) -> None:
        for message in messages:
            if bytes.fromhex(message.topic_id) in self._topics:  # the topic may have been left meanwhile
                self._tell(message)
