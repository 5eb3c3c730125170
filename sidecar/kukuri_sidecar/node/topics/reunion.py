"""The part of a topic that joins two halves of its swarm while nobody writes.

Each half has enough neighbours, so neither looks for more. Gossip notices the split only at a message.
"""

from __future__ import annotations

from math import inf

import anyio

from kukuri_sidecar.common_types import NeighborDownReason
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.topics.presence import Presence
from kukuri_sidecar.node.topics.swarm import Swarm
from kukuri_sidecar.node.topics.topic import Part, Topic, TopicTotals
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.gossip.events import JoinTopic
from kukuri_sidecar.wire.ids import EndpointId

# All of these are ours.
LISTED_S = 1.0  # Presence lists a member of our own half within this time.
CALM_S = 5.0  # While we gain neighbours the swarm is still forming, and a Join would only evict somebody.
JOINS_PER_S, JOINS_BURST = 1 / 120, 2
WAIT_S = 3_600.0  # We nudge a lost neighbour this long. Later, only the rendezvous finds it.
MAX_NOTED = 16


class Reunion(Part):
    """Sends a Join to a member that has shown up and seems to belong to another half."""

    def __init__(self, topic: Topic, peers: PeerPool, swarm: Swarm, totals: TopicTotals) -> None:
        super().__init__(topic)
        self._peers, self._swarm, self._totals = peers, swarm, totals
        self._asked: EndpointId | None = None
        self._lost: dict[EndpointId, None] = {}  # Neighbours that fell silent, the latest last.
        self._found: dict[EndpointId, None] = {}
        self._calm_at = -inf
        self._joins = TokenBucket(JOINS_PER_S, JOINS_BURST)

    def close(self) -> None:
        """Send no further Join."""
        self._found.clear()
        self.topic.context.timer_queue.cancel(self)

    def neighbor_up(self, peer: EndpointId) -> None:
        """Wait until the swarm is calm again."""
        if peer == self._asked:
            self._asked = None
            self._totals.reunions += 1
        self._lost.pop(peer, None)
        self._calm_at = anyio.current_time() + CALM_S

    def neighbor_down(self, peer: EndpointId, reason: NeighborDownReason) -> None:
        """Wait for a neighbour that fell silent, which nobody dials while we have others."""
        if reason == "connection_lost" and not self._peers.connection(peer):
            _note(self._lost, peer)
            if self.topic.join.neighbors and not self.topic.is_passive:
                self._peers.absences.wait_for(peer, None, most_s=WAIT_S)

    def found(self, peer: EndpointId) -> None:
        """Consider a member that has shown up."""
        if peer not in self.topic.join.neighbors:
            if not self._found:
                self.topic.context.timer_queue.set(self, anyio.current_time() + LISTED_S, self._look)
            _note(self._found, peer)

    def _look(self, now: float) -> None:
        if now < (ready_at := max(self._calm_at, now + self._joins.wait_s(now))):
            self.topic.context.timer_queue.set(self, ready_at, self._look)
            return
        found, self._found = self._found, {}
        if peer := next(filter(self._seems_apart, reversed(found)), None):
            self._joins.take(now)
            self._asked = peer
            self._lost.pop(peer, None)
            self._swarm.handle(JoinTopic(self.topic.topic_id, (peer,)))

    def _seems_apart(self, peer: EndpointId) -> bool:
        topic, present = self.topic, set(self.topic.part(Presence).present())
        if peer in present or peer in topic.join.neighbors:
            return False
        if peer in self._lost:
            return True
        # Without presence most members of a large topic are strangers, so only a free place is offered.
        has_room = len(topic.join.neighbors) < topic.context.config.gossip.active_view
        return bool(present or has_room) and peer not in self._swarm.passive_view(topic.topic_id)


def _note(peers: dict[EndpointId, None], peer: EndpointId) -> None:
    peers.pop(peer, None)
    peers[peer] = None
    if len(peers) > MAX_NOTED:
        del peers[next(iter(peers))]
