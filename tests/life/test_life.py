"""A few lives of rooms. ``make life`` runs many, and also judges how soon members meet."""

import sys
from pathlib import Path

import pytest

from life.hosts import Product
from life.life import live

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="it reads /proc")


@pytest.mark.parametrize("number", range(3))
def test_a_room_stays_the_same_room(number: int, seed: int, tmp_path: Path) -> None:
    outcome = live(seed, tmp_path, Product())
    assert not outcome.faults, str(outcome)
