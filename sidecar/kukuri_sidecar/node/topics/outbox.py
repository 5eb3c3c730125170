"""The part of a topic that looks after our messages while they wait for a neighbour or for their turn."""

from __future__ import annotations

import anyio

from kukuri_sidecar.node.service import Fill
from kukuri_sidecar.node.topics.publish_queue import MAX_QUEUED_MESSAGES
from kukuri_sidecar.node.topics.publisher import Publisher
from kukuri_sidecar.node.topics.settings import TopicSettings
from kukuri_sidecar.node.topics.topic import Part, Topic
from kukuri_sidecar.node.topics.turns import Turns
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.wire.ids import EndpointId


class Outbox(Part):
    """Sends the queue when a neighbour comes, and reports what is unsent when the topic closes."""

    def __init__(self, topic: Topic, publisher: Publisher, turns: Turns) -> None:
        super().__init__(topic)
        self._publisher = publisher
        self._turns = turns

    def apply(self, before: TopicSettings | None) -> None:
        """Hold our own messages to ``author_per_s``."""
        per_s = self.topic.settings.author_per_s
        if before is None or per_s != before.author_per_s:
            self.topic.queue.own_rate = TokenBucket(per_s, 2.0 * per_s) if per_s else None

    def neighbor_up(self, peer: EndpointId) -> None:
        """Send the queue in the next iteration of the event loop, as gossip may add more neighbours first."""
        if self.topic.queue:
            self._publisher.book_queue(self.topic, anyio.current_time())

    def access_changed(self) -> None:
        """End our sessions when we are out of a group, as its members may never get their last messages."""
        if not self.topic.access.is_admitted:
            self._publisher.envelopes.renew(self.topic.topic_id)

    async def erase(self) -> None:
        """End our sessions in a group that we have left."""
        if self.topic.access.has_persons:
            self._publisher.envelopes.renew(self.topic.topic_id)

    def close(self) -> None:
        """Fail the waiting calls and messages."""
        topic = self.topic
        self._turns.close(topic.topic_id)
        topic.context.timer_queue.cancel(("send queue", topic.topic_id))
        topic.queue.fail_all(keeps_history=not topic.is_left)
        topic.queue.known_until.clear()

    def fill(self) -> Fill:
        """Return how many messages wait in memory only."""
        return {"queued_messages": (self.topic.queue.unstored, MAX_QUEUED_MESSAGES)}
