from __future__ import annotations

from collections import Counter
from itertools import pairwise
from math import inf, nextafter
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, precondition, rule

from kukuri_sidecar.node.states import TopicState
from kukuri_sidecar.node.topics.join import (
    ANSWER_S,
    ATTEMPT_TIMEOUT_S,
    CANDIDATES_PER_ATTEMPT,
    HURRY_BURST,
    HURRY_PER_S,
    MAX_CANDIDATES,
    RETRY_MAX_S,
    RETRY_MIN_S,
    JoinSupervisor,
)
from kukuri_sidecar.wire.ids import EndpointId

START = 1000.0


def peer(number: int) -> EndpointId:
    return EndpointId(number.to_bytes(32, "big"))


def peers(*numbers: int) -> list[EndpointId]:
    return [peer(number) for number in numbers]


OWN = peer(0)


@pytest.fixture
def join(rng: Random) -> JoinSupervisor:
    return JoinSupervisor(OWN, rng)


def _run(join: JoinSupervisor, start: float, seconds: float) -> list[tuple[float, list[EndpointId]]]:
    """Let time pass as the topics service does; return (time, peers to join through)."""
    asked = []
    while join.deadline <= start + seconds:
        now = max(start, join.deadline)
        if chosen := join.on_deadline(now):
            asked.append((now, chosen))
        assert join.deadline > now
    return asked


# --- attempts -----------------------------------------------------------------------------------------------


def test_the_first_attempt_is_due_at_once(join: JoinSupervisor) -> None:
    assert (join.state, join.deadline, join.attempts) == (TopicState.JOINING, -inf, 0)
    assert join.add(peers(1, 2), START) == peers(1, 2)
    assert sorted(join.on_deadline(START)) == peers(1, 2)
    assert (join.state, join.attempts, join.next_attempt) == (TopicState.JOINING, 1, None)
    assert join.deadline == START + ATTEMPT_TIMEOUT_S


def test_an_attempt_without_answer_fails_after_its_timeout(join: JoinSupervisor) -> None:
    join.add(peers(1), START)
    join.on_deadline(START)
    end = START + ATTEMPT_TIMEOUT_S
    assert join.on_deadline(nextafter(end, -inf)) == []
    assert join.state is TopicState.JOINING
    assert join.on_deadline(end) == []
    assert join.state is TopicState.ISOLATED
    assert end + RETRY_MIN_S <= join.deadline <= end + 2 * RETRY_MIN_S
    assert join.next_attempt == join.deadline


def test_pauses_grow_from_the_least_to_the_most(join: JoinSupervisor) -> None:
    join.add(peers(1), START)
    times = [at for at, _ in _run(join, START, 3000)]
    pauses = [later - earlier - ATTEMPT_TIMEOUT_S for earlier, later in pairwise(times)]
    for failures, pause in enumerate(pauses, start=1):
        least = min(RETRY_MIN_S * 2 ** (failures - 1), RETRY_MAX_S / 2)
        assert RETRY_MIN_S <= least <= pause <= min(2 * least, RETRY_MAX_S) + 1e-9
    assert len(pauses) > 40


def test_an_attempt_asks_a_few_and_different_ones_in_turn(join: JoinSupervisor) -> None:
    join.add(peers(*range(1, 21)), START)
    asked = _run(join, START, 6000)
    assert all(len(chosen) == len(set(chosen)) == CANDIDATES_PER_ATTEMPT for _, chosen in asked)
    assert len(Counter(one for _, chosen in asked for one in chosen)) == 20
    assert join.attempts == len(asked)


def test_one_bootstrap_list_does_not_send_everybody_to_its_first_entries() -> None:
    first = Counter[EndpointId]()
    for seed in range(400):
        join = JoinSupervisor(OWN, Random(seed))
        join.add(peers(*range(1, 65)), START, by_host=True)
        first.update(join.on_deadline(START))
    assert len(first) == 64
    assert max(first.values()) < 60  # 25 expected


