"""A few lives of rooms. ``make life`` runs many, and also judges how soon members meet."""

from pathlib import Path

import pytest

from kits.cases import slow
from life.life import live

pytestmark = pytest.mark.needs("proc")


@pytest.mark.parametrize("number", [0, *slow(1, 2)])
@pytest.mark.long
def test_a_room_stays_the_same_room(number: int, seed: int, tmp_path: Path) -> None:
    outcome = live(seed, tmp_path)
    assert not outcome.faults, str(outcome)
