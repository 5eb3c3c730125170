"""Folded pages, counts, badges and live lists equal a plain model, whatever the devices go through."""

import pytest

from kukuri_sidecar.node.history.index import Index
from sim.timeline import TimelineLife
from sim.town.town import run

long = pytest.mark.long


@pytest.mark.parametrize(
    ("is_group", "index"),
    [
        (True, ["channel"]),
        pytest.param(True, [], marks=long),
        pytest.param(True, None, marks=long),
        pytest.param(False, ["channel"], marks=long),
        pytest.param(False, [], marks=long),
    ],
    ids=str,
)
def test_the_timeline_equals_its_model(seed, monkeypatch, is_group, index):
    """With the index None, the disk has no room for one."""
    if index is None:
        monkeypatch.setattr(Index, "is_working", False)

    async def live(town):
        life = await TimelineLife(town, is_group=is_group, index=index, has_lists=index is not None).live(90)
        assert life.seen["edited"] + life.seen["reacted"]

    run(live, seed)
