"""A quiet swarm falls silent at every round trip up to 20 s, apart from its timed upkeep."""

import pytest

from sim.gossip_sim import GossipSim
from sim.kernel import LinkConfig

SETTLING_S, SILENT_S = 1_200.0, 600.0  # The first Shuffle of a calm topic comes after both.
MOST_MESSAGES_EACH = 1_000


@pytest.mark.parametrize("round_trip_s", [0.1, 0.7, 1.4, 3, 6, 12, 20])
@pytest.mark.parametrize("count", [2, 3, 7, *(pytest.param(one, marks=pytest.mark.long) for one in (12, 25))])
@pytest.mark.parametrize("spread", [0.0, 0.9])
def test_a_quiet_swarm_falls_silent(count, round_trip_s, spread):
    sim = GossipSim(count, 0, LinkConfig(((1 - spread) * round_trip_s / 2, round_trip_s / 2)))
    for number in range(count):
        sim.join(number, [0] if number else [])
    sim.kernel.run_until(SETTLING_S, lambda: sim.controls < count * MOST_MESSAGES_EACH)
    assert sim.controls < count * MOST_MESSAGES_EACH
    sim.controls = 0
    sim.run(SILENT_S)
    assert sim.controls == 0
    sim.check_invariants()
    assert sim.largest_component() == count
