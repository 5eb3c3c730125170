"""Folded pages, counts, badges and live lists equal a plain model, whatever the devices go through."""

import pytest

from kits.cases import slow
from kukuri_sidecar.rooms.history.queries.index import Index
from sim.timeline import TimelineLife
from sim.town.town import run


@pytest.mark.long
@pytest.mark.parametrize(
    ("is_group", "index"),
    [(True, None), (False, []), *slow((True, ["channel"]), (True, []), (False, ["channel"]))],
    ids=str,
)
def test_the_timeline_equals_its_model(seed, monkeypatch, is_group, index):
    """With the index None, the disk has no room for one."""
    if index is None:
        monkeypatch.setattr(Index, "is_working", False)
    lead_a_life(seed, 90, is_group, index)


@pytest.mark.long
def test_it_does_in_an_aged_group(seed):
    lead_a_life(seed, 60, True, ["channel"], is_aged=True)


def test_it_does_in_a_short_life(seed):
    lead_a_life(seed, 30, True, ["channel"])


def lead_a_life(seed, steps, is_group, index, *, is_aged=False):
    async def live(town):
        life = await TimelineLife(town, is_group=is_group, index=index, has_lists=index is not None).live(
            steps, is_aged=is_aged
        )
        assert life.seen["edited"] + life.seen["reacted"]

    run(live, seed)
