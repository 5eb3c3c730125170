"""The service for signals. Until their first use it adds no part, timer or handler, and imports nothing."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from kukuri_sidecar.figures import SignalFigures
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.service import Fill, NodeContext, Service
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.rooms.signals.limits import MAX_KEYS, MAX_LISTENERS

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.signals.exchange import Exchange
    from kukuri_sidecar.rooms.signals.part import TopicSignals

SIGNALS_SHOW = (
    "members see whether we listen for signals; whoever sends us signals or listens to ours connects to us "
    "and sees {what}, and in a public topic anybody can do either"
)


class Signals(Service):
    """Gives a topic its part for signals when the host first needs it."""

    def __init__(self, context: NodeContext, peers: PeerPool) -> None:
        self.figures = SignalFigures(sent=0, unreached=0, repeated=0, received=0, dropped=0)
        self._context, self._peers = context, peers
        self._exchange: Exchange | None = None

    def find(self, topic: Topic) -> TopicSignals | None:
        """Return the part of an open topic, if it has had signals."""
        return self._exchange.open.get(topic.topic_id) if self._exchange else None

    def send(self, topic: Topic, key: str, payload: bytes) -> tuple[int, int]:
        """Return how many members listen, and to how many of them the signal is on its way."""
        return self._part_of(topic).send(key, payload)

    def listen(self, topic: Topic, listens: bool) -> None:
        """Tell an open topic's members whether we want signals."""
        if listens or self.find(topic):
            self._part_of(topic).listen(listens)

    def configure(self, config: Config) -> None:
        """Apply changed rate limits."""
        if self._exchange:
            self._exchange.configure(config)

    def fill(self) -> Fill:
        """Report the topics with the most listeners and keys."""
        parts = self._exchange.open.values() if self._exchange else ()
        return {
            "signal_listeners": (max((one.sender.listeners for one in parts), default=0), MAX_LISTENERS),
            "signal_keys": (max((one.sender.keys for one in parts), default=0), MAX_KEYS),
        }

    def observable(self) -> Sequence[str]:
        """Say what signals reveal, if there have been any."""
        is_hidden = self._context.config.relay.mode == "only"
        what = "our relay" if is_hidden else "our IP address"
        return [SIGNALS_SHOW.format(what=what)] if self._exchange else []

    def _part_of(self, topic: Topic) -> TopicSignals:
        if self._exchange is None:
            from kukuri_sidecar.rooms.signals.exchange import Exchange

            self._exchange = Exchange(self._context.config, self._peers, self.figures)
        return self._exchange.part_of(topic)
