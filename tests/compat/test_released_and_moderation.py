"""Lives of a moderated group with a member and a keeper of 0.8.0, to which one more device is downgraded."""

import pytest

from kits.cases import slow
from peers import released
from sim.town.moderation_lives import tell
from sim.town.system import released_program

pytestmark = pytest.mark.long


@pytest.mark.parametrize("seed", [1, *slow(3, 5, 7)])
def test_a_life_beside_0_8_0_keeps_the_invariants(seed):
    seen = tell(seed, extras=seed % 3, release=released_program(released.TENTH))
    assert seen.keys() >= {"hidden", "shown again", "a release ignores a ruling"}
