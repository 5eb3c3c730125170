"""Small rows of `make sim ONLY=steady`."""

import pytest

from kits.named_rows import table
from sim.steady import MOST_COPIES, MOST_DELAY, MOST_FLOODED, TRICKS, Load, flood, measure


@table(
    "load",
    {
        "one author": Load(6, 1, 50, measured_s=3.0),
        "all write": Load(6, 6, 300, warm_s=2.0, measured_s=1.5),
        "from the first message on": Load(12, 2, 100, warm_s=0.0, measured_s=3.0),
        "six neighbours, with reports": Load(7, 1, 50, is_signed=True, neighbors=6, measured_s=9.0),
    },
)
def test_steady_messages_take_the_shortest_path_about_once(load: Load) -> None:
    outcome = measure(load, 0)
    assert outcome.p99_ms <= MOST_DELAY * outcome.shortest_p99_ms
    assert outcome.copies <= MOST_COPIES


def test_a_busy_room_soon_finds_its_way_around_an_unnoticed_crash() -> None:
    load = Load(12, 2, 100, crashes=2, notice_s=15.0, warm_s=1.0, measured_s=1.5)
    assert max(measure(load, seed).p99_ms for seed in range(3)) < 300


@pytest.mark.parametrize("trick", TRICKS)
def test_a_stranger_cannot_flood_by_naming_trees(trick: str) -> None:
    assert 0.95 < flood(trick, 0, members=6, seconds=1.5) <= MOST_FLOODED
