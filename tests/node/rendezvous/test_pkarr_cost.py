"""The requests of one node to a pkarr relay. `make networks` prints them."""

import anyio
import pytest

from kukuri_sidecar.node.rendezvous.pkarr_rounds import GETS_BURST, PUTS_BURST
from node.rendezvous.pkarr_world import HOUR_S, pkarr_world, topic

pytestmark = [pytest.mark.anyio, pytest.mark.slow]


@pytest.mark.parametrize("is_alone", [True, False])
@pytest.mark.parametrize("count", [1, 64, pytest.param(1000, marks=pytest.mark.long)])
async def test_requests_stay_within_the_budget(rng, monkeypatch, count, is_alone):
    async with pkarr_world(rng, monkeypatch) as world:
        ada = world.member()
        for number in range(count):
            ada.join(number).neighbors[topic(number)] += [] if is_alone else [b"never listed"]
        await anyio.sleep(HOUR_S)
        first = world.requests.copy()
        await anyio.sleep(6 * HOUR_S)
        later = {method: round(total / 6, 1) for method, total in (world.requests - first).items()}
    print(f"{count} topics, alone: {is_alone}; first hour {dict(first)}, then each hour {later}")
    assert first["PUT"] <= 60 + PUTS_BURST
    assert first["GET"] <= 1200 + GETS_BURST
    assert later["PUT"] <= 61
    assert later["GET"] <= 1201
