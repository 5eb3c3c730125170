"""Looks for our unacknowledged messages at each neighbour, however long ago and by whom they were carried."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from math import inf

import anyio
from msgspec import Struct, field

from kukuri_sidecar.node.topics.delivery import Delivery
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.history.askers import Asker
from kukuri_sidecar.proto.history.exchange import HistoryExchange
from kukuri_sidecar.proto.history.holdings import Holdings
from kukuri_sidecar.rooms.history.store import HistoryStore
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.history import TIME_BYTES
from kukuri_sidecar.wire.ids import EndpointId, MessageId
from kukuri_sidecar.wire.reconcile import Kind, Outline, encode_reconcile

# After a meeting or a fetch we look after each of these pauses, as the messages may still be on their way.
PAUSES_S = (0.5, 2.0, 8.0, 32.0)
STEP_S = 0.05  # This paces the neighbour's work and the host's events.
REST_S = 1.0  # Each step that found nothing puts off the next look, as a neighbour may never take old ones.
ANSWER_S = 2.0  # A full inbox drops questions.
MAX_ASKED = 1_024  # A neighbour without a history is asked for about this many verdicts in one look.


class _Look(Struct):
    due_at: float = inf
    rest_until: float = -inf
    tries: int = 0
    idle_steps: int = 0
    batches: Iterator[dict[bytes, bytes]] | None = None
    holdings: Holdings | None = None
    asked: dict[bytes, bytes] = field(default_factory=dict)  # Positions by id.


class Lookout:
    """Calls ``seen`` with the neighbour, the id, and the source and number of each message that it finds."""

    def __init__(
        self,
        topic: Topic,
        store: HistoryStore,
        exchange: HistoryExchange,
        send: Callable[[EndpointId, bytes], None],
        seen: Callable[[EndpointId, MessageId, bytes], None],
    ) -> None:
        self._topic, self._store, self._exchange = topic, store, exchange
        self._context, self._send, self._seen = topic.context, send, seen
        self._looks: dict[EndpointId, _Look] = {}

    def look_at(self, peer: EndpointId) -> None:
        """Look soon, because a neighbour is new or may have more than before."""
        if peer in self._exchange.partners and self._topic.access.name != "keeper":
            look = self._looks.setdefault(peer, _Look())
            look.tries = 0
            if look.batches is None:
                look.due_at = min(look.due_at, max(look.rest_until, anyio.current_time() + PAUSES_S[0]))
                self._arm()

    def look_at_all(self) -> None:
        """Look at every neighbour."""
        for peer in self._exchange.partners:
            self.look_at(peer)

    def forget(self, peer: EndpointId) -> None:
        """Stop looking at a peer."""
        self._looks.pop(peer, None)

    def close(self) -> None:
        """Stop looking."""
        self._context.timer_queue.cancel(self)

    def asked(self, peer: EndpointId, name: bytes) -> bytes | None:
        """Return the source and number of a stored message that we have asked this neighbour about."""
        position = self._looks[peer].asked.get(name) if peer in self._looks else None
        is_stored = position and self._store.kind_of(position[TIME_BYTES:]) == Kind.MESSAGE
        return position[TIME_BYTES:] if position and is_stored else None

    def on_outline(self, peer: EndpointId, outline: Outline) -> bool:
        """Take an answer; return False if we have not asked."""
        look = self._looks.get(peer)
        if not (look and look.holdings) or (held := look.holdings.on_outline(outline)) is None:
            return False
        self._found(peer, held)
        look.idle_steps += not held
        look.due_at = anyio.current_time() + STEP_S
        self._arm()
        return True

    def _found(self, peer: EndpointId, positions: Iterable[bytes]) -> None:
        """Note that a neighbour has shown the messages at these positions."""
        if self._topic.queue:  # Its messages are about to get receipts, and must be reported once.
            return
        for position in positions:
            number = position[TIME_BYTES:]
            if number.startswith(self._context.secret.endpoint_id) and number not in self._store.acked:
                for row in self._store.rows(Kind.MESSAGE, position, position + b"\0", 1):
                    if row.content:
                        self._seen(peer, message_id(row.content), number)

    def _arm(self) -> None:
        due_at = min((look.due_at for look in self._looks.values()), default=inf)
        self._context.timer_queue.set(self, due_at, self._poll)

    def _poll(self, now: float) -> None:
        for peer, look in self._looks.items():
            if now >= look.due_at:
                look.due_at = now + self._step(peer, look, now)
        self._arm()

    def _step(self, peer: EndpointId, look: _Look, now: float) -> float:
        """Ask one question or read one batch, and return the time until the next step."""
        topic, exchange, delivery = self._topic, self._exchange, self._topic.part(Delivery)
        if not topic.is_open:
            return inf
        if topic.queue or not delivery.has_room():
            return PAUSES_S[0]
        if look.holdings and (survey := look.holdings.question(topic.topic_id)):
            if not exchange.lines.may_send(peer, is_asked=True):
                return PAUSES_S[0]
            self._send(peer, encode_reconcile(survey))
            return exchange.wait_s(peer, ANSWER_S)
        if look.batches is None:
            look.batches, look.asked = self._store.unacked(self._context.secret.endpoint_id), {}
            look.tries, look.idle_steps = look.tries + 1, 0
        asked = next(look.batches, None) if len(look.asked) < MAX_ASKED else None
        if asked is None:
            return self._end(peer, look, now)
        if asked and exchange.partners[peer].has_history:
            number = Asker.LOOKOUT.first_number(self._context.rng)
            look.holdings = Holdings(self._store, asked.values(), number)
        elif asked:
            look.asked |= asked
            delivery.receipts.ask(peer, topic.topic_id, list(asked))
        return STEP_S

    def _end(self, peer: EndpointId, look: _Look, now: float) -> float:
        has_asked, rest_s = bool(look.asked or look.holdings), REST_S * look.idle_steps
        look.batches, look.holdings, look.rest_until = None, None, now + rest_s
        is_over = look.tries >= len(PAUSES_S) or (look.tries and not has_asked)
        return inf if is_over else max(rest_s, PAUSES_S[look.tries])
