"""Budgets: the limit itself is allowed, times count relative to the reference, ratios must not get worse."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from bench.budgets import REFERENCE_MS, SLACK, Budget, judge, load, reference_row

MOST = Budget("start", "Start", "ms", "start", "p50_ms", most=100.0)
RATIO = replace(MOST, beside="start of cat", most=3.0)


def figures(value, other=1.0, slowdown=1.0):
    rows = {"start": value, "start of cat": other, reference_row("start"): slowdown * REFERENCE_MS}
    return {row: {"p50_ms": ms, "cpu_ms": ms} for row, ms in rows.items()}


@pytest.mark.parametrize(("value", "failure"), [(99.9, ""), (100.0, ""), (100.1, "OVER")])
def test_a_bound_holds_to_the_digit(value, failure):
    assert judge(MOST, figures(value), {}).failure == failure


@pytest.mark.parametrize(("value", "failure"), [(0.51, ""), (0.5, ""), (0.49, "OVER"), (0, "OVER")])
def test_least_is_the_other_way_round(value, failure):
    assert judge(replace(MOST, most=None, least=0.5), figures(value), {}).failure == failure


@pytest.mark.parametrize(
    ("clock", "slowdown", "bound"),
    [("work", 2, 200), ("work", 0.5, 50), ("delay", 2, 200), ("delay", 0.5, 100), (None, 2, 100)],
)
def test_the_reference_moves_the_bound_of_times_only(clock, slowdown, bound):
    budget = replace(MOST, clock=clock)
    runs = [figures(bound + step, slowdown=slowdown) for step in (-1, 0, 1)]
    assert [judge(budget, run, {}).failure for run in runs] == ["", "", "OVER"]


@pytest.mark.parametrize(("cpu_slowdown", "failure"), [(2, ""), (1, "OVER")])
def test_waiting_for_a_core_excuses_no_cpu_time(cpu_slowdown, failure):
    run = figures(200, slowdown=2)
    run[reference_row("start")]["cpu_ms"] = cpu_slowdown * REFERENCE_MS
    assert judge(replace(MOST, clock="cpu"), run, {}).failure == failure


def test_a_ratio_is_formed_with_what_ran_beside_it():
    assert judge(RATIO, figures(10, 5), {}).value == 2.0


def test_whatever_is_missing_fails():
    alone = {"start": {"p50_ms": 1}}
    assert judge(MOST, {}, {}).failure == "NOT MEASURED"
    assert judge(RATIO, alone, {}).failure == "NOT MEASURED"
    assert judge(replace(MOST, clock="work"), alone, {}).failure == "NO REFERENCE"


@pytest.mark.parametrize(("budget", "failure"), [(MOST, ""), (RATIO, "WORSE")])
def test_only_ratios_may_not_get_worse_within_their_budget(budget, failure):
    assert judge(budget, figures(2 * SLACK + 0.1), figures(2)).failure == failure
    assert not judge(budget, figures(2 * SLACK - 0.1), figures(2)).failure


def test_a_figure_that_moves_in_steps_may_take_one_more_but_keeps_its_budget():
    budget = replace(RATIO, step=1, most=5)
    assert not judge(budget, figures(3), figures(2)).failure
    assert judge(budget, figures(4), figures(2)).failure == "WORSE"
    assert judge(replace(budget, most=2.5), figures(3), figures(2)).failure == "OVER"


def test_every_line_has_one_bound_and_every_time_a_clock():
    for budget in load():
        assert (budget.most is None) != (budget.least is None)
        assert budget.clock in (("work", "delay") if budget.unit == "ms" else ("cpu", None))


def test_the_guide_names_the_budgets_of_the_gate():
    guide = Path(__file__).parents[2].joinpath("CONTRIBUTING.md").read_text("utf-8")
    section = guide.partition("\n## Budgets\n")[2].partition("\n\n")[0]
    command = " `make bench-check` |"
    gated = [row.removesuffix(command) for row in section.splitlines() if row.endswith(command)]
    assert gated
    assert set(gated) <= {f"| {budget.label} | {budget.bound} {budget.unit} |" for budget in load()}
