"""Which topic may run its look-ups, and when."""

from __future__ import annotations

from collections.abc import Container

import anyio
import pytest

from kukuri_sidecar.node.rendezvous.pace import (
    CYCLE_S,
    FIRST_FLOWS,
    FIRST_ROUNDS,
    LATEST_FLOWS,
    NEW_ROUNDS,
    SHARED_FLOWS,
    SHARED_LOOKUPS,
    UNPACED_TOPICS,
    Pace,
    Turns,
)

pytestmark = pytest.mark.anyio

around = pytest.mark.parametrize("over", [-1, 0, 1])
FULL = 2_000


async def served(
    topics: int, flows: int, *, lookups: int = 0, rounds: int = 1, for_s: float = 3, calm: Container[int] = ()
) -> list[int]:
    """Return the topics that got a turn, by their order of joining. The first turn is always given."""
    turns, order = Turns(lambda: topics, lambda: (flows, lookups)), []

    async def search(pace: Pace) -> None:
        for _ in range(rounds):
            await pace.turn(lambda: pace.number not in calm)
            order.append(pace.number)

    with anyio.move_on_after(for_s):
        async with anyio.create_task_group() as tasks:
            for _ in range(topics):
                tasks.start_soon(search, Pace(turns))
                await anyio.sleep(0.001)
            await turns.run()
    return order


@around
async def test_a_few_topics_never_wait(over: int) -> None:
    topics = UNPACED_TOPICS + over
    assert len(await served(topics, FULL)) == (1 if over > 0 else topics)


@around
async def test_the_latest_goes_first_while_there_is_room(over: int) -> None:
    expected = [5, 4, 3, 2, 1] if over < 0 else [5]
    assert await served(5, SHARED_FLOWS + over) == expected
    assert await served(5, 0, lookups=SHARED_LOOKUPS + over) == expected


@around
async def test_the_latest_has_a_reserve(over: int) -> None:
    assert await served(5, FIRST_FLOWS + over, rounds=99) == [5] * (FIRST_ROUNDS if over < 0 else 1)
    assert await served(5, LATEST_FLOWS + over, rounds=99) == [5] * (NEW_ROUNDS if over < 0 else FIRST_ROUNDS)


async def test_searches_go_before_writes() -> None:
    assert await served(5, 0, calm=(3, 4, 5)) == [5, 2, 1, 3, 4]


@pytest.mark.long
async def test_a_full_table_starves_no_topic() -> None:
    assert set(await served(8, FULL, rounds=99, for_s=3 * CYCLE_S)) == set(range(1, 9))
