"""Finds topic members on the local network, without DHT, tickets or internet access.

We advertise a tag for each of our topics by mDNS (see ``wire.local_record``), and immediately dial any peer
that advertises the same topic.

Rust iroh nodes advertise no topics. With ``local.probe_iroh_nodes`` we probe them with a gossip Join while a
topic has no neighbour. We rate-limit the probes and disconnect from nodes that do not answer.
"""

from __future__ import annotations

from functools import partial

import anyio

from kukuri_sidecar.node.discovery.local_topics import Announcer
from kukuri_sidecar.node.discovery.provider import Discovered
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.rendezvous.search import TopicSearch
from kukuri_sidecar.node.rendezvous.stopwatch import Stopwatch
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.wire.addr import HostPort, PeerHint
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.local_record import MAX_TAGS, topic_tag

# Delay before we probe Rust iroh nodes, which do not advertise their topics by mDNS. A peer that does
# advertise our topic may appear meanwhile and make the probe unnecessary.
GUESS_AFTER_S = 2.0
# Number of Rust iroh nodes that we probe at a time. A probe is a gossip Join, which only members answer.
GUESSES = 2
# Rust iroh nodes do not advertise their topics, so we probe them at this interval while we have no neighbour.
GUESS_EVERY_S = 10.0
# Wait this long for a LAN node to answer our gossip Join, including the dial. A node outside the topic never
# answers.
ANSWER_S = 7.0
# A node is probed again after this time, because it may have joined the topic meanwhile.
GUESS_AGAIN_S = 600.0
# Ours: a member that is heard this long after our join has come later, so we do not time that search.
TIMED_S = 5.0


