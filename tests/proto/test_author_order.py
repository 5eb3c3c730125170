from __future__ import annotations

from itertools import pairwise

import pytest
from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.proto.author_order import HOLD_S, MAX_HELD, MAX_HELD_BYTES, MAX_KEYS, AuthorOrder

Order = AuthorOrder[str, int]


def take(order: Order, *numbers: int, key: str = "a", now: float = 0.0) -> list[int]:
    """Add items that equal their numbers; return the ready ones."""
    return [ready for number in numbers for ready in order.take(key, number, number, 1, now)]


def test_what_comes_in_order_does_not_wait() -> None:
    order = Order()
    assert take(order, 1, 2, 3) == [1, 2, 3]
    assert (len(order), order.deadline()) == (0, float("inf"))


def test_what_comes_too_early_waits_for_the_one_before() -> None:
    order = Order()
    assert take(order, 1, 3, 4) == [1]
    assert len(order) == 2
    assert take(order, 2) == [2, 3, 4]
    assert len(order) == 0
    assert order.on_deadline(order.deadline()) == []  # no deadline remains


@pytest.mark.parametrize(("later", "is_given_up"), [(0.199, False), (0.2, True), (0.201, True)])
def test_a_gap_is_given_up_after_a_fifth_of_a_second(later: float, *, is_given_up: bool) -> None:
    order = Order()
    assert take(order, 1, 4, 3, 6, now=10.0) == [1]
    assert order.deadline() == 10.0 + HOLD_S
    assert order.on_deadline(10.0 + later) == ([3, 4, 6] if is_given_up else [])
    assert take(order, 2, now=11.0) == ([2] if is_given_up else [2, 3, 4])  # a late item is still delivered
    if is_given_up:
        assert take(order, 5, 7, now=11.0) == [5, 7]


def test_a_number_that_comes_twice_displaces_nobody() -> None:
    order = Order()
    assert order.take("a", 2, 20, 1, 0.0) == []
    assert order.take("a", 2, 21, 1, 0.0) == [21]
    assert order.take("a", 1, 10, 1, 0.0) == [10, 20]
    assert len(order) == 0


def test_who_came_later_waits_later() -> None:
    order = Order()
    assert take(order, 1, 3) == [1]
    assert take(order, 5, now=0.1) == []
    assert order.on_deadline(HOLD_S) == [3]
    assert order.deadline() == 0.1 + HOLD_S
    assert order.on_deadline(0.1 + HOLD_S) == [5]


def test_whoever_is_met_in_the_middle_is_waited_for_once() -> None:
    order = Order()
    assert take(order, 77, 76) == []
    assert order.on_deadline(HOLD_S) == [76, 77]
    assert take(order, 78, 79) == [78, 79]


def test_authors_do_not_wait_for_one_another() -> None:
    order = Order()
    assert take(order, 2, key="a") == []
    assert take(order, 1, 2, key="b") == [1, 2]


@pytest.mark.parametrize("count", [MAX_HELD - 1, MAX_HELD, MAX_HELD + 1])
def test_so_many_wait_and_no_more(count: int) -> None:
    order = Order()
    ready = [item for i in range(count) for item in take(order, i + 2, key=str(i))]
    assert ready == ([] if count <= MAX_HELD else [2])
    assert len(order) == min(count, MAX_HELD)


@pytest.mark.parametrize("excess", [-1, 0, 1])
def test_so_many_bytes_wait_and_no_more(excess: int) -> None:
    order = Order()
    assert order.take("a", 2, 2, 100, 0.0) == []
    assert order.take("b", 2, 3, MAX_HELD_BYTES - 100 + excess, 0.0) == ([2] if excess > 0 else [])


@pytest.mark.parametrize("count", [MAX_KEYS - 1, MAX_KEYS, MAX_KEYS + 1])
def test_so_many_authors_are_remembered(count: int) -> None:
    order = Order()
    for i in range(count):
        take(order, 1, key=str(i))
    assert len(order._next) == min(count, MAX_KEYS)


@given(
    arrivals=st.lists(
        st.tuples(st.sampled_from("ab"), st.integers(1, 12), st.sampled_from([0.0, 0.05, 0.15, 0.3])),
        unique_by=lambda arrival: arrival[:2],
    )
)
def test_everything_comes_once_in_order_and_never_later_than_a_fifth_of_a_second(
    arrivals: list[tuple[str, int, float]],
) -> None:
    order: AuthorOrder[str, tuple[str, int]] = AuthorOrder()
    now, came, given_at = 0.0, {}, {}
    released: list[tuple[str, int]] = []

    def give(items: list[tuple[str, int]], at: float) -> None:
        assert not set(items) & set(given_at)
        given_at.update(dict.fromkeys(items, at))
        released.extend(items)

    for key, number, pause in arrivals:
        end = now + pause
        while (due := order.deadline()) <= end:
            give(order.on_deadline(due), due)
            assert order.deadline() > due
        now = end
        came[key, number] = now
        give(order.take(key, number, (key, number), 1, now), now)
    while (due := order.deadline()) < float("inf"):
        give(order.on_deadline(due), due)
    assert set(given_at) == set(came)
    assert all(came[item] <= at <= came[item] + HOLD_S + 1e-9 for item, at in given_at.items())
    for key in "ab":
        mine = [number for author, number in released if author == key]
        late = [b for a, b in pairwise(mine) if b < a]
        # Only items that arrived after their gap had been given up are out of order.
        for number in late:
            assert any(given_at[key, other] <= came[key, number] for other in mine if other > number)


def test_skipping_releases_what_waited_for_the_skipped_numbers() -> None:
    order: AuthorOrder[str, int] = AuthorOrder()
    assert [order.take("a", number, number, 1, 0.0) for number in (3, 5, 7)] == [[], [], []]
    assert [order.skip("a", number) for number in (4, 2)] == [[3, 5], []]
    assert order.take("a", 6, 6, 1, 0.0) == [6, 7]
