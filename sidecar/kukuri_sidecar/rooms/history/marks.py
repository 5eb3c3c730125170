"""Marks our stored messages as acked when a neighbour shows that it has them, and tells the host.

For what was just sent, the neighbours give verdicts. ``lookout`` finds all others.
The comparison behind ``unsent`` may be faster than both, so it reports what it finds to ``shown``.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from heapq import heappop, heappush
from typing import Literal

import anyio

from kukuri_sidecar.events import TopicPublishedEvent
from kukuri_sidecar.node.topics.delivery import Delivery
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.history.exchange import HistoryExchange
from kukuri_sidecar.rooms.history.files import MAX_IN_FLIGHT
from kukuri_sidecar.rooms.history.lookout import STEP_S, Lookout
from kukuri_sidecar.rooms.history.store import HistoryStore
from kukuri_sidecar.wire.delivery import Flaw
from kukuri_sidecar.wire.envelope import Envelope
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.history import TIME_BYTES
from kukuri_sidecar.wire.ids import EndpointId, MessageId
from kukuri_sidecar.wire.reconcile import Kind

ASK_S = 0.05  # Verdicts are asked for in batches, which take little of a neighbour's limit on frames.
AGAIN_S, LATEST_ASK_S = 0.5, 4.0  # The interval between repetitions doubles from the one to the other.
SMALL_BATCH = 8  # A larger one goes to a single neighbour at first, as one verdict is enough.
# Delivery can supply a sent message for 2 minutes, even if the history has evicted it; the rest is transit.
IN_FLIGHT_S = 150.0
MARKED_AT_ONCE = 256  # Each mark is an event, and a subscription holds 4,096 of those.


class Marks:
    """Implements ``recorder.Marks``. A *number* is a message's source and its number in it."""

    def __init__(
        self,
        topic: Topic,
        store: HistoryStore,
        exchange: HistoryExchange,
        send: Callable[[EndpointId, bytes], None],
        on_change: Callable[[], None],
    ) -> None:
        self.lookout = Lookout(topic, store, exchange, send, self.seen)
        self._topic, self._store, self._on_change = topic, store, on_change
        self._context, self._topic_hex = topic.context, topic.topic_id.hex()
        self._in_flight: dict[bytes, bytes] = {}  # Numbers by id, oldest first.
        self._evicted: dict[bytes, None] = {}  # Those of them that are no longer stored.
        self._unasked: list[bytes] = []
        self._batches: list[tuple[float, float, list[bytes]]] = []  # A heap of (due, sent at, ids).

    def __len__(self) -> int:
        return len(self._in_flight)

    def of(self, author: bytes, session: int, seq: int) -> Literal["queued", "acked"] | None:
        """Return the mark of a stored message; None if another device wrote it, or it cannot be read now."""
        if author != self._context.secret.endpoint_id:
            return None
        store, source = self._store, author + session.to_bytes(4)
        if (number := source + seq.to_bytes(4)) in store.acked:
            return "acked"
        return "queued" if number in store.unsaved or store.acked.knows(source) else None

    def sent(self, name: MessageId, envelope: Envelope) -> None:
        """Ask for verdicts on a stored message that is on its way."""
        if len(self._in_flight) >= MAX_IN_FLIGHT:
            self._give_up([next(iter(self._in_flight))])
        self._in_flight[name] = envelope.session_key + envelope.seq.to_bytes(4)
        if not self._unasked:
            now = anyio.current_time()
            heappush(self._batches, (now + ASK_S, now, self._unasked))
            self._context.timer_queue.set(self, self._batches[0][0], self._ask)
        self._unasked.append(name)

    def judged(self, peer: EndpointId, verdicts: Iterable[tuple[bytes, Flaw | None]]) -> None:
        """Take a neighbour's verdicts."""
        in_flight, asked = self._in_flight.get, self.lookout.asked
        taken = (name for name, flaw in verdicts if flaw is None)
        self._seen(
            peer, ((name, number) for name in taken if (number := in_flight(name) or asked(peer, name)))
        )

    def seen(self, peer: EndpointId, name: MessageId, number: bytes) -> None:
        """Note that a neighbour has a message. If that has a receipt, the receipt tells the host."""
        self._seen(peer, [(name, number)])

    def shown(self, peer: EndpointId, positions: Iterable[bytes]) -> Iterator[float]:
        """Mark and report the messages that a neighbour has stored, and yield the pauses between batches.

        This waits neither for the queue nor for a receipt, as the host is about to hear that they are sent.
        """
        store, own_id = self._store, self._context.secret.endpoint_id
        own = (one for one in positions if one.startswith(own_id, TIME_BYTES))
        unmarked = sorted(one for one in own if one[TIME_BYTES:] not in store.acked)
        for at in range(0, len(unmarked), MARKED_AT_ONCE):
            if at:
                yield STEP_S
            start, numbers = store.start(), dict[MessageId, bytes]()
            for position in unmarked[at : at + MARKED_AT_ONCE]:
                for row in store.rows(Kind.MESSAGE, position, position + b"\0", 1):
                    if row.content and position >= start:  # Older ones are not compared.
                        numbers[message_id(row.content)] = position[TIME_BYTES:]
            self._topic.queue.note_acked(numbers)
            for name in numbers:
                self._topic.part(Delivery).receipts.conclude(peer, self._topic.topic_id, name)
            self._seen(peer, numbers.items())

    def settled(self, name: MessageId, envelope: Envelope, is_acked: bool) -> bool:
        """Take the outcome of a receipt; return whether the message can still be delivered."""
        number = envelope.session_key + envelope.seq.to_bytes(4)
        if is_acked:
            self._mark(name, number)
            self._on_change()
        return is_acked or not (self._topic.is_left or self._store.kind_of(number) == Kind.RETRACTION)

    def lost(self, name: MessageId) -> None:
        """Report a message that was deleted without a mark, once nothing can deliver it any more."""
        if name in self._in_flight:
            self._evicted[name] = None
        elif not self._topic.queue.withdraw(name, "expired"):
            self._context.emit(TopicPublishedEvent(self._topic_hex, name.hex(), "expired", 0))

    def close(self) -> None:
        """Stop asking, and report what is neither stored nor acked."""
        self._give_up(list(self._evicted))
        self._context.timer_queue.cancel(self)
        self.lookout.close()

    def _seen(self, peer: EndpointId, messages: Iterable[tuple[bytes, bytes]]) -> None:
        receipts, topic_id, acked = (
            self._topic.part(Delivery).receipts,
            self._topic.topic_id,
            self._store.acked,
        )
        for name, number in messages:
            if receipts.of(topic_id, name):
                receipts.judged(peer, topic_id, name, None)
            elif number not in acked:
                self._mark(name, number)
                self._context.emit(TopicPublishedEvent(self._topic_hex, name.hex(), "acked", 1))
        if acked.unsaved:
            self._on_change()

    def _mark(self, name: bytes, number: bytes) -> None:
        self._in_flight.pop(name, None)
        self._evicted.pop(name, None)
        self._store.acked.add(number)

    def _give_up(self, names: list[bytes]) -> None:
        for name in names:
            del self._in_flight[name]
            if name in self._evicted:
                del self._evicted[name]
                self.lost(MessageId(name))

    def _ask(self, now: float) -> None:
        fresh, again, self._unasked = list[bytes](), list[bytes](), []
        while self._batches and now >= self._batches[0][0]:
            due_at, sent_at, names = heappop(self._batches)
            names, age_s = [name for name in names if name in self._in_flight], now - sent_at
            if age_s >= IN_FLIGHT_S:
                self._give_up(names)
            elif names:
                heappush(self._batches, (now + min(max(age_s, AGAIN_S), LATEST_ASK_S), sent_at, names))
                (fresh if due_at < sent_at + AGAIN_S else again).extend(names)
            if names and age_s >= LATEST_ASK_S:  # The neighbours may have forgotten their verdicts.
                self.lookout.look_at_all()
        if self._topic.is_open:
            self._send_questions(fresh, again)
        if self._batches:
            self._context.timer_queue.set(self, self._batches[0][0], self._ask)

    def _send_questions(self, fresh: list[bytes], again: list[bytes]) -> None:
        delivery, topic_id = self._topic.part(Delivery), self._topic.topic_id
        for index, peer in enumerate(self._topic.join.neighbors):
            names = fresh if index == 0 or len(fresh) <= SMALL_BATCH else []
            if not delivery.is_behind(peer):  # Repetitions must not fill the queue of one that is stuck.
                names = names + again
            if names := [name for name in names if not delivery.receipts.of(topic_id, name)]:
                delivery.receipts.ask(peer, topic_id, names)
