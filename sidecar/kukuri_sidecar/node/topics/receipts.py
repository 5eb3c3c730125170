"""Finds out whether neighbours have taken our messages, and reports it to the application.

A sidecar is asked for its verdict. For any other neighbour a QUIC acknowledgement is all that we can get.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from math import inf
from typing import Literal, Protocol

import anyio
from msgspec import Struct, field

from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.events import Emit, TopicPublishedEvent
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.proto.delivery.clocks import timestamp_flaw
from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.wire.delivery import Confirm, Flaw
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId

MAX_OPEN_RECEIPTS = 1024  # Limit on published messages that await acknowledgement, over all topics.
# Timeout for a message's acknowledgements. Waiting longer is useless, because our gossip cache keeps the
# message only this long.
RECEIPT_TIMEOUT_S = 30.0
# We report a message as ``acked`` once this many neighbours, or all its recipients, have acknowledged it.
CONFIRM_NEIGHBORS = 2
ASK_S = 0.02  # Questions are batched, so that they take little of a neighbour's limit on frames.
# At this interval we repeat open questions. A signed message then waits no longer for a second neighbour,
# because that one may be stuck and can fetch the message later.
AGAIN_S = 0.25

Mark = Callable[[bool], bool]
"""Is told whether a stored message is acked, and returns whether it can still be delivered."""


class PeerClocks(Protocol):
    """The wall clocks of connected peers."""

    def refresh(self, peer: EndpointId) -> None:
        """Request the peer's current wall-clock time."""

    def clock_ms(self, peer: EndpointId) -> int | None:
        """Return the Unix time that the peer's clock shows now; None if it is unknown."""


class Neighbors(Protocol):
    """The peers that we can ask for verdicts."""

    def rtt_s(self, peer: EndpointId, /) -> float:
        """Return the round trip to a connected peer."""

    def speaks(self, peer: EndpointId) -> bool:
        """Return whether the peer answers a ``Confirm``."""

    def tell(self, peer: EndpointId, topic_id: TopicId, message: Confirm) -> None:
        """Send a peer our question."""


class Receipt(Struct, eq=False):
    """The neighbours' verdicts on one message. ``signed_ms`` is its timestamp, or None if it is unsigned."""

    on_ack: Callable[[Receipt, EndpointId], None]
    topic_id: TopicId
    message_id: MessageId
    reported_id: MessageId  # The id that the application knows, which differs for a queued repeat.
    signed_ms: int | None
    opened_at: float
    is_limited: bool
    is_asked_for: bool  # If not, it only serves a mark, and the host hears nothing but ``acked``.
    mark: Mark | None
    sent_to: dict[EndpointId, None] = field(default_factory=dict)
    verdicts: dict[EndpointId, Flaw | None] = field(default_factory=dict)

    @property
    def acked_by(self) -> int:
        """The number of neighbours that have taken the message."""
        return sum(flaw is None for flaw in self.verdicts.values())

    def note_sent(self, peer: EndpointId) -> bool:
        """Count ``peer`` as a recipient of the message; return False if it was already counted."""
        is_new = peer not in self.sent_to
        self.sent_to[peer] = None
        return is_new

    def note_ack(self, peer: EndpointId) -> None:
        """Record that the QUIC stack of ``peer`` has acknowledged the whole message."""
        self.on_ack(self, peer)


