"""Closes connections that look alive although the peer has stopped sending or reading.

If the peer has stopped sending, we then reconnect and send it a new gossip Join.
"""

from __future__ import annotations

from math import inf
from typing import Protocol

import anyio

from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.node.topics.gossip_link import GossipLink
from kukuri_sidecar.node.topics.links import Links
from kukuri_sidecar.wire.ids import EndpointId, TopicId

MUTE_TIMEOUT_S = 2.0  # A peer that has ended all its streams gets this long to open a new stream.
SILENCE_S = 10.0  # A neighbour that has been silent for this long is sent a probe.
# A neighbour must answer our probe within this time. SILENCE_S + ANSWER_S matches our QUIC timeout of 15 s.
ANSWER_S = 5.0
# After closing a broken connection, we wait this long before sending the peer a new gossip Join. The peer
# must see the close first.
AGAIN_S = 0.5
SLOW_TIMEOUT_S = 30.0  # We disconnect a slow peer after the send backlog has been full for this long.


class Neighborhood(Protocol):
    """The gossip operations that ``LinkWatch`` needs to probe a neighbour and to reconnect."""

    def topics_with(self, peer: EndpointId) -> list[TopicId]:
        """Return the topics in which the peer is our neighbour."""

    def send_probe(self, peer: EndpointId, topic_id: TopicId) -> None:
        """Send a neighbour a liveness probe: a gossip message that every implementation answers."""

    def join_again(self, peer: EndpointId, topics: list[TopicId]) -> None:
        """Send the peer a Join for each of ``topics`` that we have not left."""


class LinkWatch:
    """Runs the timers that detect when a gossip peer stops sending or reads too slowly."""

    def __init__(self, links: Links, timer_queue: TimerQueue, swarm: Neighborhood) -> None:
        self._links = links
        self._timer_queue = timer_queue
        self._swarm = swarm

    def quiet(self, link: GossipLink) -> None:
        """Close the connection after ``MUTE_TIMEOUT_S`` if the peer no longer uses it.

        Normally, a connection is unused if the peer has no open stream on it. But Rust iroh leaves its
        streams open when it moves to a newer connection. So we close a replaced connection once data stops
        arriving.
        """

        def judge(now: float) -> None:
            is_outdated = self._links.is_outdated(link)
            if is_outdated and now < link.heard_at + MUTE_TIMEOUT_S:
                self.quiet(link)  # The old connection is still receiving data, so check again later.
                return
            if link.has_incoming and not is_outdated:
                return
            if self._links.is_spare(link):
                link.connection.close(0, "superseded")
            # The peer has stopped sending here. Unless it has another connection to us, assume that its send
            # loop has died, and reconnect.
            elif not self._links.spares(link.peer):
                self._start_over(link.peer, "send half lost")

        self._timer_queue.set(("quiet", link), anyio.current_time() + MUTE_TIMEOUT_S, judge)

    def probe_when_silent(self, peer: EndpointId, since: float) -> None:
        """Probe a neighbour that stays silent after ``since``, and reconnect if it does not answer.

        The probe is a HyParView Shuffle with TTL 0, which every healthy node answers.

        This works around a bug in Rust iroh: an oversize message kills the node's send loop. The node keeps
        its streams open and still acknowledges our data, so silence is the only symptom. Peers that run our
        implementation need no probe.
        """

        def ask(now: float) -> None:
            if any(link.has_heard_hello for link in self._links.of(peer)):
                return
            heard = self._heard_at(peer)
            if now < heard + SILENCE_S:
                self.probe_when_silent(peer, heard)
            elif topics := self._swarm.topics_with(peer):
                self._swarm.send_probe(peer, topics[0])
                self._timer_queue.set(("silence", peer), now + ANSWER_S, lambda now: judge(now, heard))
            else:
                self.probe_when_silent(peer, now)

        def judge(now: float, heard: float) -> None:
            if self._heard_at(peer) > heard:
                self.probe_when_silent(peer, now)
            else:
                self._start_over(peer, "no sign of life")

        self._timer_queue.set(("silence", peer), since + SILENCE_S, ask)

    def slow(self, link: GossipLink, since: float) -> None:
        """Close the link if its send backlog stays full until ``since + SLOW_TIMEOUT_S``."""

        def judge(now: float) -> None:
            if link.slow_since is None:
                return
            if now >= link.slow_since + SLOW_TIMEOUT_S:
                link.connection.close(0, "too slow")
            else:
                self.slow(link, link.slow_since)

        self._timer_queue.set(("slow", link), since + SLOW_TIMEOUT_S, judge)

    def closed(self, link: GossipLink) -> None:
        """Cancel the timers of a closed link. Call this after the link has been removed from ``_links``."""
        self._timer_queue.cancel(("quiet", link))
        self._timer_queue.cancel(("slow", link))
        if not self._links.of(link.peer):
            self._timer_queue.cancel(("silence", link.peer))

    def _start_over(self, peer: EndpointId, why: str) -> None:
        topics = self._swarm.topics_with(peer)
        for link in self._links.of(peer):
            link.connection.close(0, why)
        at = anyio.current_time() + AGAIN_S
        self._timer_queue.set(("again", peer), at, lambda _: self._swarm.join_again(peer, topics))

    def _heard_at(self, peer: EndpointId) -> float:
        return max((link.heard_at for link in self._links.of(peer)), default=-inf)
