"""Nodes that refuse different authors never hold the same posts, and come to rest all the same."""

import pytest

from sim.town.refusals import measure
from sim.town.town import run


@pytest.mark.parametrize(("nodes", "posts"), [(3, 1_800), pytest.param(20, 4_000, marks=pytest.mark.slow)])
def test_nodes_that_each_refuse_another_author_come_to_rest(seed, nodes, posts):
    meeting, idle, talking = (sum(one.history) for one in run(measure, seed, nodes, posts, 600).values())
    assert idle < meeting / 20
    assert 0 < talking < meeting / 5