class Receipts:
    """Tracks published messages until each has an outcome. A message published twice is reported twice."""

    def __init__(
        self,
        timer_queue: TimerQueue,
        emit: Emit,
        clocks: PeerClocks,
        streams: Neighbors,
        neighbors: Callable[[TopicId], Sequence[EndpointId]],
    ) -> None:
        self._clocks = clocks
        self._streams = streams
        self._neighbors = neighbors
        self._timer_queue = timer_queue
        self._emit = emit
        self._open: dict[Receipt, None] = {}
        self._resting: dict[EndpointId, float] = {}  # When each neighbour may be asked again.
        self._limited = 0  # The open receipts that count towards ``MAX_OPEN_RECEIPTS``.
        self._by_message: dict[tuple[TopicId, bytes], list[Receipt]] = {}
        self._questions: dict[tuple[EndpointId, TopicId], list[bytes]] = {}
        self._asked_at = -inf

    def __len__(self) -> int:
        return len(self._open)

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return a dict from the name of each resource limit to (current usage, limit)."""
        return {"open_receipts": (self._limited, MAX_OPEN_RECEIPTS)}

    def require_room(self) -> None:
        """Raise LimitReached if ``MAX_OPEN_RECEIPTS`` messages already await acknowledgement."""
        if self._limited >= MAX_OPEN_RECEIPTS:
            raise LimitReached(
                "too many messages are waiting for a confirmation",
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
        queued_as: MessageId | None = None,
        mark: Mark | None = None,
        is_asked_for: bool = True,
    ) -> Receipt:
        """Start tracking a message. Raises LimitReached at ``MAX_OPEN_RECEIPTS``.

        That limit does not apply to a message that was accepted into a queue under the id ``queued_as``,
        nor to a receipt that the host has not asked for. The queues bound those.
        """
        is_limited, now = is_asked_for and queued_as is None, anyio.current_time()
        if is_limited:
            self.require_room()
            self._limited += 1
        if not self._open:
            self._timer_queue.set("receipts", now + AGAIN_S, self._review)
        reported_id = queued_as or message_id
        receipt = Receipt(
            self._on_ack, topic_id, message_id, reported_id, signed_ms, now, is_limited, is_asked_for, mark
        )
        self._open[receipt] = None
        self._by_message.setdefault((topic_id, message_id), []).append(receipt)
        return receipt

    def of(self, topic_id: TopicId, message_id: bytes) -> Sequence[Receipt]:
        """Return the receipts that track this message's acknowledgements."""
        return self._by_message.get((topic_id, message_id), ())

    def judged(self, peer: EndpointId, topic_id: TopicId, message_id: bytes, flaw: Flaw | None) -> None:
        """Take a neighbour's verdict."""
        for receipt in tuple(self._by_message.get((topic_id, message_id), ())):
            receipt.note_sent(peer)
            self._count(receipt, peer, flaw)

    def conclude(self, peer: EndpointId, topic_id: TopicId, message_id: bytes) -> None:
        """Count a neighbour that has stored the message, and wait for no further verdicts."""
        for receipt in tuple(self.of(topic_id, message_id)):
            receipt.verdicts[peer] = None
            self._settle(receipt)

    def ask(self, peer: EndpointId, topic_id: TopicId, ids: Sequence[bytes]) -> None:
        """Ask for verdicts with the next batch, if the neighbour gives any."""
        if self._streams.speaks(peer):
            if not self._questions:
                self._timer_queue.set("confirm", self._asked_at + ASK_S, self._send_questions)
            self._questions.setdefault((peer, topic_id), []).extend(ids)

    def _on_ack(self, receipt: Receipt, peer: EndpointId) -> None:
        if receipt not in self._open:
            return
        if self._streams.speaks(peer):
            self.ask(peer, receipt.topic_id, [receipt.message_id])
            return
        flaw = None
        if receipt.signed_ms is not None:
            # A neighbour without verdicts cannot say that it refuses a message, but its clock tells us.
            self._clocks.refresh(peer)
            if (clock_ms := self._clocks.clock_ms(peer)) is not None:
                flaw = timestamp_flaw(clock_ms - receipt.signed_ms)
        self._count(receipt, peer, flaw)

    def _send_questions(self, now: float) -> None:
        questions, self._questions, self._asked_at = self._questions, {}, now
        for (peer, topic_id), ids in questions.items():
            if peer in self._neighbors(topic_id):
                self._streams.tell(peer, topic_id, Confirm(tuple(ids)))

    def _review(self, now: float) -> None:
        speakers: dict[TopicId, list[EndpointId]] = {}
        # Questions that are repeated before an answer can be here would fill a slow line.
        resting = {peer: until for peer, until in self._resting.items() if now < until}
        asked: dict[EndpointId, None] = {}
        for receipt in tuple(self._open):
            age_s, topic_id = now - receipt.opened_at, receipt.topic_id
            if age_s < AGAIN_S:
                break
            if age_s >= RECEIPT_TIMEOUT_S or (receipt.signed_ms is not None and receipt.acked_by):
                self._settle(receipt, is_overdue=age_s >= RECEIPT_TIMEOUT_S)
                continue
            if topic_id not in speakers:
                speakers[topic_id] = list(filter(self._streams.speaks, self._neighbors(topic_id)))
            for peer in speakers[topic_id]:
                if peer not in receipt.verdicts and peer not in resting:
                    asked[peer] = None
                    self.ask(peer, topic_id, [receipt.message_id])
        self._resting = resting | {peer: now + patience_s(0, self._streams.rtt_s(peer), 1) for peer in asked}
        if self._open:
            self._timer_queue.set("receipts", now + AGAIN_S, self._review)

    def _count(self, receipt: Receipt, peer: EndpointId, flaw: Flaw | None) -> None:
        receipt.verdicts[peer] = flaw
        if receipt.acked_by >= CONFIRM_NEIGHBORS or len(receipt.verdicts) >= len(receipt.sent_to):
            self._settle(receipt)

    def _settle(self, receipt: Receipt, *, is_overdue: bool = False) -> None:
        del self._open[receipt]
        self._limited -= receipt.is_limited
        key = (receipt.topic_id, receipt.message_id)
        self._by_message[key].remove(receipt)
        if not self._by_message[key]:
            del self._by_message[key]
        acked_by, flaws = receipt.acked_by, [flaw for flaw in receipt.verdicts.values() if flaw]
        state: Literal["acked", "refused", "expired", "stored"] = "expired"
        reason = None
        if len(flaws) > acked_by and acked_by < CONFIRM_NEIGHBORS:
            state, reason = "refused", str(flaws[0])
        elif acked_by and (receipt.mark or not is_overdue):
            state = "acked"
        if receipt.mark and receipt.mark(state == "acked") and state == "expired":
            state = "stored"
        if state != "acked" and not receipt.is_asked_for:
            return
        topic_id, name = receipt.topic_id.hex(), receipt.reported_id.hex()
        self._emit(TopicPublishedEvent(topic_id, name, state, acked_by, reason))
