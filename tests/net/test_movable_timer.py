"""Timers whose deadline may move, on every event loop."""

from __future__ import annotations

from collections.abc import Callable
from itertools import pairwise
from math import inf

import anyio
import pytest

from kukuri_sidecar.net.movable_timer import SLACK_S, MovableTimer

pytestmark = pytest.mark.anyio

SOON_S = 0.3  # on a busy machine the other task may start late


async def rung_at(alarm: MovableTimer, at: float, meanwhile: Callable[[], None] = lambda: None) -> float:
    """Let the alarm ring once and return the time; ``meanwhile`` runs while it waits."""
    rings: list[float] = []
    with anyio.fail_after(5):
        async with anyio.create_task_group() as tasks:

            def ring(now: float) -> None:
                rings.append(now)
                tasks.cancel_scope.cancel()

            async def other() -> None:
                await anyio.wait_all_tasks_blocked()
                meanwhile()

            tasks.start_soon(alarm.serve, lambda: inf if rings else at, ring)
            tasks.start_soon(other)
    (when,) = rings
    return when


async def test_it_rings_in_time_and_never_early() -> None:
    for after in (0.0, 0.0004, 0.0101, -5.0, -inf):
        at = anyio.current_time() + after
        assert await rung_at(MovableTimer(), at) >= at


async def test_it_rings_again_when_it_is_due_again() -> None:
    rings: list[float] = []
    with anyio.move_on_after(5) as scope:

        def ring(now: float) -> None:
            rings.append(now)
            if len(rings) == 3:
                scope.cancel()

        await MovableTimer().serve(lambda: rings[-1] + 0.001 if rings else -inf, ring)
    assert len(rings) == 3
    assert all(after >= before + 0.001 for before, after in pairwise(rings))


async def test_others_run_even_if_the_moment_has_come() -> None:
    turns: list[str] = []
    async with anyio.create_task_group() as tasks:

        async def other() -> None:
            turns.append("other")

        def ring(_: float) -> None:
            turns.append("ring")
            if "other" in turns[:-1]:
                tasks.cancel_scope.cancel()

        with anyio.fail_after(5):
            tasks.start_soon(other)
            await MovableTimer().serve(lambda: -inf, ring)
    assert turns.index("other") <= 3  # trio runs ready tasks in random order


@pytest.mark.parametrize("later_s", [-0.01, SLACK_S / 2, 2 * SLACK_S])
async def test_the_moment_moves(later_s: float) -> None:
    """The deadline may always move to an earlier time.

    A later one is used only if it saves a wake-up for long.
    """
    alarm = MovableTimer()
    alarm.move(0.0)  # without a running `serve` this does nothing
    first = anyio.current_time() + 0.02
    expected = first if 0 < later_s < SLACK_S else first + later_s

    def move() -> None:
        for at in (first, first + later_s):
            alarm.move(at)
        assert alarm.at == expected

    assert await rung_at(alarm, inf, move) >= expected


async def test_a_moment_that_never_comes_rings_for_nobody() -> None:
    alarm, rings = MovableTimer(), []
    soon = anyio.current_time() + SOON_S
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(alarm.serve, lambda: soon, rings.append)
        await anyio.wait_all_tasks_blocked()
        alarm.move(inf)
        await rung_at(MovableTimer(), soon + 0.01)
        tasks.cancel_scope.cancel()
    assert not rings


async def test_who_is_cancelled_leaves_no_timer() -> None:
    alarm, rings = MovableTimer(), []
    soon = anyio.current_time() + SOON_S
    with anyio.move_on_after(0):
        await alarm.serve(lambda: soon, rings.append)
    alarm.move(0.0)
    await rung_at(MovableTimer(), soon + 0.01)
    assert not rings


async def test_what_breaks_in_a_ring_reaches_whoever_serves() -> None:
    def ring(_: float) -> None:
        raise ValueError("broken")

    with anyio.fail_after(5), pytest.raises(ValueError, match="broken"):
        await MovableTimer().serve(lambda: -inf, ring)
