"""One life of queries, in a group; `make life ARGS=--queries` runs many, in all kinds of room."""

import anyio
import pytest

from life.queries import ROOMS, QueryLife


@pytest.mark.long
def test_every_query_equals_a_filter_over_the_plain_history(seed, tmp_path):
    life = anyio.run(QueryLife((seed + 1) * len(ROOMS) - 1, tmp_path).live)
    assert not life.faults, str(life)
    assert all(life.seen[one] for one in ("late", "evicted", "lost indexes")), life.seen
    assert life.seen["selective"] > life.seen["queries"] / 4, life.seen
