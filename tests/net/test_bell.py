"""The one way in which tasks are woken."""

from asyncio import sleep

import anyio
import pytest

from kukuri_sidecar.net.bell import Bell
from sim.town.town import in_town


def waiting(town, wait, *arguments):
    """Start a waiter, and return the list that gets its result."""
    results = []

    async def run():
        results.append(await wait(*arguments))

    town.tasks.start_soon(run)
    return results


@in_town
async def test_wait_counts_earlier_rings_once(town):
    bell = Bell()
    bell.ring()
    bell.ring()
    assert bell.is_rung
    assert [await bell.wait(1), bell.is_rung, await bell.wait(1)] == [True, False, False]


@in_town
async def test_next_ignores_an_earlier_ring(town):
    bell = Bell()
    bell.ring()
    assert not await bell.next(1)


@pytest.mark.parametrize("way", ["wait", "next"])
@in_town
async def test_one_ring_wakes_two_waiters(town, way):
    bell = Bell()
    first = waiting(town, getattr(bell, way))
    await sleep(1)
    second = waiting(town, getattr(bell, way), 60)
    await sleep(1)
    assert first == second == []
    bell.ring()
    await sleep(1)
    assert first == second == [True]


@in_town
async def test_a_second_waiter_does_not_use_up_a_ring_that_came_after_its_own(town):
    bell = Bell()

    async def ring_again():
        await bell.wait()
        bell.ring()

    waiting(town, ring_again)
    waiting(town, bell.wait)
    await sleep(1)
    bell.ring()
    await sleep(1)
    assert bell.is_rung


@in_town
async def test_clearing_forgets_rings_and_keeps_waiters(town):
    bell = Bell()
    bell.ring()
    bell.clear()
    woken = waiting(town, bell.wait)
    await sleep(1)
    bell.clear()
    await sleep(1)
    assert woken == []
    bell.ring()
    bell.clear()
    await sleep(1)
    assert woken == [True]


@pytest.mark.parametrize(("timeout_s", "deadline_s"), [(2, 5), (5, 2)])
@pytest.mark.parametrize("way", ["wait", "next"])
@in_town
async def test_the_earlier_of_timeout_and_deadline_ends_a_wait(town, way, timeout_s, deadline_s):
    began = anyio.current_time()
    assert not await getattr(Bell(), way)(timeout_s, deadline=began + deadline_s)
    assert anyio.current_time() - began == pytest.approx(2, abs=0.01)


@in_town
async def test_a_cancelled_wait_leaves_the_ring(town):
    bell = Bell()
    bell.ring()
    with anyio.CancelScope() as scope:
        scope.cancel()
        await bell.wait()
    assert bell.is_rung


@in_town
async def test_until_asks_at_once_and_after_each_ring(town):
    bell, things = Bell(), []
    await bell.until(lambda: not things)
    ended = waiting(town, bell.until, lambda: len(things) == 2)
    for expected in ([], [None]):
        await sleep(1)
        things.append("thing")
        bell.ring()
        await sleep(1)
        assert ended == expected