def test_an_attempt_ends_at_once_when_nobody_is_reachable(join: JoinSupervisor) -> None:
    join.add(peers(1, 2, 3), START)
    join.on_deadline(START)
    join.unreachable(peer(1), START + 0.1)
    join.unreachable(peer(1), START + 0.2)
    join.unreachable(peer(3), START + 0.3)
    join.unreachable(peer(9), START + 0.3)  # was not part of the attempt
    assert join.deadline == START + ATTEMPT_TIMEOUT_S
    join.unreachable(peer(2), START + 0.4)
    assert join.deadline == START + 0.4
    assert join.on_deadline(START + 0.4) == []
    assert join.state is TopicState.ISOLATED
    assert START + 0.4 + RETRY_MIN_S <= join.deadline <= START + 0.4 + 2 * RETRY_MIN_S
    before = join.deadline
    join.unreachable(peer(2), START + 0.5)  # ignored between attempts
    assert join.deadline == before


def test_with_nobody_known_the_attempts_go_on_in_vain(join: JoinSupervisor) -> None:
    assert join.on_deadline(START) == []
    assert (join.state, join.attempts) == (TopicState.ISOLATED, 1)
    assert _run(join, START, 1000) == []
    assert 1000 / RETRY_MAX_S < join.attempts < 30
    assert join.next_attempt is not None


def test_the_first_one_met_after_a_long_time_alone_is_tried_at_once_and_soon_again(
    join: JoinSupervisor,
) -> None:
    """Hours without any candidate were no failures, so the backoff starts at its minimum."""
    _run(join, START, 5000)
    now = START + 5000
    assert join.add(peers(1), now) == peers(1)
    times = [at for at, _ in _run(join, now, 20)]
    assert times[0] == now
    assert times[1] <= now + ATTEMPT_TIMEOUT_S + 2 * RETRY_MIN_S


def test_ourselves_are_no_candidate(join: JoinSupervisor) -> None:
    assert join.add([OWN, peer(1), OWN], START, by_host=True) == peers(1)
    assert join.candidates == (peer(1),)


# --- neighbors ----------------------------------------------------------------------------------------------


def test_a_neighbour_ends_the_search_and_its_loss_begins_it_at_once(join: JoinSupervisor) -> None:
    join.add(peers(1, 2), START)
    join.on_deadline(START)
    join.neighbor_up(peer(2))
    assert (join.state, join.deadline, join.next_attempt) == (TopicState.JOINED, inf, None)
    assert join.on_deadline(START + 1000) == []
    join.neighbor_up(peer(3))
    join.neighbor_down(peer(2), START + 1000)
    assert (join.state, join.deadline) == (TopicState.JOINED, inf)
    join.neighbor_down(peer(3), START + 1001)
    assert (join.state, join.deadline, join.next_attempt) == (TopicState.ISOLATED, START + 1001, START + 1001)
    assert sorted(join.on_deadline(START + 1001)) == peers(1, 2, 3)


def test_a_neighbour_resets_the_pauses(join: JoinSupervisor) -> None:
    join.add(peers(1), START)
    _run(join, START, 1000)
    join.neighbor_up(peer(1))
    join.neighbor_down(peer(1), START + 2000)
    times = [at for at, _ in _run(join, START + 2000, 30)]
    assert times[0] == START + 2000
    assert times[1] <= START + 2000 + ATTEMPT_TIMEOUT_S + 2 * RETRY_MIN_S


def test_the_loss_of_a_stranger_changes_nothing(join: JoinSupervisor) -> None:
    join.add(peers(1), START)
    join.on_deadline(START)
    join.neighbor_down(peer(7), START + 1)
    assert (join.state, join.deadline) == (TopicState.JOINING, START + ATTEMPT_TIMEOUT_S)


def test_what_joins_while_joined_is_known_but_not_tried(join: JoinSupervisor) -> None:
    join.neighbor_up(peer(1))
    assert join.add(peers(2, 1, 3), START) == peers(2, 3)  # the service sends them a Join as well
    assert join.deadline == inf
    assert join.candidates == tuple(peers(1, 2, 3))


