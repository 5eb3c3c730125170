"""Tells the neighbours of a leave, and notices theirs (docs/wire/history.md)."""

from __future__ import annotations

from collections.abc import Callable

import anyio

from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.history.askers import PROOF_NUMBERS, Asker
from kukuri_sidecar.proto.history.exchange import HistoryExchange, HistoryMessage
from kukuri_sidecar.proto.history.handover import ASK_AGAIN_S
from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.reconcile import Outline, Survey


def says_leaving(message: HistoryMessage) -> bool:
    """Return whether this is a leaver's answer: no store is empty and has older entries."""
    return isinstance(message, Outline) and message.has_older and not message.size_bytes


def asks_as_leaver(message: HistoryMessage) -> bool:
    """Return whether this is a question that only a leave asks."""
    return isinstance(message, Survey) and Asker.LEAVE.owns(message.number)


def hands_over(message: HistoryMessage) -> bool:
    """Return whether a leaver's question is about its entries, and does not only tell of the leave."""
    return isinstance(message, Survey) and message.low < message.high


class Leavers:
    """A device begins to leave before it asks, so of two that leave together at least one learns of it."""

    def __init__(
        self, topic: Topic, exchange: HistoryExchange, send: Callable[[EndpointId, Survey | Outline], None]
    ) -> None:
        self._topic, self._exchange, self._send = topic, exchange, send
        self._number: int | None = None
        self._answers: dict[EndpointId, bool] = {}
        self._news = Bell()

    async def ask(self) -> list[EndpointId]:
        """Return the neighbours that say that they are leaving. One that is silent counts as absent."""
        topic, exchange = self._topic, self._exchange
        asked = [peer for peer, one in exchange.partners.items() if one.has_history and topic.is_member(peer)]
        self._number, self._answers = Asker.LEAVE.first_number(topic.context.rng), {}
        for peer in asked:
            self._send(peer, Survey(topic.topic_id, self._number, exchange.KINDS[0], b"", b""))
        rtt_s = max(map(exchange.lines.rtt_s, asked), default=0.0)
        with anyio.move_on_after(patience_s(ASK_AGAIN_S, rtt_s, 2)):
            await self._news.until(lambda: all(peer in self._answers for peer in asked))
        self._number = None
        return [peer for peer in asked if self._answers.get(peer)]

    def take(self, peer: EndpointId, message: HistoryMessage) -> bool:
        """Return whether a frame is an answer to ``ask``, or asks for a proof while we leave."""
        topic, exchange = self._topic, self._exchange
        if peer not in exchange.partners:
            return False
        if isinstance(message, Outline) and message.number == self._number:
            self._answers[peer] = says_leaving(message)
            self._news.ring()
            return True
        if isinstance(message, Survey) and topic.is_leaving and message.number >= PROOF_NUMBERS:
            if exchange.lines.may_send(peer, is_asked=True):
                self._send(peer, Outline(topic.topic_id, message.number, True, 0, (), ()))
            return True
        return False
