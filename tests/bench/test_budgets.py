"""Budgets: the limit itself is allowed, and accepted figures must not get much worse."""

from __future__ import annotations

from dataclasses import replace

import pytest

from bench.budgets import SLACK, Budget, judge, load

MOST = Budget("start", "p50_ms", most=100.0)
RATIO = Budget("start", "p50_ms", beside="start of cat", most=3.0)


def figures(value: float, other: float = 1.0) -> dict[str, dict[str, float]]:
    return {"start": {"p50_ms": value}, "start of cat": {"p50_ms": other}}


@pytest.mark.parametrize(("value", "word"), [(99.9, ""), (100.0, ""), (100.1, "OVER")])
def test_a_bound_holds_to_the_digit(value: float, word: str) -> None:
    verdict = judge(MOST, figures(value), {})
    assert (verdict.word, verdict.is_failure) == (word, bool(word))


@pytest.mark.parametrize(("value", "word"), [(0.51, ""), (0.5, ""), (0.49, "OVER"), (0, "OVER")])
def test_least_is_the_other_way_round(value: float, word: str) -> None:
    assert judge(Budget("start", "p50_ms", least=0.5), figures(value), {}).word == word


@pytest.mark.parametrize(("value", "fails"), [(101, False), (150, False), (151, True)])
def test_a_margin_is_for_busy_machines(value: float, fails: bool) -> None:
    assert judge(replace(MOST, margin=1.5), figures(value), {}).is_failure == fails


def test_a_ratio_is_formed_with_what_ran_beside_it() -> None:
    assert judge(RATIO, figures(10, 5), {}).value == 2.0


def test_what_is_missing_fails_but_not_an_alternative() -> None:
    assert judge(MOST, {}, {}).is_failure
    assert judge(RATIO, {}, {}).is_failure
    assert not judge(RATIO, {"start": {"p50_ms": 10}}, {}).is_failure


@pytest.mark.parametrize(("value", "fails"), [(200 * SLACK, False), (201 * SLACK, True)])
def test_an_open_goal_fails_only_when_it_gets_worse(value: float, fails: bool) -> None:
    verdict = judge(replace(MOST, open=True), figures(value), figures(200))
    assert verdict.is_failure == fails


@pytest.mark.parametrize(("budget", "fails"), [(MOST, False), (RATIO, True)])
def test_only_ratios_may_not_get_worse_within_their_budget(budget: Budget, fails: bool) -> None:
    assert judge(budget, figures(2 * SLACK + 0.1), figures(2)).is_failure == fails
    assert not judge(budget, figures(2 * SLACK - 0.1), figures(2)).is_failure


def test_every_line_has_one_bound() -> None:
    budgets = load()
    assert len(budgets) > 10
    assert all((budget.most is None) != (budget.least is None) for budget in budgets)
