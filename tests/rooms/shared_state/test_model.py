"""A few seeds of the simulation of shared state; `make sim-state` runs many."""

import pytest

from sim.shared_state import run

pytestmark = pytest.mark.anyio


@pytest.mark.parametrize("number", range(3))
@pytest.mark.repeated
async def test_all_maps_equal_the_model(seed, number, tmp_path):
    await run(seed + number, tmp_path)
