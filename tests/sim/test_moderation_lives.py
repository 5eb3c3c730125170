"""A few lives of a moderated group. `make town ARGS="--only moderation"` runs more."""

import pytest

from kits.cases import slow
from sim.town.moderation_lives import tell


def test_a_short_life_keeps_the_invariants():
    seen = tell(0, events=("hide", "leave_and_return", "flood"))
    assert seen.keys() >= {"refused as read_only", "shown again", "killed in a sweep", "restored", "flood"}
    assert seen["a decline has lapsed"]


@pytest.mark.long
@pytest.mark.parametrize("seed", [0, *slow(2, 4, 6)])
def test_a_life_keeps_the_invariants(seed):
    assert tell(seed, extras=seed % 3).keys() >= {"hidden", "shown again", "read-only is inherited", "flood"}
