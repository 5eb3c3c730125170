"""No acknowledged message is lost to a surviving member, even if half the swarm dies."""

from __future__ import annotations

from collections.abc import AsyncIterator
from random import Random

import pytest

from guards.history import Acked
from sim.acked import DEATH_NOTICED_S, decimate
from sim.nodes import World, simulated_world

pytestmark = pytest.mark.anyio


@pytest.fixture
async def world(rng: Random) -> AsyncIterator[World]:
    async with simulated_world(rng) as world:
        yield world


@pytest.mark.long
@pytest.mark.parametrize("run", range(2))
@pytest.mark.parametrize("deaths", [[0], [3], [6], [2, 2, 2]])
async def test_no_acknowledged_message_is_lost(
    world: World, rng: Random, deaths: list[int], run: int
) -> None:
    """Up to half of the swarm is killed, at once or in three waves, while all members publish."""
    rng.seed(f"{rng.random()} {deaths} {run}")
    outcome = await decimate(world, rng, deaths)
    history = outcome.history
    acked = sum(isinstance(fact, Acked) for fact in history.facts)
    print(f"killed {deaths}: {acked} of {len(history.published())} acknowledged, complete again after")
    print(f"{history.recovered_after(outcome.first_death):.1f} s")
    assert history.losses() == []
    assert history.stranded() == []  # new neighbors repeated the missed messages
    assert history.repeats() == {}
    assert history.inventions() == set()
    assert acked > 0.5 * len(history.published())
    assert history.recovered_after(outcome.last_death) <= DEATH_NOTICED_S + 3
    if not any(deaths):
        assert history.incomplete() == []
