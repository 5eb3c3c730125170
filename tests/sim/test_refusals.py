"""Nodes that refuse different authors never hold the same posts, and come to rest all the same."""

import pytest

from kukuri_sidecar.proto.history.exchange import REFRESH_S
from sim.town.refusals import measure
from sim.town.town import run


@pytest.mark.parametrize(
    ("nodes", "posts", "window_s"),
    [(3, 1_800, REFRESH_S + 60), pytest.param(20, 4_000, 600, marks=pytest.mark.slow)],
)
def test_nodes_that_each_refuse_another_author_come_to_rest(seed, nodes, posts, window_s):
    meeting, idle, talking = (sum(one.history) for one in run(measure, seed, nodes, posts, window_s).values())
    assert idle < meeting / 20
    assert 0 < talking < meeting / 5