def test_a_flapping_neighbour_does_not_make_us_ask_without_end(join: JoinSupervisor) -> None:
    """Neighbor and Disconnect cost it two small messages; each cycle could make us send four Joins."""
    join.add(peers(*range(1, 30)), START)
    asked = 0
    for step in range(2000):
        now = START + step / 100
        join.neighbor_up(peer(99))
        join.neighbor_down(peer(99), now)
        asked += bool(join.on_deadline(now)) if now >= join.deadline else 0
    assert asked <= HURRY_BURST + 2 * 20 * HURRY_PER_S


# --- new candidates -----------------------------------------------------------------------------------------


def _isolated(join: JoinSupervisor, count: int = 20) -> float:
    """Let attempts fail until the backoff is long; return a moment within it."""
    join.add(peers(*range(1, count + 1)), START)
    _run(join, START, 1000)
    while True:
        join.on_deadline(now := join.deadline)
        if join.next_attempt is not None:
            assert join.deadline > now + 10
            return now + 1


def test_news_in_a_pause_are_tried_at_once_all_of_them(join: JoinSupervisor) -> None:
    now = _isolated(join)
    pause_ends = join.deadline
    assert join.add(peers(101, 102, 3), now) == peers(101, 102)
    assert join.deadline == now
    assert sorted(join.on_deadline(now)) == peers(101, 102)  # the new candidates, not four out of twenty-two
    assert join.deadline == pause_ends  # the schedule does not change
    assert join.state is TopicState.ISOLATED


def test_news_in_an_attempt_are_tried_at_once_and_do_not_prolong_it(join: JoinSupervisor) -> None:
    join.add(peers(1), START)
    join.on_deadline(START)
    join.add(peers(2), START + 2)
    assert join.on_deadline(START + 2) == peers(2)
    assert join.deadline == START + ATTEMPT_TIMEOUT_S
    join.unreachable(peer(1), START + 3)
    assert join.deadline == START + ATTEMPT_TIMEOUT_S  # the other candidate may still answer
    join.unreachable(peer(2), START + 4)
    assert join.deadline == START + 4


def test_too_many_news_wait_for_the_schedule(join: JoinSupervisor) -> None:
    now = _isolated(join)
    join.add(peers(*range(101, 111)), now)
    assert len(join.on_deadline(now)) == CANDIDATES_PER_ATTEMPT
    assert join.deadline > now + 1


def test_known_ones_are_no_news_unless_the_host_names_them(join: JoinSupervisor) -> None:
    now = _isolated(join)
    before = join.deadline
    assert join.add(peers(1, 2), now) == []
    assert join.deadline == before
    assert join.add(peers(2), now, by_host=True) == []
    assert join.on_deadline(now) == peers(2)


def test_whom_the_attempt_has_asked_is_no_news_either(join: JoinSupervisor) -> None:
    join.add(peers(1), START)
    join.on_deadline(START)
    join.add(peers(1), START + 1, by_host=True)
    assert join.deadline == START + ATTEMPT_TIMEOUT_S
    join.add(peers(1, 2), START + 1, by_host=True)
    assert join.on_deadline(START + 1) == peers(2)


def test_the_host_comes_before_strangers(join: JoinSupervisor) -> None:
    now = _isolated(join)
    join.add(peers(*range(201, 230)), now)
    join.add(peers(101, 102), now, by_host=True)
    join.add(peers(*range(231, 260)), now)
    assert set(peers(101, 102)) <= set(join.on_deadline(now))


