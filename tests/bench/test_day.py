"""`make day` fails on one of our figures that is over its budget or missing."""

from math import inf

import pytest

from bench.day.cases import AtLeast, Case, Trial
from bench.day.town import OURS, RELEASED


@pytest.mark.parametrize(
    ("times", "reached"),
    [([1, 4], True), ([1, 5], True), ([6, 1], False), ([1, inf], False), ([1], False), ([], False)],
)
def test_the_worst_of_all_our_trials_counts(times, reached):
    for version, verdict in ((OURS, reached), (RELEASED, None)):
        case = Case("waking", version, {"s": 5}, None, 2, [Trial({"s": time}) for time in times])
        assert [row.reached for row in case.rows()] == [verdict]


@pytest.mark.parametrize(
    ("shares", "reached"), [([90, 79], False), ([90, 80], True), ([81, 90], True), ([], False)]
)
def test_a_budget_may_be_a_floor(shares, reached):
    for version, verdict in ((OURS, reached), ("TCP cubic", None)):
        case = Case("file", version, {"%": AtLeast(80)}, None, 2, [Trial({"%": one}) for one in shares])
        assert [row.reached for row in case.rows()] == [verdict]
