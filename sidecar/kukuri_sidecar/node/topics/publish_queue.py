"""Queues published messages until their topic has a neighbour, and tracks their acknowledgements."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Sequence
from typing import Literal, Protocol

import anyio
from msgspec import Struct, field

from kukuri_sidecar.errors import DecodeError, LimitReached
from kukuri_sidecar.events import Emit, TopicPublishedEvent
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.node.topics.envelopes import MAX_AGE_MS, MAX_AHEAD_MS, Mode
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId

MAX_QUEUED_MESSAGES = 64  # A topic with no neighbours queues at most this many outgoing messages.
MAX_OPEN_RECEIPTS = 1024  # Limit on published messages that await acknowledgement, over all topics.
# Timeout for a message's acknowledgements. Waiting longer is useless, because our gossip cache keeps the
# message only this long.
RECEIPT_TIMEOUT_S = 30.0
# We report a message as ``acked`` once this many neighbours, or all its recipients, have acknowledged it.
CONFIRM_NEIGHBORS = 2


class PeerClocks(Protocol):
    """The wall clocks of connected peers."""

    def refresh(self, peer: EndpointId) -> None:
        """Request the peer's current wall-clock time."""

    def clock_ms(self, peer: EndpointId) -> int | None:
        """Return the Unix time that the peer's clock shows now; None if it is unknown."""


def signed_at_ms(mode: Mode, content: bytes) -> int | None:
    """Return the timestamp of a signed message; None if it is unsigned or malformed, or ``mode`` is RAW."""
    try:
        envelope = None if mode is Mode.RAW else parse_envelope(content)
    except DecodeError:
        return None
    return envelope.ts_ms if envelope else None


class Receipt(Struct, eq=False):
    """Counts the neighbours whose QUIC stack has acknowledged one message.

    Peers reject a signed message whose timestamp is too far from their own clock. If we expect a neighbour to
    do so, we count its ACK in ``refused_by`` instead of ``acked_by``. ``signed_ms`` is the timestamp, or None
    if the message is unsigned.
    """

    on_change: Callable[[Receipt], None]
    clocks: PeerClocks
    signed_ms: int | None
    sent_to: int = 0
    acked_by: int = 0
    refused_by: int = 0
    _peers: dict[EndpointId, None] = field(default_factory=dict)

    def note_sent(self, peer: EndpointId) -> bool:
        """Count ``peer`` as a recipient of the message; return False if it was already counted."""
        if peer in self._peers:
            return False
        self._peers[peer] = None
        self.sent_to += 1
        if self.signed_ms is not None:
            self.clocks.refresh(peer)
        return True

    def note_ack(self, peer: EndpointId) -> None:
        """Record that ``peer`` has acknowledged the whole message."""
        if self._is_refused_by(peer):
            self.refused_by += 1
        else:
            self.acked_by += 1
        self.on_change(self)

    def _is_refused_by(self, peer: EndpointId) -> bool:
        if self.signed_ms is None or (clock_ms := self.clocks.clock_ms(peer)) is None:
            return False
        return not -MAX_AHEAD_MS <= clock_ms - self.signed_ms <= MAX_AGE_MS


class QueuedMessage(Struct, frozen=True):
    """A message that waits for the topic's first neighbour until ``expires_at`` (monotonic seconds)."""

    message_id: MessageId
    content: bytes
    neighbors_only: bool
    expires_at: float


