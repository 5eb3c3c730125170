from collections.abc import AsyncIterator
from random import Random

import pytest

from sim.keepers import Village, simulated_village


@pytest.fixture
async def village(rng: Random) -> AsyncIterator[Village]:
    async with simulated_village(rng) as village:
        yield village