@pytest.mark.parametrize("per_s", [1, 10, 1000])
def test_a_stream_of_candidates_is_no_busy_loop_and_holds_nobody_up(join: JoinSupervisor, per_s: int) -> None:
    """Peers that connect with ever new ids change neither our rate nor the attempts with known candidates."""
    join.add(peers(1, 2, 3, 4), START, by_host=True)
    seconds, asked, times = 60, Counter[EndpointId](), []
    for step in range(seconds * per_s):
        now = START + step / per_s
        join.add(peers(1000 + step), now)
        while now >= join.deadline:
            chosen = join.on_deadline(now)
            asked.update(chosen)
            times += [now] if chosen else []
            assert join.deadline > now
    attempts = seconds / (ATTEMPT_TIMEOUT_S + RETRY_MIN_S) + 1
    assert len(times) <= HURRY_BURST + seconds * HURRY_PER_S + attempts
    assert join.state is TopicState.ISOLATED  # the first attempt did end
    assert set(peers(1, 2, 3, 4)) <= set(join.candidates)
    assert sum(asked[one] for one in peers(1, 2, 3, 4)) >= 4


def test_every_piece_of_a_slow_stream_is_tried_at_once(join: JoinSupervisor) -> None:
    now = _isolated(join)
    for step in range(20):
        at = now + 2 * step
        _run(join, at - 1, 0.5)
        join.add(peers(500 + step), at)
        assert peer(500 + step) in join.on_deadline(at)


def test_a_known_candidate_that_shows_up_is_asked_at_once(join: JoinSupervisor) -> None:
    now = _isolated(join)
    (unasked, *_) = (one for one in join.candidates if one not in join._asked)
    join.add(peers(*range(201, 230)), now)
    join.add(peers(*range(101, 110)), now, by_host=True)
    join.found(unasked, now)
    assert join.on_deadline(now)[0] == unasked


def test_a_candidate_that_shows_up_after_our_join_gets_time_to_answer_it(join: JoinSupervisor) -> None:
    join.add(peers(1), START)
    join.on_deadline(START)
    for step in range(10):
        join.found(peer(1), START + 1 + step / 100)
    assert _run(join, START + 1, 3) == [(START + 1 + ANSWER_S, peers(1))]


def test_a_peer_that_only_ever_connects_and_closes_does_not_keep_us_asking(join: JoinSupervisor) -> None:
    join.add(peers(1), START)
    joins = 0
    while (now := max(START, join.deadline)) < START + 600:
        if join.on_deadline(now):
            joins += 1
            join.found(peer(1), now + 0.1)
    assert joins < 40  # two in each attempt


def test_none_of_many_that_show_up_together_is_left_to_the_lot(join: JoinSupervisor) -> None:
    now = _isolated(join)
    for number in range(101, 121):
        join.found(peer(number), now)
    assert [one for _, chosen in _run(join, now, 2) for one in chosen] == peers(*range(101, 121))


def test_every_attempt_asks_the_named_and_the_last_member_and_the_others_in_turn(
    join: JoinSupervisor,
) -> None:
    join.recall(peers(*range(1, 42)), peers(1), START)
    asked = [chosen for _, chosen in _run(join, START, 3000)][:19]
    assert asked == [peers(1, 41, 40 - 2 * turn, 39 - 2 * turn) for turn in range(19)]


def test_the_likeliest_are_neighbours_the_named_and_members_by_when_they_left(join: JoinSupervisor) -> None:
    join.add(peers(1), START, by_host=True)
    join.neighbor_up(peer(2))
    join.neighbor_up(peer(3))
    for guest in peers(*range(100, 300)):
        join.neighbor_up(guest)
        join.neighbor_down(guest, START)
    join.neighbor_down(peer(3), START)
    join.add(peers(*range(1000, 2000)), START)
    assert join.likeliest(64) == peers(2, 1, 3, *range(299, 238, -1))


# --- the limit ----------------------------------------------------------------------------------------------


@pytest.mark.parametrize("count", [MAX_CANDIDATES - 1, MAX_CANDIDATES, MAX_CANDIDATES + 1])
def test_candidates_have_a_most_and_the_longest_known_is_forgotten(join: JoinSupervisor, count: int) -> None:
    assert len(join.add(peers(*range(1, count + 1)), START)) == min(count, MAX_CANDIDATES)
    assert len(join.candidates) == min(count, MAX_CANDIDATES)
    assert (peer(1) in join.candidates) == (count <= MAX_CANDIDATES)
    assert peer(count) in join.candidates


