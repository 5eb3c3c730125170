"""A broken budget fails a benchmark; a missed goal only if it has become a quarter worse."""

import pytest

from bench.classroom import Lesson, rows
from bench.rows import setback


@pytest.mark.parametrize(
    ("changes", "mb_each", "marks"),
    [
        (2_000, 3.0, ["ok", "ok"]),
        (2_001, 3.0, ["missed", "ok"]),
        (2_500, 3.0, ["missed", "ok"]),
        (2_501, 3.0, ["OVER", "ok"]),
        (2_001, 3.01, ["missed", "OVER"]),
    ],
)
def test_the_crowd_tells_its_goal_from_its_budgets(changes, mb_each, marks):
    found = rows(Lesson(changes, mb_each, 15, 2), Lesson(2_000, 3.6, 34, 2))
    assert [row.mark for row in found[:2]] == marks
    assert any(row.fails for row in found) == ("OVER" in marks)


@pytest.mark.parametrize(("slow_turns", "expected"), [(13, 1), (14, 3), (21, 3)])
def test_a_step_back_must_show_in_two_thirds_of_the_turns(slow_turns, expected):
    assert setback([30] * slow_turns + [10] * (21 - slow_turns), [10] * 21) == expected
