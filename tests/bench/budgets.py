"""Compares measured figures with their budgets (budgets.toml) and with the last accepted figures."""

from __future__ import annotations

import math
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TypeAlias

BUDGETS = Path(__file__).with_name("budgets.toml")
SLACK = 1.25  # a median of ratios varies by a tenth between runs, by a fifth under load

Figures: TypeAlias = Mapping[str, Mapping[str, float | int | str | None]]  # by row name


@dataclass(frozen=True)
class Budget:
    """One line of budgets.toml; the fields are explained there."""

    row: str
    figure: str
    most: float | None = None
    least: float | None = None
    beside: str | None = None
    margin: float = 1.0
    open: bool = False

    @property
    def name(self) -> str:
        return f"{self.row} / {self.beside.rpartition(': ')[2]}" if self.beside else self.row

    @property
    def is_ratio(self) -> bool:
        return self.beside is not None or self.figure == "ratio"

    @property
    def bound(self) -> str:
        return f"<= {self.most:g}" if self.most is not None else f">= {self.least:g}"

    def value(self, figures: Figures) -> float | None:
        """Return the figure, or its ratio to ``beside``; None when it was not measured."""
        own = figures.get(self.row, {}).get(self.figure)
        if self.beside is None or own is None:
            return None if own is None else float(own)
        other = figures.get(self.beside, {}).get(self.figure)
        return float(own) / float(other) if other else None

    def fill(self, value: float) -> float:
        """Return the used share of the budget; above 1 it is exceeded."""
        if self.most is not None:
            return value / self.most
        return (self.least or 0) / value if value else math.inf


@dataclass(frozen=True)
class Verdict:
    """Result of checking one budget. ``word`` is empty when the budget is kept."""

    budget: Budget
    value: float | None
    accepted: float | None
    word: str = ""
    is_failure: bool = False


def load() -> list[Budget]:
    """Return the lines of budgets.toml."""
    return [Budget(**line) for line in tomllib.loads(BUDGETS.read_text())["budgets"]]


def judge(budget: Budget, figures: Figures, accepted: Figures) -> Verdict:
    """Check that the figure keeps its budget and is not much worse than the accepted one."""
    value, was = budget.value(figures), budget.value(accepted)
    if value is None:
        is_alone = budget.row in figures  # the program to compare with is not installed here
        return Verdict(budget, value, was, "nothing beside" if is_alone else "not measured", not is_alone)
    fill = budget.fill(value)
    is_worse = was is not None and fill > budget.fill(was) * SLACK * budget.margin
    if is_worse and (fill > 1 or budget.is_ratio):  # absolute figures depend on the machine's load
        return Verdict(budget, value, was, "WORSE", is_failure=True)
    if fill <= 1:
        return Verdict(budget, value, was)
    if budget.open:
        return Verdict(budget, value, was, "open")
    if fill <= budget.margin:
        return Verdict(budget, value, was, "within its margin")
    return Verdict(budget, value, was, "OVER", is_failure=True)
