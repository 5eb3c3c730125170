"""The facts that take a pass over all topics. They are read only as often as health needs them."""

from __future__ import annotations

from typing import Protocol

from kukuri_sidecar.assembly.insight.rates import Rates
from kukuri_sidecar.figures import TopicHealth
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.states import TopicState
from kukuri_sidecar.node.topics.topics import Topics
from kukuri_sidecar.rooms.blobs.blobs import Blobs
from kukuri_sidecar.rooms.groups.service import Groups
from kukuri_sidecar.rooms.history.history import History
from kukuri_sidecar.rooms.shared_state.service import SharedStates

MANY_TOPICS = 100  # Up to this number, their states are read every second.
TOPICS_S = 9  # Health promises to report on topics and peers within 55 s, of which it waits 35 s.
STORES_S = 3  # It promises to report a full store within 10 s, of which it waits 5 s.


class Surveyed(Protocol):
    """The services that a survey reads."""

    peers: PeerPool
    topics: Topics
    history: History
    shared_states: SharedStates
    blobs: Blobs
    groups: Groups


class Survey:
    """Holds the latest reading. ``message_rates`` follows the counts ``received`` and ``published``."""

    def __init__(self, services: Surveyed) -> None:
        self._services = services
        self._read_at = 0.0
        self.topics = TopicHealth(joined=0, joining=0, isolated=0, paused=0)
        self.places = self.starved = self.received = self.published = 0
        self.is_history_full = self.is_state_full = self.is_blob_store_full = self.is_log_share_full = False
        self.needs_update = False
        self.message_rates = Rates()

    def update(self, now: float, *, is_complete: bool) -> None:
        """Read what is due, or everything."""
        services, topics = self._services, self.topics
        before, self._read_at = self._read_at, now
        if is_complete or now // STORES_S != before // STORES_S:
            self.is_history_full = services.history.is_nearly_full
            self.is_state_full = services.shared_states.is_nearly_full
            self.is_blob_store_full = services.blobs.is_nearly_full()
            self.is_log_share_full = services.groups.is_nearly_full()
            self.needs_update = services.groups.needs_update()
        is_due = is_complete or now // TOPICS_S != before // TOPICS_S
        if is_due or topics.joined + topics.joining + topics.isolated <= MANY_TOPICS:
            states = services.topics.states()
            self.topics = TopicHealth(
                joined=states[TopicState.JOINED],
                joining=states[TopicState.JOINING],
                isolated=states[TopicState.ISOLATED],
                paused=states[TopicState.PAUSED],
            )
            self.places, self.starved = services.peers.shares.places, services.topics.starved()
        if is_due:
            messages = services.topics.swarm.totals()
            self.received, self.published = messages.delivered, messages.published
            self.message_rates.note(now, (self.received, self.published))