def test_who_is_forgotten_at_once_is_not_reported_as_new(join: JoinSupervisor) -> None:
    fresh = join.add(peers(*range(1, 1000)), START)
    assert fresh == list(join.candidates)
    assert len(fresh) == MAX_CANDIDATES


def test_strangers_push_out_neither_neighbours_nor_whom_the_host_named(join: JoinSupervisor) -> None:
    join.add(peers(*range(1, 65)), START, by_host=True)
    join.neighbor_up(peer(70))
    join.neighbor_up(peer(71))
    join.add(peers(*range(1000, 2000)), START)
    assert len(join.candidates) == MAX_CANDIDATES
    assert set(peers(*range(1, 65), 70, 71)) <= set(join.candidates)


def test_a_host_that_names_too_many_keeps_the_last(join: JoinSupervisor) -> None:
    for first in (1, 101, 201):
        join.add(peers(*range(first, first + 64)), START, by_host=True)
    assert set(peers(*range(201, 265))) <= set(join.candidates)
    assert len(join.candidates) == MAX_CANDIDATES


def test_neighbours_find_room_even_among_neighbours(join: JoinSupervisor) -> None:
    for number in range(1, MAX_CANDIDATES + 10):
        join.neighbor_up(peer(number))
    assert len(join.candidates) == MAX_CANDIDATES
    assert join.candidates[-1] == peer(MAX_CANDIDATES + 9)
    join.neighbor_up(peer(20))
    assert join.candidates[-1] == peer(20)  # mentioned again, so kept longest


# --- every sequence of calls --------------------------------------------------------------------------------

NUMBERS = st.integers(0, 9)
STEPS = st.sampled_from([0.0, 0.1, 0.5, 1.0, 3.0, 5.0, 70.0]) | st.floats(0, 10)


def test_who_was_asked_on_a_guess_is_not_asked_again_unless_the_host_named_it() -> None:
    join = JoinSupervisor(OWN, Random(0))
    join.add(peers(1, 2), START)
    join.add(peers(2), START, by_host=True)
    join.neighbor_up(peer(3))
    for number in (1, 2, 3, 4):
        join.dismiss(peer(number))
    assert join.candidates == tuple(peers(2, 3))


