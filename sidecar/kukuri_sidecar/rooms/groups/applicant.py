"""Asks for an admin's approval in short rounds, and keeps out of the group's way between them.

Invariants:

1. An applicant sends no Join, lists the group to no peer, and writes no roster and no announcement.
   ``Joining`` sees to that while ``topic.applicant`` is set.
2. It needs no connection while it is ``pausing``, and searches then only if its last round had no answer.
3. No answer ends the rounds, as a Refusal proves nothing. Only the log or other keys do.
4. Whoever answers first may be out of the group without knowing it. So a *wide* round, once it has hung up
   on those who have answered, asks others.

    pausing     to asking      when the pause ends, at ``ask``, or when a possible member shows up
    asking      to hanging_up  at the first answer
    asking      to pausing     after ``ASK_S`` without one
    hanging_up  to pausing     after ``HANG_UP_S``
    hanging_up  to asking      in place of that, once in a wide round
    any state   to asking      when records arrive, as the approval may be among the next ones
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from math import inf
from typing import Literal
from weakref import WeakSet

import anyio

from kukuri_sidecar.common_types import RequestState
from kukuri_sidecar.net.own_line import REQUEST_ROUND_TRIPS, own_line
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.pool import PeerPool
from kukuri_sidecar.node.topics.joining import Joining
from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.proto.backoff import MAX_DOUBLINGS, backoff
from kukuri_sidecar.proto.core import sample
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.group_log import Answer
from kukuri_sidecar.wire.ids import EndpointId

# All of these are ours.
NAMED_FIRST_S = 1.0  # So long only the inviter and the keepers are asked, which needs no search.
ASK_S = 10.0
HANG_UP_S = 2.0  # The others that were asked get this long to take the request too.
FIRST_PAUSE_S, LONGEST_PAUSE_S = 15.0, 1_800.0
LONGEST_UNANSWERED_S = 600.0
LONGEST_REFUSED_S = 86_400.0
FIRST_WIDE_ROUND, WIDE_EVERY = 2, 4  # A wide round costs a search, so most rounds are not.
DIALS = 4  # of the named peers, and as many of the others, in one round
_REFUSALS = frozenset({"declined", "withdrawn"})


class Applicant:
    """``greet`` begins the exchange with a peer anew, and ``changed`` is called when ``request`` changes."""

    def __init__(
        self,
        topic: Topic,
        peers: PeerPool,
        greet: Callable[[EndpointId], None],
        changed: Callable[[RequestState], None],
        request: RequestState,
    ) -> None:
        self.state: Literal["asking", "hanging_up", "pausing"] = "pausing"
        self.request = request
        self.searches = False
        self._topic, self._peers, self._greet, self._changed = topic, peers, greet, changed
        self._timers, self._rng = topic.context.timer_queue, topic.context.rng
        self._rounds = 0
        self._refused_rounds = 0  # Those with only refusals, since the last other answer.
        self._is_wide = False  # This round has yet to ask others.
        self._done: set[EndpointId] = set()  # Those on whom a wide round has hung up.
        self._next_round_at = inf  # It is chosen when a round first hangs up.
        self._answers: set[Answer] = set()  # Those of this round.
        self._asked: WeakSet[Link] = WeakSet()  # The same for the connections that have had the request.
        self._leased: dict[EndpointId, None] = {}

    def ask(self) -> None:
        """Begin a round at once, and let short pauses follow it."""
        self._rounds = self._refused_rounds = 0
        self._timers.set((self, "round"), anyio.current_time(), self._begin_round)

    def found(self, peer: EndpointId) -> None:
        """Ask a peer that may be a member, once in a round for each connection."""
        link, joining = self._peers.links.get(peer), self._topic.part(Joining)
        if self._defers or link in self._asked or not joining.may_know(peer):
            return
        if link is None and (self.state == "hanging_up" or peer in self._done or not self._peers.want(peer)):
            return
        self._lease([peer])
        if link:
            self._asked.add(link)
            joining.ask_for_proof(peer)
            self._greet(peer)
        if self.state == "pausing":
            self._keep_asking()

    def heard(self, answer: Answer) -> None:
        """Handle a Refusal. ``busy`` outweighs an earlier ``held`` only if the whole round has no other."""
        self._answers.add(answer)
        if self._refused_rounds and answer not in _REFUSALS:
            self._refused_rounds, self._next_round_at = 0, inf  # A long pause may be under way.
        if answer == "held" or (answer == "busy" and self.request == "unsent"):
            self._report(answer)
        if self.state == "asking":
            self.state = "hanging_up"
            self._timers.set(self, anyio.current_time() + HANG_UP_S, self._hang_up)
        elif self.state == "pausing":
            self._search(False)

    def got_records(self, senders: Iterable[EndpointId]) -> None:
        """Stay connected while a log arrives."""
        self._lease(senders)
        self._keep_asking()

    def start_over(self) -> None:
        """Forget the answers, as they were for another request."""
        self._answers.clear()
        self._report("unsent")

    def stop(self, *, lingers: bool = False) -> None:
        """End the rounds until the next ``ask``."""
        for key in (self, (self, "round"), (self, "widen")):
            self._timers.cancel(key)
        self.state, self.searches = "pausing", False
        self._release(lingers=lingers)

    @property
    def _defers(self) -> bool:
        """Whether another device of the account asks in our place. ``ask`` is called when that ends."""
        return isinstance(keys := self._topic.keys, GroupKeys) and keys.defers

    @property
    def _is_refused(self) -> bool:
        """Whether this round had only refusals. A withdrawal says nothing of a request by another link."""
        keys = self._topic.keys
        if "withdrawn" in self._answers and isinstance(keys, GroupKeys) and keys.is_earlier_held:
            return False
        return bool(self._answers) and self._answers <= _REFUSALS

    def _begin_round(self, now: float) -> None:
        if self._defers:
            self.stop()
            return
        self._rounds += 1
        self._next_round_at = inf
        self._answers.clear()
        self._asked.clear()
        self._done.clear()
        self._is_wide = self._rounds % WIDE_EVERY == FIRST_WIDE_ROUND
        self._keep_asking()
        self._timers.set((self, "widen"), now + NAMED_FIRST_S, self._widen)
        named = sample(self._rng, list(self._topic.join.named), DIALS)
        self._dial([*named, *self._peers.links.peers])

    def _widen(self, _: float) -> None:
        if self.state == "asking":
            tried = self._done.union(self._leased)
            others = [one for one in self._topic.join.candidates if one not in tried]
            self._dial(sample(self._rng, others, DIALS))
            self._search(True)

    def _dial(self, peers: Iterable[EndpointId]) -> None:
        for peer in peers:
            self._peers.absences.end(peer)  # The pauses between rounds take the place of the pool's back-off.
            self.found(peer)

    def _keep_asking(self) -> None:
        self.state = "asking"
        wait_s = own_line().patience_s(ASK_S, REQUEST_ROUND_TRIPS)
        self._timers.set(self, anyio.current_time() + wait_s, self._hang_up)

    def _hang_up(self, now: float) -> None:
        if self._next_round_at == inf and self._rounds:
            if self._is_refused:
                self._refused_rounds += 1
            most_s = self._longest_pause_s()
            self._next_round_at = now + backoff(self._rounds, self._rng, least_s=FIRST_PAUSE_S, most_s=most_s)
            self._timers.set((self, "round"), self._next_round_at, self._begin_round)
        is_wide, self._is_wide = self._is_wide, False
        if is_wide and self._answers:
            self._ask_others(now)
            return
        self.state = "pausing"
        self._done.clear()
        self._release(lingers=False)
        self._search(not self._answers)
        if self._answers == {"busy"}:
            self._report("busy")

    def _ask_others(self, now: float) -> None:
        self._done = {peer for peer in self._leased if self._peers.links.get(peer) in self._asked}
        for peer in [one for one in self._leased if one in self._done]:
            del self._leased[peer]
            self._peers.leases.release(peer, self, lingers=False)
        self._keep_asking()
        self._widen(now)

    def _longest_pause_s(self) -> float:
        """A refusal may be false, so it takes several to reach the longest pause."""
        if self._refused_rounds:
            return min(LONGEST_REFUSED_S, LONGEST_PAUSE_S * 2.0 ** min(self._refused_rounds, MAX_DOUBLINGS))
        return LONGEST_PAUSE_S if self._answers else LONGEST_UNANSWERED_S

    def _lease(self, peers: Iterable[EndpointId]) -> None:
        for peer in peers:
            self._leased[peer] = None
            self._peers.leases.hold(peer, self)

    def _release(self, *, lingers: bool) -> None:
        leased, self._leased = self._leased, {}
        for peer in leased:
            self._peers.leases.release(peer, self, lingers=lingers)

    def _search(self, is_on: bool) -> None:
        if self.searches != is_on:
            self.searches = is_on
            self._topic.part(Joining).search()

    def _report(self, request: RequestState) -> None:
        if self.request != request:
            self.request = request
            self._changed(request)
