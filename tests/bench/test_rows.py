"""A broken budget fails a benchmark; a missed goal only if it has become a quarter worse."""

import pytest

from bench.classroom import Lesson, rows


@pytest.mark.parametrize(
    ("changes", "mb_each", "marks"),
    [
        (545, 3.0, ["ok", "ok"]),
        (546, 3.0, ["missed", "ok"]),
        (2_654, 3.0, ["missed", "ok"]),
        (2_656, 3.0, ["OVER", "ok"]),
        (546, 3.01, ["missed", "OVER"]),
    ],
)
def test_the_crowd_tells_its_goal_from_its_budgets(changes, mb_each, marks):
    found = rows(Lesson(changes, mb_each, 15, 2), Lesson(10_903, 3.6, 34, 2))
    assert [row.mark for row in found[:2]] == marks
    assert any(row.fails for row in found) == ("OVER" in marks)
