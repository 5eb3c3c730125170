"""Bans: their reasons and their length, and peers that are never banned."""

from __future__ import annotations

from random import Random

import pytest
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, invariant, rule

from kukuri_sidecar.proto.score import (
    BAN_SPREAD,
    BANNED_BELOW,
    FIRST_BAN_S,
    KEPT_S,
    LONGEST_BAN_S,
    MAX_RATED,
    Fault,
    Score,
)
from kukuri_sidecar.wire.ids import EndpointId


def peer(number: int) -> EndpointId:
    return EndpointId(number.to_bytes(32, "big"))


@pytest.fixture
def score() -> Score:
    return Score(Random(1))


def test_time_together_and_first_messages_count(score: Score) -> None:
    assert score.of(peer(1), 0.0) == 0
    score.connected(peer(1), 0.0)
    for _ in range(1_000):
        score.brought(peer(1), 60.0)
    assert score.of(peer(1), 60.0) == pytest.approx(0.1 + 5)
    assert score.of(peer(1), 1e6) == pytest.approx(3), "messages fade, time counts up to half an hour"
    score.disconnected(peer(1), 1e6)
    assert score.of(peer(1), 1e6) == 0


def test_a_flood_of_eight_seconds_is_one_too_many(score: Score) -> None:
    """A peer above its rate for up to ten seconds is banned, whatever its earlier score."""
    score.connected(peer(1), -3_600.0)
    for _ in range(100):
        score.brought(peer(1), 0.0)
    bans = [score.broke(peer(1), Fault.FLOOD, float(second)) for second in range(8)]
    assert [bool(ban) for ban in bans] == [False] * 7 + [True]


def test_one_second_of_flood_a_minute_never_leads_to_a_ban(score: Score) -> None:
    assert not any(score.broke(peer(1), Fault.FLOOD, 60.0 * minute) for minute in range(1_000))
    assert score.of(peer(1), 60.0 * 999) > -10


@pytest.mark.parametrize(("frames", "is_banned"), [(2, False), (3, True), (4, True)])
def test_three_malformed_frames_are_one_too_many(score: Score, frames: int, is_banned: bool) -> None:
    for _ in range(frames):
        score.broke(peer(1), Fault.MALFORMED, 0.0)
    assert bool(score.ban(peer(1), 0.0)) is is_banned


@pytest.mark.parametrize(("promises", "is_banned"), [(282, False), (283, True), (284, True)])
def test_so_many_broken_promises_are_too_many(score: Score, promises: int, is_banned: bool) -> None:
    score.broke(peer(1), Fault.FALSE_PROMISES, 0.0, count=promises)
    assert bool(score.ban(peer(1), 0.0)) is is_banned


def test_the_application_may_tip_the_scales(score: Score) -> None:
    assert score.broke(peer(1), Fault.FLOOD, 0.0, weight=round(BANNED_BELOW))
    assert not score.broke(peer(2), Fault.MALFORMED, 0.0, count=3, weight=100)


def test_every_ban_is_twice_as_long_up_to_a_day(score: Score) -> None:
    now = 0.0
    for times in range(1, 15):
        ban = score.broke(peer(1), Fault.MALFORMED, now, count=10)
        assert ban
        assert ban.count == times
        length = min(LONGEST_BAN_S, FIRST_BAN_S * 2 ** (times - 1))
        assert (1 - BAN_SPREAD) * length <= ban.until - now <= min(LONGEST_BAN_S, (1 + BAN_SPREAD) * length)
        assert score.ban(peer(1), ban.until - 1e-3)
        assert not score.ban(peer(1), ban.until)
        now = ban.until
        assert score.of(peer(1), now) == 0, "it begins anew"


def test_a_pardon_forgets_everything(score: Score) -> None:
    score.broke(peer(1), Fault.MALFORMED, 0.0, count=10)
    score.pardon(peer(1))
    assert (score.ban(peer(1), 0.0), score.of(peer(1), 0.0), score.faults(peer(1))) == (None, 0, {})


def test_the_bans_of_the_last_run_go_on(score: Score) -> None:
    ban = score.broke(peer(1), Fault.MALFORMED, 0.0, count=10)
    assert ban
    heir = Score(Random(2))
    heir.restore([(peer(1), ban)], 1.0)
    assert heir.bans(1.0) == {peer(1): ban}
    again = heir.broke(peer(1), Fault.MALFORMED, ban.until, count=10)
    assert again
    assert again.count == 2


@pytest.mark.parametrize("count", [MAX_RATED - 1, MAX_RATED, MAX_RATED + 1])
def test_so_many_peers_are_rated(score: Score, count: int) -> None:
    for number in range(count):
        score.broke(peer(number), Fault.MALFORMED, float(number))
    assert len(score) == min(count, MAX_RATED)
    assert bool(score.faults(peer(0))) is (count <= MAX_RATED), "the one unheard of for longest is forgotten"


@pytest.mark.parametrize(("after_s", "is_known"), [(KEPT_S - 1, True), (KEPT_S, False), (KEPT_S + 1, False)])
def test_whoever_stays_away_is_forgotten_after_an_hour(score: Score, after_s: float, is_known: bool) -> None:
    for number in (1, 2):
        score.connected(peer(number), 0.0)
    score.broke(peer(1), Fault.FLOOD, 0.0)
    score.disconnected(peer(1), 0.0)
    score.disconnected(peer(2), after_s)
    assert bool(score.faults(peer(1))) is is_known


class Rating(RuleBasedStateMachine):
    """Invariants for any order of events: scores stay within bounds, honest peers never fall below zero."""

    @initialize()
    def begin(self) -> None:
        self.score, self.now = Score(Random(3)), 0.0
        self.guilty: set[EndpointId] = set()

    @rule(seconds=st.floats(0, 1e5))
    def wait(self, seconds: float) -> None:
        self.now += seconds

    @rule(number=st.integers(0, 5))
    def come(self, number: int) -> None:
        self.score.connected(peer(number), self.now)

    @rule(number=st.integers(0, 5))
    def go(self, number: int) -> None:
        self.score.disconnected(peer(number), self.now)

    @rule(number=st.integers(0, 5))
    def bring(self, number: int) -> None:
        self.score.brought(peer(number), self.now)

    @rule(number=st.integers(0, 2), fault=st.sampled_from(Fault), count=st.integers(1, 1_000))
    def break_a_rule(self, number: int, fault: Fault, count: int) -> None:
        self.guilty.add(peer(number))
        was_banned = self.score.ban(peer(number), self.now)
        ban = self.score.broke(peer(number), fault, self.now, count=count)
        assert not (was_banned and ban), "nobody is banned twice at once"

    @rule(number=st.integers(0, 2))
    def pardon(self, number: int) -> None:
        self.score.pardon(peer(number))

    @invariant()
    def the_honest_have_nothing_to_fear(self) -> None:
        for number in range(6):
            if peer(number) not in self.guilty:
                assert 0 <= self.score.of(peer(number), self.now) <= 8
                assert self.score.ban(peer(number), self.now) is None
        assert all(
            self.now < ban.until <= self.now + LONGEST_BAN_S for ban in self.score.bans(self.now).values()
        )


TestRating = Rating.TestCase
