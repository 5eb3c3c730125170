"""Queues published messages until their topic has a neighbour."""

from __future__ import annotations

from collections import deque
from collections.abc import Container
from math import inf
from typing import Literal

from msgspec import Struct
from msgspec.structs import replace

from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.events import Emit, TopicPublishedEvent
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.node.topics.envelopes import Series
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.wire.ids import MessageId, TopicId

MAX_QUEUED_MESSAGES = 64  # Limit on a topic's queued messages that are not in its history.
MAX_STORED_BYTES = 4 << 20  # Limit on those that are in a history for ever.


class QueuedMessage(Struct, frozen=True):
    """A message that waits for a neighbour until ``expires_at`` (monotonic seconds).

    If ``is_stored``, it is in the topic's history too. If ``is_acked``, a neighbour has fetched it from
    there and the host knows, so it is sent for the other members and not reported again.
    """

    message_id: MessageId
    content: bytes
    series: Series
    expires_at: float
    is_stored: bool = False
    is_acked: bool = False


class Queue:
    """Holds a topic's outgoing messages in memory, oldest first."""

    def __init__(self, topic_id: TopicId, timer_queue: TimerQueue, emit: Emit) -> None:
        self._topic_id = topic_id
        self._timer_queue = timer_queue
        self._emit = emit
        self._messages: deque[QueuedMessage] = deque()
        self._stored = 0
        self._stored_bytes = 0
        self.saving = 0  # The messages that will be added if their commit succeeds.
        self._saving_bytes = 0
        self._expires_at = inf  # No message expires before this time.
        # Key: the id of a queued broadcast. Value: its expiry time. Used to detect duplicates in the queue.
        self.known_until: dict[MessageId, float] = {}
        self.own_rate: TokenBucket | None = None  # Holds our own messages to ``author_per_s``.

    def __len__(self) -> int:
        return len(self._messages)

    @property
    def unstored(self) -> int:
        """The number of messages that count towards ``MAX_QUEUED_MESSAGES``."""
        return len(self._messages) - self._stored

    def require_room(self) -> None:
        """Raise LimitReached when ``MAX_QUEUED_MESSAGES`` are waiting."""
        if self.unstored >= MAX_QUEUED_MESSAGES:
            raise LimitReached(
                "too many messages are queued while no other member is connected",
                limit="queued_messages",
                max=MAX_QUEUED_MESSAGES,
                retry_at_ms=None,
            )

    def require_room_in(self, limits: HistoryLimits, size: int) -> None:
        """Raise LimitReached if storing ``size`` more bytes would evict a message that nobody else has."""
        size += self._saving_bytes
        if limits.forever_bytes and self._stored_bytes + size <= limits.permanent_bytes:
            # Such a history has room for more than memory should hold, and supplies the oldest by itself.
            while self._stored >= limits.max_messages or self._stored_bytes >= MAX_STORED_BYTES:
                self.withdraw(next(one.message_id for one in self._messages if one.is_stored), "stored")
            return
        for name, used, most in (
            ("messages", self._stored + self.saving + 1, limits.max_messages),
            ("bytes", self._stored_bytes + size, limits.max_bytes),
        ):
            if used > most:
                raise LimitReached(
                    f"the history is full of messages that wait for a neighbour: raise history.max_{name}",
                    limit=f"history_{name}",
                    max=most,
                    retry_at_ms=None,
                )

    def count_saving(self, content: bytes, sign: int) -> None:
        """Reserve room for a message that is being saved, or with the ``sign`` -1 free it."""
        self.saving += sign
        self._saving_bytes += sign * len(content)

    def add(self, message: QueuedMessage) -> None:
        """Append a message. Raises LimitReached if the queue is full."""
        if not message.is_stored:
            self.require_room()
        self._messages.append(message)
        self._count(message, 1)
        if message.expires_at < self._expires_at:
            self._arm(message.expires_at)

    def take(self, now: float) -> QueuedMessage | None:
        """Remove and return the oldest message that has not expired."""
        if now >= self._expires_at:
            self._expire(now)
        if not self._messages:
            return None
        message = self._messages.popleft()
        self._count(message, -1)
        if not self._messages:
            self._arm(inf)
        return message

    def note_acked(self, names: Container[MessageId]) -> None:
        """Set ``is_acked`` for those of these messages that are queued."""
        self._messages = deque(
            replace(one, is_acked=True) if one.message_id in names else one for one in self._messages
        )

    def withdraw(self, name: MessageId, state: Literal["expired", "failed", "stored"]) -> bool:
        """Remove a message and report ``state``; return False if it is not queued."""
        for index, message in enumerate(self._messages):
            if message.message_id == name:
                del self._messages[index]
                self._end(message, state)
                return True
        return False

    def fail_all(self, *, keeps_history: bool = False) -> None:
        """Report the fate of every waiting message, because the topic is being left."""
        for message in self._messages:
            self._end(message, "stored" if message.is_stored and keeps_history else "failed")
        self._messages.clear()
        self._arm(inf)

    def _expire(self, now: float) -> None:
        kept: deque[QueuedMessage] = deque()
        for message in self._messages:
            if now >= message.expires_at:
                self._end(message, "expired")
            else:
                kept.append(message)
        self._messages = kept
        self._arm(min((message.expires_at for message in kept), default=inf))

    def _end(self, message: QueuedMessage, state: Literal["expired", "failed", "stored"]) -> None:
        self._count(message, -1)
        if not message.is_acked:
            self._emit(TopicPublishedEvent(self._topic_id.hex(), message.message_id.hex(), state, 0))

    def _count(self, message: QueuedMessage, sign: int) -> None:
        if message.is_stored:
            self._stored += sign
            self._stored_bytes += sign * len(message.content)

    def _arm(self, at: float) -> None:
        self._expires_at = at
        self._timer_queue.set(("queue", self._topic_id), at, self._expire)