class LocalNetworkRendezvous:
    """Finds members of our topics among the endpoints that mDNS has discovered on the local network."""

    def __init__(self, own_id: EndpointId, peers: PeerPool, timer_queue: TimerQueue) -> None:
        self.announcer: Announcer | None = None
        self._probes = False
        self._own_id = own_id
        self._peers = peers
        self._timer_queue = timer_queue
        self._searches: dict[TopicId, TopicSearch] = {}
        self._stopwatches: dict[TopicId, Stopwatch] = {}
        self._here: dict[EndpointId, tuple[Discovered, tuple[bytes, ...] | None]] = {}
        # Key: an iroh node that we have probed with a gossip Join. Value: when we may probe it again.
        self._guessed: dict[EndpointId, float] = {}

    # --- methods called by the rendezvous service ------------------------------------------------------

    def configure(self, *, probes: bool) -> None:
        """Set whether we probe Rust iroh nodes."""
        self._probes = probes
        self._plan_guess(GUESS_AFTER_S)

    def start(self, search: TopicSearch) -> None:
        """Search the local network for members of a topic, and advertise our membership by mDNS."""
        running = self._searches.get(search.topic_id)
        if running and running.plan == search.plan:
            return
        self._searches[search.topic_id] = search
        self._stopwatches[search.topic_id] = stopwatch = Stopwatch(partial(search.on_found, "local"))
        stopwatch.restart()
        self._guessed.clear()
        for endpoint_id in list(self._here):
            self._match(endpoint_id, [search])
        self._topics_changed()

    def stop(self, topic_id: TopicId) -> None:
        """Stop searching the local network for the topic's members, and stop advertising the topic."""
        self._stopwatches.pop(topic_id, None)
        if self._searches.pop(topic_id, None):
            self._topics_changed()

    def members(self, topic_id: TopicId) -> int | None:
        """Count the endpoints that advertise a topic; None if we do not search for it."""
        if (search := self._searches.get(topic_id)) is None:
            return None
        here = self._here.items()
        return sum(topic_tag(topic_id, search.plan.secret, peer) in (tags or ()) for peer, (_, tags) in here)

    def network_changed(self) -> None:
        """Restart the search for local topic members, and announce our mDNS record on the new network."""
        self._guessed.clear()
        if self.announcer:
            self.announcer.network_changed()

    # --- methods called by mDNS discovery --------------------------------------------------------------

    def tags(self) -> tuple[bytes, ...]:
        """Return the short hashes that advertise our topics by mDNS, most recently joined topic first."""
        latest = [one for one in reversed(self._searches.values()) if not one.plan.only_reads][:MAX_TAGS]
        return tuple(topic_tag(one.topic_id, one.plan.secret, self._own_id) for one in latest)

    def found(self, discovered: Discovered, tags: tuple[bytes, ...] | None) -> None:
        """Record an endpoint discovered by mDNS, and report it as a member of the topics that we share.

        ``tags`` identifies the endpoint's topics. It is None for Rust iroh nodes, which advertise no topics.
        """
        endpoint_id = discovered.endpoint_id
        is_new = endpoint_id not in self._here
        self._here[endpoint_id] = (discovered, tags)
        if self._peers.knows(endpoint_id):
            self._learn(discovered)
        if self._match(endpoint_id, list(self._searches.values())) and is_new and self.announcer:
            self.announcer.introduce()
        if tags is None:
            self._plan_guess(GUESS_AFTER_S)

    def gone(self, endpoint_id: EndpointId) -> None:
        """Forget an endpoint that has disappeared from mDNS, without closing connections to it."""
        self._here.pop(endpoint_id, None)

    # --- finding topic members among the discovered endpoints ------------------------------------------

    def _match(self, endpoint_id: EndpointId, searches: list[TopicSearch]) -> bool:
        """Report the endpoint as a member of each topic that it advertises; return whether any matched."""
        discovered, tags = self._here[endpoint_id]
        shared = [
            search
            for search in searches
            if tags and topic_tag(search.topic_id, search.plan.secret, endpoint_id) in tags
        ]
        if shared:
            self._learn(discovered)
        for search in shared:
            if (stopwatch := self._stopwatches[search.topic_id]).elapsed_s() < TIMED_S:
                stopwatch.stop()
            if not search.topics.knows(search.topic_id, endpoint_id):
                search.topics.met(search.topic_id, endpoint_id)
        return bool(shared)

    def _learn(self, discovered: Discovered) -> None:
        self._peers.absences.end(discovered.endpoint_id)
        hosts = tuple(HostPort(*address) for address in discovered.addresses)
        self._peers.learn(
            PeerHint(discovered.endpoint_id, hosts, discovered.relay_urls), discovered.provenance
        )

    def _topics_changed(self) -> None:
        if self.announcer:
            self.announcer.topics_changed()
        self._plan_guess(GUESS_AFTER_S)

    def _plan_guess(self, pause_s: float) -> None:
        if self._probes and self._searches and any(tags is None for _, tags in self._here.values()):
            self._timer_queue.set("guess nearby", anyio.current_time() + pause_s, self._guess)

    def _guess(self, now: float) -> None:
        """Probe a few iroh nodes on the LAN by sending them a Join for each topic that has no neighbours."""
        searches = self._searches.values() if self._probes else ()
        lonely = [search for search in searches if not (search.neighbors() or search.plan.secret)]
        self._guessed = {peer: at for peer, at in self._guessed.items() if now < at and peer in self._here}
        plain = [peer for peer, (_, tags) in self._here.items() if tags is None and peer not in self._guessed]
        for peer in plain[:GUESSES] if lonely else ():
            self._guessed[peer] = now + GUESS_AGAIN_S
            self._learn(self._here[peer][0])
            for search in lonely:
                search.topics.met(search.topic_id, peer)
            self._timer_queue.set(("guessed", peer), now + ANSWER_S, partial(self._let_go, peer))
        self._plan_guess(GUESS_EVERY_S)

    def _let_go(self, peer: EndpointId, _: float) -> None:
        if search := next(iter(self._searches.values()), None):
            search.topics.on_join_timeout(peer)
