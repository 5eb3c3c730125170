from __future__ import annotations

from math import inf
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kits.dht_kit import OWN, info, key
from kukuri_sidecar.proto.dht.routing_table import FRESH_S, RECHECK_S, RoutingTable
from kukuri_sidecar.proto.dht.upkeep import (
    CHECK_SPACING_S,
    CLIENT_SPACING_S,
    ENOUGH_GOOD,
    RETRY_LEAST_S,
    RETRY_MOST_S,
    WALK_S,
    WARM_WALKS,
    CheckContact,
    LookUpOwnId,
    RefreshBucket,
    Try,
    Upkeep,
)


def table(*keys: int) -> RoutingTable:
    made = RoutingTable(OWN, 8)
    for i, node_key in enumerate(keys):
        made.confirm(info(node_key, i), 0.0, 0.1)
    return made


def test_at_once_a_walk_home_and_then_into_the_far_buckets(rng: Random) -> None:
    upkeep, known = Upkeep(rng), table(1)
    assert upkeep.deadline() == -inf
    assert upkeep.due(known, 7.0) == LookUpOwnId()
    assert upkeep.due(known, 7.0) is None
    assert not upkeep.walked_home(5, 8.0)
    walks, now = [], 8.0
    while len(walks) < WARM_WALKS:
        now = upkeep.deadline()
        if isinstance(chore := upkeep.due(known, max(now, 8.0)), RefreshBucket):
            walks.append(chore.index)
    assert walks == [0, 1, 2]
    assert now <= 8.0 + WARM_WALKS * CHECK_SPACING_S
    assert not upkeep.walked_home(5, now)  # the lookup of our own id is not repeated


@pytest.mark.parametrize("is_serving", [True, False])
@pytest.mark.parametrize("good", [ENOUGH_GOOD - 1, ENOUGH_GOOD, ENOUGH_GOOD + 1])
def test_a_client_with_enough_contacts_pings_slowly(rng: Random, good: int, is_serving: bool) -> None:
    upkeep, known = Upkeep(rng), table(*(2**159 + i for i in range(good + 1)))
    next(iter(known)).check_at = 0.0
    upkeep.due(known, 0.0)
    now = upkeep.deadline()
    assert isinstance(upkeep.due(known, now, is_serving=is_serving), CheckContact)
    assert upkeep.deadline() - now == (
        CHECK_SPACING_S if is_serving or good < ENOUGH_GOOD else CLIENT_SPACING_S
    )


def test_every_fifteen_minutes_again_but_not_all_at_once(rng: Random) -> None:
    starts = []
    for _ in range(50):
        upkeep = Upkeep(rng)
        upkeep.due(table(), 0.0)
        starts.append(upkeep._home_at)
    assert 0.9 * WALK_S <= min(starts) < max(starts) <= 1.1 * WALK_S
    assert len({round(start) for start in starts}) > 30


def test_who_meets_nobody_tries_again_sooner_and_then_ever_later(rng: Random) -> None:
    upkeep, now, pauses = Upkeep(rng), 0.0, []
    for _ in range(12):
        while upkeep.due(table(), now) != LookUpOwnId():
            now = upkeep.deadline()
        assert upkeep.walked_home(0, now)
        pauses.append(upkeep._home_at - now)
    assert RETRY_LEAST_S <= pauses[0] <= 2 * RETRY_LEAST_S
    assert all(RETRY_MOST_S / 2 <= pause <= RETRY_MOST_S for pause in pauses[-3:])


def rested(known: RoutingTable, rng: Random) -> Upkeep:
    upkeep = Upkeep(rng)
    upkeep.due(known, 0.0)
    upkeep._home_at = upkeep._into_at = inf
    return upkeep


def test_contacts_are_checked_when_they_are_due_and_one_at_a_time(rng: Random) -> None:
    known = table(1, 2)
    upkeep = rested(known, rng)
    assert upkeep.due(known, CHECK_SPACING_S) is None
    assert upkeep.deadline() == FRESH_S
    first = upkeep.due(known, FRESH_S)
    assert isinstance(first, CheckContact)
    assert upkeep.due(known, FRESH_S) is None
    second = upkeep.due(known, FRESH_S + CHECK_SPACING_S)
    assert isinstance(second, CheckContact)
    assert {first.contact.info, second.contact.info} == {info(1, 0), info(2, 1)}
    assert upkeep.due(known, FRESH_S + 2 * CHECK_SPACING_S) is None
    assert upkeep.deadline() == FRESH_S + RECHECK_S


def test_a_free_place_is_offered_to_a_spare(rng: Random) -> None:
    known = table(1)
    upkeep = rested(known, rng)
    known.hear(info(key("1"), 50))
    upkeep.hurry(10.0)
    assert upkeep.due(known, 10.0 + CHECK_SPACING_S) == Try(info(key("1"), 50))
    assert upkeep.due(known, 10.0 + 2 * CHECK_SPACING_S) is None


def test_a_sparse_bucket_is_walked_into(rng: Random) -> None:
    known = table(1)
    upkeep = rested(known, rng)
    upkeep._warm_walks, upkeep._into_at = 0, 50.0
    assert upkeep.due(known, 50.0) == RefreshBucket(0)
    assert upkeep.due(known, 50.0) is None
    full = RoutingTable(OWN, 8)
    upkeep._into_at = 60.0
    assert upkeep.due(full, 60.0) is None
    assert upkeep._into_at > 60.0


@pytest.mark.parametrize("restart_at", [0.0, 100.0])
def test_a_restart_begins_anew(restart_at: float, rng: Random) -> None:
    upkeep, known = Upkeep(rng), table(1)
    upkeep.due(known, 0.0)
    upkeep.restart(restart_at)
    assert upkeep.due(known, restart_at) == LookUpOwnId()


@given(
    st.lists(st.tuples(st.sampled_from(["home", "nobody", "hurry", "restart", "pass"]), st.floats(0, 2_000)))
)
@settings(max_examples=100)
def test_time_always_moves_on(steps: list[tuple[str, float]]) -> None:
    upkeep, known, now = Upkeep(Random(1)), table(1, key("1")), 0.0
    known.hear(info(key("01"), 9))
    for what, pause_s in steps:
        now += pause_s
        if what in ("home", "nobody"):
            upkeep.walked_home(what == "home", now)
        elif what == "hurry":
            upkeep.hurry(now)
        elif what == "restart":
            upkeep.restart(now)
        for _ in range(10):
            if upkeep.due(known, now) is None:
                break
        assert upkeep.deadline() > now
