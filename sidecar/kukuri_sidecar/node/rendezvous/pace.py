"""Spreads the DHT work of many topics over time, so that it fits into a home router's connection table.

A look-up contacts dozens of new hosts, and some routers hold only 1,024 entries. Only the full look-ups of
topics take turns. Polls, address look-ups and our own record never wait here, but they use up the budget.
"""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import NamedTuple

import anyio

from kukuri_sidecar.net.bell import Bell

UNPACED_TOPICS = 4  # Ours: this many fit into the table at once.
# A round of look-ups may start below this many entries. The rest of the table is for the rounds under way,
# for the latest join, and for connections.
SHARED_FLOWS = 550
# The latest join has higher limits, most of all for its first rounds: the announcement and the roster.
LATEST_FLOWS, FIRST_FLOWS, FIRST_ROUNDS = 700, 850, 2
REPEAT_FLOWS = 150  # Above this, only the latest join repeats its first look-up.
LOOKUP_FLOWS = 30  # Ours: a running look-up is expected to contact this many more hosts.
SHARED_LOOKUPS = 3  # More would use up the DHT's 100 queries a second, and so delay address look-ups.
# A join counts as the latest only after this long, because an app that starts joins all its topics in a row.
LATEST_AFTER_S = 0.5
# After its first rounds, a topic stays new within these limits. New topics go first, then the longest wait.
NEW_S, NEW_ROUNDS = 300.0, 12
# However full the table is, there are as many rounds as topics in this time, so that no announcement expires.
CYCLE_S = 400.0
ROUNDS_PER_S = 2.0  # The limit to that rule: at about 30 queries a look-up, it fits the DHT's 100 a second.
START_S = 0.01  # The time that a round gets to start its look-ups, before we count them.
RECHECK_S = 0.1
FULLY_POLLED_TOPICS = 64  # Ours: their polls take about 250 entries.
PROMPT_TOPICS, LEAD_PER_TOPIC_S, LONGEST_LEAD_S = 10, 4.0, 240.0  # Ours: ten renew within two minutes.
LONGEST_PAUSE_S = 300.0  # Ours: a topic must notice in time that its infohash changes.


class _Waiter(NamedTuple):
    pace: Pace
    is_urgent: Callable[[], bool]


class Turns:
    """Shared by the searches of all topics. ``load`` returns (entries in the router, running look-ups)."""

    def __init__(self, topics: Callable[[], int], load: Callable[[], tuple[int, int]]) -> None:
        self.topics = topics
        self.load = load
        self.joins = 0
        self._waiting: dict[anyio.Event, _Waiter] = {}
        self._news = Bell()

    async def run(self) -> None:
        """Give out the turns until cancelled."""
        given_at = -inf
        while True:
            await self._news.until(lambda: self._waiting)
            now = anyio.current_time()
            is_overdue = now >= given_at + max(CYCLE_S / max(self.topics(), 1), 1 / ROUNDS_PER_S)
            if turn := self._choose(now, is_overdue):
                del self._waiting[turn]
                turn.set()
                given_at = now
            await anyio.sleep(START_S if turn else RECHECK_S)

    async def wait(self, pace: Pace, is_urgent: Callable[[], bool]) -> None:
        """Wait until ``run`` gives the topic a turn."""
        turn = anyio.Event()
        self._waiting[turn] = _Waiter(pace, is_urgent)
        self._news.ring()
        try:
            await turn.wait()
        finally:
            self._waiting.pop(turn, None)

    def _choose(self, now: float, is_overdue: bool) -> anyio.Event | None:
        def rank(turn: anyio.Event) -> int:
            pace, is_urgent = self._waiting[turn]
            return pace.number if pace.is_new(now) and (pace.number == self.joins or is_urgent()) else 0

        turn = max(self._waiting, key=rank)
        pace = self._waiting[turn].pace
        flows, lookups = self.load()
        flows += LOOKUP_FLOWS * lookups
        if pace.is_latest(now):
            has_room = flows < (FIRST_FLOWS if pace.rounds < FIRST_ROUNDS else LATEST_FLOWS)
        else:
            has_room = flows < SHARED_FLOWS and lookups < SHARED_LOOKUPS
        return turn if has_room or is_overdue else None


class Pace:
    """One topic's place in ``turns``, made when its search begins. Without ``turns`` it never waits."""

    def __init__(self, turns: Turns | None = None) -> None:
        self._joined_at = anyio.current_time() if turns else -inf
        self._turns = turns or Turns(lambda: 1, lambda: (0, 0))
        self._turns.joins += 1
        self.number = self._turns.joins
        self.rounds = 0

    def is_new(self, now: float) -> bool:
        """Return whether the topic still goes before those joined earlier."""
        return self.rounds < (NEW_ROUNDS if now < self._joined_at + NEW_S else FIRST_ROUNDS)

    def is_latest(self, now: float) -> bool:
        """Return whether this is the join that the user is probably waiting for."""
        is_last = self.number == self._turns.joins
        return is_last and now >= self._joined_at + LATEST_AFTER_S and self.is_new(now)

    @property
    def is_crowded(self) -> bool:
        """Whether to poll instead of repeating look-ups, whose entries would stay four times as long."""
        topics = self._turns.topics()
        if topics <= UNPACED_TOPICS:
            return False
        limit = SHARED_FLOWS if self.number == self._turns.joins else REPEAT_FLOWS
        return topics > FULLY_POLLED_TOPICS or self._turns.load()[0] >= limit

    def stretched(self, pause_s: float) -> float:
        """Return a pause between polls, so lengthened that more topics do not poll more in all."""
        return min(pause_s * max(1.0, self._turns.topics() / FULLY_POLLED_TOPICS), LONGEST_PAUSE_S)

    @property
    def lead_s(self) -> float:
        """How much earlier a renewal must begin, as it may wait behind those of the other topics."""
        return min(LONGEST_LEAD_S, LEAD_PER_TOPIC_S * max(0, self._turns.topics() - PROMPT_TOPICS))

    async def turn(self, is_urgent: Callable[[], bool]) -> None:
        """Wait until the topic may run a round of full look-ups; ``is_urgent`` if a meeting needs it."""
        if self._turns.topics() > UNPACED_TOPICS:
            await self._turns.wait(self, is_urgent)
        self.rounds += 1
