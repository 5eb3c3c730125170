"""The facts that take a pass over all topics. A node with many topics reads them less often."""

from __future__ import annotations

from typing import TYPE_CHECKING

from kukuri_sidecar.figures import TopicHealth
from kukuri_sidecar.node.insight.rates import Rates
from kukuri_sidecar.node.states import TopicState

if TYPE_CHECKING:
    from kukuri_sidecar.node.insight.insight import NodeView

MANY_TOPICS = 100  # Up to this number, every look at the health reads all topics.
TOPICS_S = 9  # Health promises to report on topics and peers within 55 s, of which it waits 35 s.
STORES_S = 3  # It promises to report a full store within 10 s, of which it waits 5 s.


class Survey:
    """Holds the latest reading. ``message_rates`` follows the counts ``received`` and ``published``."""

    def __init__(self, services: NodeView) -> None:
        self._services = services
        self._read_at = 0.0
        self.topics = TopicHealth(joined=0, joining=0, isolated=0, paused=0)
        self.places = self.starved = self.received = self.published = 0
        self.is_history_full = self.is_state_full = False
        self.message_rates = Rates()

    def update(self, now: float, *, may_be_old: bool) -> None:
        """Read the topics again. With ``may_be_old``, a node with many topics reads only what is due."""
        services, topics = self._services, self.topics
        reads_all = not may_be_old or topics.joined + topics.joining + topics.isolated <= MANY_TOPICS
        before, self._read_at = self._read_at, now
        if reads_all or now // STORES_S != before // STORES_S:
            self.is_history_full = services.history.is_nearly_full
            self.is_state_full = services.shared_states.is_nearly_full
        if reads_all or now // TOPICS_S != before // TOPICS_S:
            states, messages = services.topics.states(), services.topics.swarm.totals()
            self.topics = TopicHealth(
                joined=states[TopicState.JOINED],
                joining=states[TopicState.JOINING],
                isolated=states[TopicState.ISOLATED],
                paused=states[TopicState.PAUSED],
            )
            self.places, self.starved = services.peers.shares.places, services.topics.starved()
            self.received, self.published = messages.delivered, messages.published
            self.message_rates.note(now, (self.received, self.published))
