"""Publish calls that wait for their turn instead of failing, in the order of the calls."""

from __future__ import annotations

from collections import deque
from functools import partial
from typing import Literal

import anyio

from kukuri_sidecar.errors import LimitReached, RateLimited, SidecarError, UnknownTopic
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.node.topics.publisher import (
    MAX_SENT_AT_ONCE,
    Outgoing,
    Published,
    Publisher,
    awaits_disk,
    check_size,
)
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.wire.ids import TopicId

MAX_TURNS = 8_192  # Limit on the waiting calls of all topics; each takes about 4 KiB besides its payload.
# Waiting calls are tried at intervals in this range: in batches, yet soon after a neighbour has caught up.
LEAST_WAIT_S, MOST_WAIT_S = 0.005, 0.02
# A line that stands still for this long fails. Otherwise two hosts that read nothing until their own calls
# are answered would wait for each other for ever.
STANDSTILL_S = 30.0


class Turn:
    """A waiting call."""

    state: Literal["waiting"] = "waiting"

    def __init__(self, message: Outgoing) -> None:
        self.message: Outgoing | None = message
        self._outcome: Published | SidecarError | None = None
        self._is_over = anyio.Event()

    async def result(self) -> Published:
        """Wait until the message is published. Raises the errors of ``Topics.publish``."""
        while self._outcome is None:
            await self._is_over.wait()
        if isinstance(self._outcome, SidecarError):
            raise self._outcome
        return self._outcome

    def withdraw(self) -> bool:
        """Keep the message from being published; return False if it is too late for that."""
        self.message = None
        return self._outcome is None

    def end(self, outcome: Published | SidecarError) -> None:
        """Wake the caller."""
        self._outcome = outcome
        self._is_over.set()


class Turns:
    """One line of waiting calls per topic."""

    def __init__(self, publisher: Publisher, timer_queue: TimerQueue) -> None:
        self._publisher = publisher
        self._timer_queue = timer_queue
        self._lines: dict[TopicId, deque[Turn]] = {}
        self._for_disk: set[TopicId] = set()  # In these lines every call waits, as the network is not busy.

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return (current usage, maximum) for each limit."""
        return {"waiting_publishes": (sum(map(len, self._lines.values())), MAX_TURNS)}

    def publish(self, topic: Topic, message: Outgoing) -> Published | Turn:
        """Publish at once, or raise RateLimited; a message never overtakes one that waits."""
        if topic.topic_id in self._for_disk or awaits_disk(topic, message):
            outcome = self.wait(topic, message)
            self._for_disk.add(topic.topic_id)
            return outcome
        if topic.topic_id in self._lines:
            check_size(topic, message.payload)
            raise RateLimited(
                "earlier messages are still waiting to be sent: retry, or pass if_busy: wait",
                retry_after_ms=100,
            )
        return self._publisher.publish(topic, message)

    def wait(self, topic: Topic, message: Outgoing) -> Published | Turn:
        """Publish at once, or put the message in line."""
        if topic.topic_id not in self._lines:
            outcome = self._try(topic, message)
            if not isinstance(outcome, float):
                return outcome
        check_size(topic, message.payload)
        if sum(map(len, self._lines.values())) >= MAX_TURNS:
            raise LimitReached(
                "too many messages are waiting to be sent: await some of them first",
                limit="waiting_publishes",
                max=MAX_TURNS,
                retry_at_ms=None,
            )
        if topic.topic_id not in self._lines:
            self._book(topic, LEAST_WAIT_S, anyio.current_time())
        self._lines.setdefault(topic.topic_id, deque()).append(turn := Turn(message))
        return turn

    def close(self, topic_id: TopicId) -> None:
        """Fail the calls that wait in a topic that is being left."""
        self._timer_queue.cancel(("turn", topic_id))
        self._for_disk.discard(topic_id)
        for turn in self._lines.pop(topic_id, ()):
            turn.end(UnknownTopic("the topic was left while the message waited"))

    def _try(self, topic: Topic, message: Outgoing) -> Published | float:
        """Publish, or return how long to wait."""
        try:
            return self._publisher.publish(topic, message)
        except RateLimited as error:
            return float(str(error.details["retry_after_ms"])) / 1000
        except LimitReached as error:
            if error.details["limit"] != "open_receipts":
                raise
            return MOST_WAIT_S

    def _book(self, topic: Topic, wait_s: float, moved_at: float) -> None:
        at = anyio.current_time() + min(max(wait_s, LEAST_WAIT_S), MOST_WAIT_S)
        self._timer_queue.set(("turn", topic.topic_id), at, partial(self._serve, topic, moved_at))

    def _serve(self, topic: Topic, moved_at: float, now: float) -> None:
        line, wait_s = self._lines[topic.topic_id], 0.0
        for _ in range(min(len(line), MAX_SENT_AT_ONCE)):
            if message := line[0].message:
                outcome: Published | SidecarError | float
                try:
                    outcome = self._try(topic, message)
                except SidecarError as error:
                    outcome = error
                if isinstance(outcome, float):
                    wait_s = outcome
                    break
                line[0].end(outcome)
                moved_at = now
            line.popleft()
        while line and now >= moved_at + STANDSTILL_S:
            cause = f"no neighbour has taken a message for {STANDSTILL_S:.0f} s"
            line.popleft().end(RateLimited(cause, retry_after_ms=1000))
        if line:
            self._book(topic, wait_s, moved_at)
        else:
            del self._lines[topic.topic_id]
            self._for_disk.discard(topic.topic_id)