class AnySequence(RuleBasedStateMachine):
    """Invariants for any order of events and any delay of our calls."""

    @initialize(seed=st.integers(0, 2**32))
    def start(self, seed: int) -> None:
        self.join = JoinSupervisor(OWN, Random(seed))
        self.now = START
        self.neighbors: set[EndpointId] = set()
        self.asked_at: list[float] = []
        self.losses = 0
        self.has_failed = False

    @rule(step=STEPS)
    def pass_time(self, step: float) -> None:
        self.now += step

    @precondition(lambda self: self.join.deadline < inf)
    @rule(late=st.sampled_from([0.0, 0.0, 0.3]))
    def pass_time_to_the_deadline(self, late: float) -> None:
        self.now = max(self.now, self.join.deadline) + late

    @rule(numbers=st.lists(NUMBERS, max_size=6), by_host=st.booleans())
    def add(self, numbers: list[int], by_host: bool) -> None:
        known = set(self.join.candidates)
        fresh = self.join.add(peers(*numbers), self.now, by_host=by_host)
        expected = [one for one in dict.fromkeys(peers(*numbers)) if one not in known | {OWN}]
        # Otherwise one may be forgotten and added again in one call.
        if len(known) + len(numbers) <= MAX_CANDIDATES:
            assert fresh == expected
        assert set(fresh) <= set(peers(*numbers)) & set(self.join.candidates)

    @rule(numbers=st.integers(100, 10_000))
    def flood(self, numbers: int) -> None:
        self.join.add(peers(*range(numbers, numbers + 150)), self.now)

    @rule(number=NUMBERS.filter(bool))
    def neighbor_up(self, number: int) -> None:
        self.join.neighbor_up(peer(number))
        self.neighbors.add(peer(number))

    @rule(number=NUMBERS)
    def neighbor_down(self, number: int) -> None:
        was_joined = bool(self.neighbors)
        self.join.neighbor_down(peer(number), self.now)
        self.neighbors.discard(peer(number))
        if was_joined and not self.neighbors:
            self.losses += 1
            assert self.now <= self.join.deadline <= self.now + 1 / HURRY_PER_S + 1e-6
            assert self.join.state is TopicState.ISOLATED

    @rule(number=NUMBERS)
    def dismiss(self, number: int) -> None:
        named = set(self.join._named)
        self.join.dismiss(peer(number))
        assert (peer(number) in self.join.candidates) <= (peer(number) in named | self.neighbors)

    @rule(number=NUMBERS)
    def found(self, number: int) -> None:
        self.join.found(peer(number), self.now)

    @rule(number=NUMBERS)
    def unreachable(self, number: int) -> None:
        self.join.unreachable(peer(number), self.now)

    @rule()
    def on_deadline(self) -> None:
        was_due = self.now >= self.join.deadline
        attempts, had_candidates = self.join.attempts, bool(self.join.candidates)
        chosen = self.join.on_deadline(self.now)
        assert self.join.deadline > self.now
        assert len(chosen) == len(set(chosen)) <= CANDIDATES_PER_ATTEMPT
        assert set(chosen) <= set(self.join.candidates)
        if had_candidates:
            assert self.join.attempts == attempts + bool(chosen)
        assert was_due or not chosen
        self.asked_at += [self.now] if chosen else []

    @invariant()
    def holds(self) -> None:
        join = self.join
        assert set(join.neighbors) == self.neighbors
        assert (join.state is TopicState.JOINED) == bool(self.neighbors)
        assert (join.deadline == inf) == bool(self.neighbors)
        assert len(join.candidates) == len(set(join.candidates)) <= MAX_CANDIDATES
        assert OWN not in join.candidates
        assert self.neighbors <= set(join.candidates)
        assert join.next_attempt is None or join.next_attempt == join.deadline
        if not self.neighbors:
            assert join.deadline <= self.now + RETRY_MAX_S + 1e-9
        assert set(join._named) <= set(join.candidates)
        assert {*join._news, *join._members, *join._present, *join._turns} <= set(join.candidates)

    @invariant()
    def asks_at_a_bounded_pace(self) -> None:
        """Within any period: the burst, two a second, and the scheduled attempts that fit into it."""
        for i, first in enumerate(self.asked_at):
            for j in range(i, len(self.asked_at)):
                seconds = self.asked_at[j] - first
                assert j - i + 1 <= HURRY_BURST + 2 * seconds * HURRY_PER_S + seconds / RETRY_MIN_S + 3


TestAnySequence = AnySequence.TestCase
TestAnySequence.settings = settings(max_examples=60, stateful_step_count=40)


@given(st.integers(0, 2**32), st.lists(NUMBERS, max_size=8))
def test_the_same_seed_asks_the_same(seed: int, numbers: list[int]) -> None:
    runs = []
    for _ in range(2):
        join = JoinSupervisor(OWN, Random(seed))
        join.add(peers(*numbers), START)
        runs.append(_run(join, START, 100))
    assert runs[0] == runs[1]


@pytest.mark.parametrize("news", ["found", "named", "network"])
def test_only_the_host_or_a_new_network_ends_a_rest(news: str) -> None:
    join, other = JoinSupervisor(EndpointId(bytes(32)), Random(0)), EndpointId(b"o" * 32)
    join.rest(0.0)
    join.found(other, 1.0)
    if news == "named":
        join.add([other], 1.0, by_host=True)
    elif news == "network":
        join.network_changed(1.0)
    asked = [join.on_deadline(now) for now in (1.0, ATTEMPT_TIMEOUT_S)]
    assert asked == ([[], [other]] if news == "found" else [[other], []])
