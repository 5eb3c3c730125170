"""Eviction policy of a full connection pool."""

from __future__ import annotations

import pytest
from msgspec.structs import replace

from kukuri_sidecar.node.peers.sharing import GRACE_S, RESERVED_SLOTS, EvictionCandidate, choose_eviction
from kukuri_sidecar.wire.ids import EndpointId

NOW = 1000.0


def peer(number: int) -> EndpointId:
    return EndpointId(bytes([number]) * 32)


def guest(
    number: int, *, is_chosen: bool = False, topics: int = 0, age_s: float = 100.0
) -> EvictionCandidate:
    return EvictionCandidate(peer(number), is_chosen=is_chosen, topics=topics, since=NOW - age_s)


@pytest.mark.parametrize("for_us", [False, True])
def test_whom_nobody_needs_goes_first_and_of_those_the_last_to_come(for_us: bool) -> None:
    guests = [guest(1, topics=2), guest(2, age_s=200), guest(3, age_s=100), guest(4, is_chosen=True)]
    assert choose_eviction(guests, 50, NOW, for_us=for_us) == peer(3)


def test_the_applications_opinion_comes_first() -> None:
    guests = [guest(1), replace(guest(2), weight=-1), replace(guest(3), weight=1)]
    assert choose_eviction(guests, 50, NOW, for_us=False) == peer(2)
    assert choose_eviction(guests[::2], 50, NOW, for_us=False) == peer(1)


def test_a_broken_rule_outweighs_everything_but_the_applications_opinion() -> None:
    guests = [replace(guest(1), score=-2.0), guest(2), replace(guest(3), weight=-3)]
    assert choose_eviction(guests, 50, NOW, for_us=False) == peer(3)
    assert choose_eviction(guests[:2], 50, NOW, for_us=False) == peer(1)


def test_of_equals_the_least_useful_goes_first() -> None:
    guests = [replace(guest(1), score=1.0), replace(guest(2, age_s=50), score=2.0)]
    assert choose_eviction(guests, 50, NOW, for_us=False) == peer(1)


def test_whom_a_topic_uses_goes_only_for_a_dial_of_the_host() -> None:
    guests = [guest(1, topics=2), guest(2, topics=1), guest(3, topics=1, age_s=60)]
    assert choose_eviction(guests, 50, NOW, for_us=True) is None
    assert choose_eviction(guests, 50, NOW, for_us=True, for_host=True) == peer(3)


@pytest.mark.parametrize(
    ("ours", "goes"), [(RESERVED_SLOTS - 1, True), (RESERVED_SLOTS, False), (RESERVED_SLOTS + 1, False)]
)
def test_so_many_places_are_ours(ours: int, goes: bool) -> None:
    guests = [guest(100, age_s=0), *(guest(n, is_chosen=True) for n in range(ours))]
    assert (choose_eviction(guests, 50, NOW, for_us=True) is not None) is goes


@pytest.mark.parametrize(("age_s", "goes"), [(GRACE_S - 0.1, False), (GRACE_S, True), (GRACE_S + 0.1, True)])
def test_nobody_goes_soon_after_coming(age_s: float, goes: bool) -> None:
    assert (choose_eviction([guest(1, age_s=age_s)], 50, NOW, for_us=False) is not None) is goes
    ours = [guest(10 + n, is_chosen=True) for n in range(RESERVED_SLOTS)]
    assert (choose_eviction([guest(1, age_s=age_s), *ours], 50, NOW, for_us=True) is not None) is goes


def test_a_place_that_is_ours_has_no_grace() -> None:
    """With a grace period, 50 Sybils that reconnect every half minute would block our own dials."""
    assert choose_eviction([guest(1, age_s=0)], 50, NOW, for_us=True) == peer(1)


def test_a_pool_of_four_keeps_whom_it_has() -> None:
    assert choose_eviction([guest(1, topics=1)], 4, NOW, for_us=True, for_host=True) is None
    assert choose_eviction([guest(1, topics=1)], 5, NOW, for_us=True, for_host=True) == peer(1)
