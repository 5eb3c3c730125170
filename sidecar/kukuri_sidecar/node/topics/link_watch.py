"""Reconnects to a neighbour whose connection looks alive although it has stopped sending."""

from __future__ import annotations

from math import inf
from typing import Protocol

import anyio

from kukuri_sidecar.node.peers.links import Links
from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.wire.ids import EndpointId, TopicId

SILENCE_S = 10.0  # A neighbour that has been silent for this long is sent a probe.
# A neighbour must answer our probe within this time. SILENCE_S + ANSWER_S matches our QUIC timeout of 15 s.
ANSWER_S = 5.0
# After closing a broken connection, we wait this long before sending the peer a new gossip Join. The peer
# must see the close first.
AGAIN_S = 0.5


class Neighborhood(Protocol):
    """The gossip operations that ``LinkWatch`` needs to probe a neighbour and to reconnect."""

    def topics_with(self, peer: EndpointId) -> list[TopicId]:
        """Return the topics in which the peer is our neighbour."""

    def has_greeted(self, peer: EndpointId) -> bool:
        """Return whether the peer has sent its capabilities, which Rust iroh never does."""

    def send_probe(self, peer: EndpointId, topic_id: TopicId) -> None:
        """Send a neighbour a liveness probe: a gossip message that every implementation answers."""

    def join_again(self, peer: EndpointId, topics: list[TopicId]) -> None:
        """Send the peer a Join for each of ``topics`` that we have not left."""


class LinkWatch:
    """Runs the timers that detect when a gossip peer stops sending."""

    def __init__(self, links: Links, swarm: Neighborhood) -> None:
        self._links = links
        self._timer_queue = links.timer_queue
        self._swarm = swarm

    def probe_when_silent(self, peer: EndpointId, since: float) -> None:
        """Probe a neighbour that stays silent after ``since``, and reconnect if it does not answer.

        The probe is a HyParView Shuffle with TTL 0, which every healthy node answers.

        This works around a bug in Rust iroh: an oversize message kills the node's send loop. The node keeps
        its streams open and still acknowledges our data, so silence is the only symptom. Peers that run our
        implementation need no probe.
        """

        def ask(now: float) -> None:
            if not self._links.get(peer) or self._swarm.has_greeted(peer):
                return
            heard = self._heard_at(peer)
            if now < heard + SILENCE_S:
                self.probe_when_silent(peer, heard)
            elif topics := self._swarm.topics_with(peer):
                self._swarm.send_probe(peer, topics[0])
                due = now + patience_s(ANSWER_S, self._links.rtt_s(peer))
                self._timer_queue.set(("silence", peer), due, lambda now: judge(now, heard))
            else:
                self.probe_when_silent(peer, now)

        def judge(now: float, heard: float) -> None:
            if self._heard_at(peer) > heard:
                self.probe_when_silent(peer, now)
            else:
                self.start_over(peer, "no sign of life")

        self._timer_queue.set(("silence", peer), since + SILENCE_S, ask)

    def start_over(self, peer: EndpointId, why: str) -> None:
        """If the peer is our neighbour, close its connections and then send it a new Join."""
        topics = self._swarm.topics_with(peer)
        if not topics:
            return
        for link in self._links.of(peer):
            link.connection.close(0, why)
        at = anyio.current_time() + AGAIN_S
        self._timer_queue.set(("again", peer), at, lambda _: self._swarm.join_again(peer, topics))

    def _heard_at(self, peer: EndpointId) -> float:
        return max((link.heard_at for link in self._links.of(peer)), default=-inf)
