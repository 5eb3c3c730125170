"""Lives of queries; `make life ARGS=--queries` runs many."""

import anyio
import pytest

from life.queries import ROOMS, QueryLife


@pytest.mark.parametrize(
    "room",
    [pytest.param(one, marks=pytest.mark.long if one == ROOMS[-1] else pytest.mark.slow) for one in ROOMS],
)
def test_every_query_equals_a_filter_over_the_plain_history(room, seed, tmp_path):
    life = anyio.run(QueryLife(seed * len(ROOMS) + ROOMS.index(room), tmp_path).live)
    assert not life.faults, str(life)
    assert all(life.seen[one] for one in ("late", "evicted")), life.seen
    assert life.seen["selective"] > life.seen["queries"] / 4 > life.seen["overtaken"], life.seen
