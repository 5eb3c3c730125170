"""Schedules join attempts: decides which peers get a gossip Join, and when, until a topic has a neighbour.

This module does no I/O. The caller sends the Joins.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import inf

from kukuri_sidecar.node.states import TopicState
from kukuri_sidecar.proto.backoff import backoff
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.core import OrderedSet, Rng, sample
from kukuri_sidecar.wire.ids import EndpointId

# Maximum number of join candidates per topic: 64 bootstrap peers plus 64 discovered peers.
MAX_CANDIDATES = 128
# Number of peers that get a gossip Join in each attempt to join a topic.
CANDIDATES_PER_ATTEMPT = 4
# A join attempt needs a timeout, because a Rust iroh node that is not in the topic never answers a Join.
ATTEMPT_TIMEOUT_S = 5.0
RETRY_MIN_S = 1.0
RETRY_MAX_S = 64.0
# Rate limit on unscheduled join attempts. We make such an attempt when we discover a possible member or lose
# our last neighbour, and remote peers can cause both events.
HURRY_PER_S = 1.0
# Burst size of the rate limit on immediate join attempts.
HURRY_BURST = 4.0


class JoinSupervisor:
    """Decides which candidate peers get a gossip Join, and when, until the topic has a neighbour.

    ``state`` is ``joined`` while we have a neighbour, ``joining`` during the first attempt, and ``isolated``
    otherwise. Call ``on_deadline`` at ``deadline``. Times are monotonic seconds.

    Each attempt sends a Join to a few candidates. It fails after 5 s, or as soon as all of them prove
    unreachable. We retry with exponential backoff.

    A newly discovered candidate gets a Join immediately. The backoff continues unchanged, so an attacker
    cannot reset it by announcing fake peers.
    """

    def __init__(self, own_id: EndpointId, rng: Rng) -> None:
        self._own_id = own_id
        self._rng = rng
        self._candidates: OrderedSet[EndpointId] = OrderedSet()
        # The candidates that the host application supplied as bootstrap peers.
        self._named: OrderedSet[EndpointId] = OrderedSet()
        # Newly added candidates, which get a Join without waiting for the next scheduled attempt.
        self._news: OrderedSet[EndpointId] = OrderedSet()
        # The candidates that may still answer the Join of the current attempt.
        self._asked: OrderedSet[EndpointId] = OrderedSet()
        self._failures = 0
        self._is_trying = False
        # The current join attempt or backoff ends at this time; -inf makes the first attempt due at once.
        self._until = -inf
        self._news_at = inf
        self._hurry = TokenBucket(HURRY_PER_S, HURRY_BURST)
        self.neighbors: OrderedSet[EndpointId] = OrderedSet()
        # The number of join attempts so far, including those that had no candidate to contact.
        self.attempts = 0
        self.state = TopicState.JOINING

    @property
    def candidates(self) -> tuple[EndpointId, ...]:
        """The peers to which a Join may be sent, oldest first."""
        return tuple(self._candidates)

    @property
    def deadline(self) -> float:
        """The monotonic time at which to call ``on_deadline``; ``inf`` while the topic has a neighbour."""
        return inf if self.neighbors else min(self._until, self._news_at)

    @property
    def next_attempt(self) -> float | None:
        """Monotonic time of the next join attempt; None if we have a neighbour or an attempt is running."""
        return None if self.neighbors or self._is_trying else self.deadline

    def add(self, candidates: Iterable[EndpointId], now: float, *, by_host: bool = False) -> list[EndpointId]:
        """Add peers to the set of join candidates, and return those that are new.

        If the topic has no neighbour, new candidates get a Join immediately.

        ``by_host`` marks the application's bootstrap peers, which get a Join even if they are not new. A full
        set evicts discovered peers before bootstrap peers.
        """
        had_none = not self._candidates
        fresh = []
        for candidate in candidates:
            if candidate == self._own_id:
                continue
            is_fresh = candidate not in self._candidates
            if is_fresh:
                self._make_room()
                self._candidates.add(candidate)
                fresh.append(candidate)
            if by_host:
                self._named.add(candidate)
            is_asked = self._is_trying and candidate in self._asked
            if (is_fresh or by_host) and not self.neighbors and not is_asked:
                self._news.add(candidate)
        if self._news:
            self._news_at = min(self._news_at, now + self._hurry.wait_s(now))
        if had_none and self._candidates and self.state is TopicState.ISOLATED:
            self._failures = 0  # earlier attempts failed only for lack of candidates
            self._until = now
        return [candidate for candidate in fresh if candidate in self._candidates]

    def neighbor_up(self, peer: EndpointId) -> None:
        """Record a new neighbour, and keep it as a candidate in case we need to rejoin."""
        self.neighbors.add(peer)
        # Re-insert the peer at the end, because eviction starts with the oldest candidate.
        self._candidates.discard(peer)
        self._make_room()
        self._candidates.add(peer)
        self._news.clear()
        self._news_at = inf
        self._failures = 0
        self._is_trying = False
        self.state = TopicState.JOINED

    def neighbor_down(self, peer: EndpointId, now: float) -> None:
        """Record the loss of a neighbour. If none is left, rejoin as soon as the rate limit allows."""
        self.neighbors.discard(peer)
        if not self.neighbors and self.state is TopicState.JOINED:
            self.state = TopicState.ISOLATED
            self._until = now + self._hurry.wait_s(now)
            self._hurry.take(now)

    def network_changed(self, now: float) -> None:
        """If the topic has no neighbour, retry joining now: the new network may reach more peers."""
        if not self.neighbors:
            self._failures = 0
            self._is_trying = False
            self._until = now

    def unreachable(self, peer: EndpointId, now: float) -> None:
        """Record a failed dial. End the current join attempt if every peer that we tried is unreachable."""
        if self._is_trying and peer in self._asked:
            self._asked.discard(peer)
            if not self._asked:
                self._until = now

    def dismiss(self, peer: EndpointId) -> None:
        """Remove a candidate that did not answer our Join. The application's bootstrap peers are kept."""
        if peer not in self.neighbors and peer not in self._named:
            for group in (self._candidates, self._news, self._asked):
                group.discard(peer)

    def on_deadline(self, now: float) -> list[EndpointId]:
        """Handle the join timer, and return the peers to which the caller must now send a gossip Join."""
        if now < self.deadline:
            return []
        is_due = now >= self._until
        if is_due and self._is_trying:
            self._fail(now)
            is_due = False
        chosen = self._take_news(now) if now >= self._news_at else []
        if is_due:
            others = [candidate for candidate in self._candidates if candidate not in chosen]
            chosen += sample(self._rng, others, CANDIDATES_PER_ATTEMPT - len(chosen))
            self._asked.clear()
            self._is_trying = True
            self._until = now + ATTEMPT_TIMEOUT_S
        self._asked |= OrderedSet(chosen)
        self.attempts += is_due or bool(chosen)
        if is_due and not chosen:
            self._fail(now)
        return chosen

    def _take_news(self, now: float) -> list[EndpointId]:
        """Pick a few newly added candidates for an immediate Join, preferring bootstrap peers."""
        self._hurry.take(now)
        named = [candidate for candidate in self._news if candidate in self._named]
        others = [candidate for candidate in self._news if candidate not in self._named]
        chosen = sample(self._rng, named, CANDIDATES_PER_ATTEMPT)
        chosen += sample(self._rng, others, CANDIDATES_PER_ATTEMPT - len(chosen))
        self._news.clear()
        self._news_at = inf
        return chosen

    def _fail(self, now: float) -> None:
        self._is_trying = False
        self._failures += 1
        self.state = TopicState.ISOLATED
        self._until = now + backoff(self._failures, self._rng, least_s=RETRY_MIN_S, most_s=RETRY_MAX_S)

    def _make_room(self) -> None:
        """Evict one candidate if the set is full.

        Evict the oldest discovered peer, or else the oldest bootstrap peer, or else the oldest neighbour.
        """
        if len(self._candidates) < MAX_CANDIDATES:
            return
        for keep in (self.neighbors | self._named, self.neighbors, ()):
            found = next((candidate for candidate in self._candidates if candidate not in keep), None)
            if found is not None:
                for group in (self._candidates, self._named, self._news):
                    group.discard(found)
                return
