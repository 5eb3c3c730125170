"""Schedules join attempts: decides which peers get a gossip Join, and when, until a topic has a neighbour.

This module does no I/O. The caller sends the Joins.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import chain
from math import inf, nextafter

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
# A peer that shows up after we have asked it gets this long to answer, as our Join may have only just left.
ANSWER_S = 1.0


class JoinSupervisor:
    """Decides which candidate peers get a gossip Join, and when, until the topic has a neighbour.

    ``state`` is ``joined`` while we have a neighbour, ``joining`` during the first attempt, and ``isolated``
    otherwise. Call ``on_deadline`` at ``deadline``. Times are monotonic seconds.

    Each attempt sends a Join to a few candidates. It fails after 5 s, or as soon as all of them prove
    unreachable. We retry with exponential backoff.

    A newly discovered candidate gets a Join immediately. The backoff continues unchanged, so an attacker
    cannot reset it by announcing fake peers. The same holds for a known candidate that has shown up.
    """

    def __init__(self, own_id: EndpointId, rng: Rng) -> None:
        self._own_id = own_id
        self._rng = rng
        self._candidates: OrderedSet[EndpointId] = OrderedSet()
        # The candidates that the host application supplied as bootstrap peers.
        self._named: OrderedSet[EndpointId] = OrderedSet()
        # The candidates that are or were our neighbours; the one seen last comes last.
        self._members: OrderedSet[EndpointId] = OrderedSet()
        # Key: a candidate that has shown up. Value: the earliest time for its Join.
        self._present: dict[EndpointId, float] = {}
        # Key: a candidate that has had a Join. Value: the number of the last attempt in which it did.
        self._turns: dict[EndpointId, int] = {}
        # Newly added candidates, which get a Join without waiting for the next scheduled attempt.
        self._news: OrderedSet[EndpointId] = OrderedSet()
        # The candidates that may still answer the Join of the current attempt.
        self._asked: OrderedSet[EndpointId] = OrderedSet()
        # A Join makes its receiver show up, so each gets only one more until the next attempt begins or ends.
        self._asked_twice: OrderedSet[EndpointId] = OrderedSet()
        self._failures = 0
        self._is_trying = False
        # The current join attempt or backoff ends at this time; -inf makes the first attempt due at once.
        self._until = -inf
        self._news_at = inf
        self._rest_until = -inf
        self._hurry = TokenBucket(HURRY_PER_S, HURRY_BURST)
        self.neighbors: OrderedSet[EndpointId] = OrderedSet()
        # Until a neighbour comes. Key: a bootstrap peer whose dial has not failed. Value: when it was named.
        self.first_dials: dict[EndpointId, float] = {}
        # The number of join attempts so far, including those that had no candidate to contact.
        self.attempts = 0
        self.last_error: str | None = None  # The kind of error that ended the latest dial.
        self.state = TopicState.JOINING

    @property
    def candidates(self) -> tuple[EndpointId, ...]:
        """The peers to which a Join may be sent, oldest first."""
        return tuple(self._candidates)

    @property
    def named(self) -> tuple[EndpointId, ...]:
        """The candidates that the host named."""
        return tuple(self._named)

    def has_candidate(self, peer: EndpointId) -> bool:
        """Return whether the peer is among ``candidates``."""
        return peer in self._candidates

    def likeliest(self, count: int) -> list[EndpointId]:
        """Return the ``count`` candidates that are most likely to be there another day, the likeliest first.

        These are the neighbours, the peers that the host named, and then the members by when we last saw
        them. The named ones take at most half of the places before the members.
        """
        members, named = [*self._members][::-1], [*self._named][::-1]
        named.sort(key=lambda peer: peer not in self._members)
        ranked = [*self.neighbors, *named[: count // 2], *members, *named, *self.candidates[::-1]]
        return [peer for peer in dict.fromkeys(ranked) if peer in self._candidates][:count]

    @property
    def deadline(self) -> float:
        """The monotonic time at which to call ``on_deadline``; ``inf`` while the topic has a neighbour."""
        return inf if self.neighbors else max(self._rest_until, min(self._until, self._news_at))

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
                self._rest_until = -inf
                if not self.neighbors:
                    self.first_dials.setdefault(candidate, now)
            is_asked = self._is_trying and candidate in self._asked
            if (is_fresh or by_host) and not self.neighbors and not is_asked:
                self._news.add(candidate)
        self._book_news(now)
        if had_none and self._candidates and self.state is TopicState.ISOLATED:
            self._failures = 0  # earlier attempts failed only for lack of candidates
            self._until = now
        return [candidate for candidate in fresh if candidate in self._candidates]

    def recall(self, members: Sequence[EndpointId], named: Iterable[EndpointId], now: float) -> None:
        """Add an earlier membership's candidates, the likeliest last. Call it before the first attempt."""
        news = OrderedSet(self._news)
        self.add(members, now)
        self.add(named, now, by_host=True)
        for peer in members:
            self._note_member(peer)
        self._news &= news
        self._book_news(now)

    def found(self, peer: EndpointId, now: float) -> None:
        """Add a peer that has just shown up. Without a neighbour it gets a Join, even if it was known."""
        self.add([peer], now)
        if self.neighbors or peer not in self._candidates or peer in self._asked_twice:
            return
        if peer in self._asked:
            self._asked_twice.add(peer)
        self._news.discard(peer)
        self._present.setdefault(peer, now + ANSWER_S if peer in self._asked else now)
        self._book_news(now)

    def neighbor_up(self, peer: EndpointId) -> None:
        """Record a new neighbour, and keep it as a candidate in case we need to rejoin."""
        self.neighbors.add(peer)
        self._candidates.discard(peer)
        self._make_room()
        self._candidates.add(peer)
        self._note_member(peer)
        for group in (self._news, self._present, self._asked, self._asked_twice, self._turns):
            group.clear()
        self.first_dials.clear()
        self._news_at, self._rest_until = inf, -inf
        self._failures = 0
        self._is_trying = False
        self.state = TopicState.JOINED

    def neighbor_down(self, peer: EndpointId, now: float) -> None:
        """Record the loss of a neighbour. If none is left, rejoin as soon as the rate limit allows."""
        if peer in self.neighbors:
            self._note_member(peer)
        self.neighbors.discard(peer)
        if not self.neighbors and self.state is TopicState.JOINED:
            self.state = TopicState.ISOLATED
            self._until = now + self._hurry.wait_s(now)
            self._hurry.take(now)

    def rest(self, now: float) -> None:
        """Ask nobody for the time of one attempt, unless the host names a peer or the network changes."""
        self._rest_until = now + ATTEMPT_TIMEOUT_S

    def network_changed(self, now: float) -> None:
        """If the topic has no neighbour, retry joining now: the new network may reach more peers."""
        if not self.neighbors:
            self._failures = 0
            self._is_trying = False
            self._until, self._rest_until = now, -inf

    def unreachable(self, peer: EndpointId, now: float) -> None:
        """Record a failed dial. End the current join attempt if every peer that we tried is unreachable."""
        self.first_dials.pop(peer, None)
        if peer in self._asked:
            self._asked.discard(peer)
            self._asked_twice.discard(peer)
            if self._is_trying and not self._asked:
                self._until = now

    def dismiss(self, peer: EndpointId) -> None:
        """Remove a candidate that did not answer our Join. The application's bootstrap peers are kept."""
        if peer not in self.neighbors and peer not in self._named:
            self._asked.discard(peer)
            self._remove(peer)

    def drop(self, peer: EndpointId) -> None:
        """Remove a candidate that may no longer be in the topic, even if the application has named it."""
        self._asked.discard(peer)
        self._remove(peer)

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
            chosen = self._fill_attempt(chosen)
            self._asked.clear()
            self._asked_twice.clear()
            self._is_trying = True
            self._until = now + ATTEMPT_TIMEOUT_S
        self._asked |= OrderedSet(chosen)
        self.attempts += is_due or bool(chosen)
        for peer in chosen:
            self._turns[peer] = self.attempts
            self._present.pop(peer, None)
        self._book_news(now)
        self._news_at = max(self._news_at, nextafter(now, inf))
        if is_due and not chosen:
            self._fail(now)
        return chosen

    def _book_news(self, now: float) -> None:
        due = now if self._news else min(self._present.values(), default=inf)
        self._news_at = max(due, now + self._hurry.wait_s(now))

    def _take_news(self, now: float) -> list[EndpointId]:
        """Pick a few candidates for an immediate Join: new bootstrap peers, those present, other new ones.

        Those present keep half of the places, and wait for the next pick if they find none.
        """
        self._hurry.take(now)
        present = [peer for peer, due in self._present.items() if now >= due]
        named = self._shuffled(peer for peer in self._news if peer in self._named)
        ranked = [*present[: CANDIDATES_PER_ATTEMPT // 2], *named, *present, *self._shuffled(self._news)]
        self._news.clear()
        return list(dict.fromkeys(ranked))[:CANDIDATES_PER_ATTEMPT]

    def _fill_attempt(self, chosen: list[EndpointId]) -> list[EndpointId]:
        """Add two bootstrap peers, the member seen last, and those whose last Join is longest ago.

        Among equals the members seen last come first, and the rest is drawn by lot, so that one bootstrap
        list does not send everybody to its first entries.
        """
        members = [*self._members][::-1]
        in_turn = list(dict.fromkeys([*members, *self._shuffled(self._candidates)]))
        in_turn.sort(key=lambda peer: self._turns.get(peer, 0))
        named = [peer for peer in in_turn if peer in self._named]
        ranked = [*chosen, *named[: CANDIDATES_PER_ATTEMPT // 2], *members[:1], *in_turn]
        return list(dict.fromkeys(ranked))[:CANDIDATES_PER_ATTEMPT]

    def _shuffled(self, peers: Iterable[EndpointId]) -> list[EndpointId]:
        return sample(self._rng, list(peers), MAX_CANDIDATES)

    def _note_member(self, peer: EndpointId) -> None:
        self._members.discard(peer)
        if peer in self._candidates:
            self._members.add(peer)

    def _fail(self, now: float) -> None:
        self._is_trying = False
        self._asked.clear()
        self._asked_twice.clear()
        self._failures += 1
        self.state = TopicState.ISOLATED
        self._until = now + backoff(self._failures, self._rng, least_s=RETRY_MIN_S, most_s=RETRY_MAX_S)

    def _make_room(self) -> None:
        """Evict one candidate if the set is full.

        Evict the oldest discovered peer, or else the member seen longest ago, or else the oldest bootstrap
        peer, or else the oldest neighbour. Members are spared only while they fill at most half of the set.
        """
        if len(self._candidates) < MAX_CANDIDATES:
            return
        strangers = (peer for peer in self._candidates if peer not in self._members)
        order = chain(strangers, self._members)
        if len(self._members) > MAX_CANDIDATES // 2:
            order = chain(self._members, strangers)
        spare = (peer for peer in order if peer not in self._named and peer not in self.neighbors)
        named = (peer for peer in self._named if peer not in self.neighbors)
        self._remove(next(chain(spare, named, self._candidates)))

    def _remove(self, peer: EndpointId) -> None:
        for group in (self._candidates, self._named, self._members, self._news, self._asked_twice):
            group.discard(peer)
        self._present.pop(peer, None)
        self._turns.pop(peer, None)
        self.first_dials.pop(peer, None)