class Queue:
    """Holds a topic's outgoing messages in memory, oldest first, until the topic has a neighbour."""

    def __init__(self, topic_id: TopicId, timer_queue: TimerQueue, emit: Emit) -> None:
        self._topic_id = topic_id
        self._timer_queue = timer_queue
        self._emit = emit
        self._messages: deque[QueuedMessage] = deque()

    def __len__(self) -> int:
        return len(self._messages)

    def require_room(self) -> None:
        """Raise LimitReached when ``MAX_QUEUED_MESSAGES`` are waiting."""
        if len(self._messages) >= MAX_QUEUED_MESSAGES:
            raise LimitReached(
                "as many messages as allowed wait for the first neighbour",
                limit="queued_messages",
                max=MAX_QUEUED_MESSAGES,
                retry_at_ms=None,
            )

    def add(self, message: QueuedMessage) -> None:
        """Append a message. Raises LimitReached if the queue is full."""
        self.require_room()
        self._messages.append(message)
        self._arm()

    def take_all(self, now: float) -> list[QueuedMessage]:
        """Empty the queue and return the messages that have not expired."""
        self._expire(now)
        messages, self._messages = list(self._messages), deque()
        self._arm()
        return messages

    def fail_all(self) -> None:
        """Report every waiting message as failed, because the topic is being left."""
        for message in self._messages:
            self._emit(TopicPublishedEvent(self._topic_id.hex(), message.message_id.hex(), "failed", 0))
        self._messages.clear()
        self._arm()

    def _expire(self, now: float) -> None:
        kept: deque[QueuedMessage] = deque()
        for message in self._messages:
            if now >= message.expires_at:
                self._emit(TopicPublishedEvent(self._topic_id.hex(), message.message_id.hex(), "expired", 0))
            else:
                kept.append(message)
        self._messages = kept
        self._arm()

    def _arm(self) -> None:
        key = ("queue", self._topic_id)
        if self._messages:
            self._timer_queue.set(key, min(message.expires_at for message in self._messages), self._expire)
        else:
            self._timer_queue.cancel(key)


class Receipts:
    """Tracks published messages and reports each outcome to the application.

    The outcome is ``acked``, ``refused`` (our neighbours reject the message's timestamp) or ``expired``
    (timeout). A message that is published twice is reported twice.
    """

    def __init__(self, timer_queue: TimerQueue, emit: Emit, clocks: PeerClocks) -> None:
        self._clocks = clocks
        self._timer_queue = timer_queue
        self._emit = emit
        self._open: dict[Receipt, tuple[TopicId, MessageId]] = {}
        self._by_message: dict[tuple[TopicId, MessageId], list[Receipt]] = {}

    def __len__(self) -> int:
        return len(self._open)

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return a dict from the name of each resource limit to (current usage, limit)."""
        return {"open_receipts": (len(self._open), MAX_OPEN_RECEIPTS)}

    def require_room(self) -> None:
        """Raise LimitReached if ``MAX_OPEN_RECEIPTS`` messages already await acknowledgement."""
        if len(self._open) >= MAX_OPEN_RECEIPTS:
            raise LimitReached(
                "as many confirmations as allowed are awaited",
                limit="open_receipts",
                max=MAX_OPEN_RECEIPTS,
                retry_at_ms=None,
            )

    def open(
        self,
        topic_id: TopicId,
        message_id: MessageId,
        signed_ms: int | None = None,
        *,
        promised: bool = False,
    ) -> Receipt:
        """Start tracking a message's acknowledgements. Raises LimitReached at ``MAX_OPEN_RECEIPTS``.

        ``promised=True`` skips this limit. It is for queued messages, which were already accepted under the
        queue's own limit.
        """
        if not promised:
            self.require_room()
        receipt = Receipt(self._on_ack, self._clocks, signed_ms)
        self._open[receipt] = (topic_id, message_id)
        self._by_message.setdefault((topic_id, message_id), []).append(receipt)
        deadline = anyio.current_time() + RECEIPT_TIMEOUT_S
        self._timer_queue.set(("receipt", receipt), deadline, lambda _: self._settle(receipt, "expired"))
        return receipt

    def of(self, topic_id: TopicId, message_id: MessageId) -> Sequence[Receipt]:
        """Return the receipts that track this message's acknowledgements."""
        return self._by_message.get((topic_id, message_id), ())

    def _on_ack(self, receipt: Receipt) -> None:
        if receipt.acked_by >= CONFIRM_NEIGHBORS:
            self._settle(receipt, "acked")
        elif receipt.acked_by + receipt.refused_by >= receipt.sent_to:
            self._settle(receipt, "refused" if receipt.refused_by > receipt.acked_by else "acked")

    def _settle(self, receipt: Receipt, state: Literal["acked", "refused", "expired"]) -> None:
        key = self._open.pop(receipt, None)
        if key:
            self._timer_queue.cancel(("receipt", receipt))
            same = self._by_message[key]
            same.remove(receipt)
            if not same:
                del self._by_message[key]
            topic_id, message_id = key
            self._emit(TopicPublishedEvent(topic_id.hex(), message_id.hex(), state, receipt.acked_by))
