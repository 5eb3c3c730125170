"""Compares measured figures with their budgets (budgets.toml) and with the last accepted figures."""

from __future__ import annotations

import math
import tomllib
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Literal, TypeAlias

_FILE = tomllib.loads(Path(__file__).with_name("budgets.toml").read_text("utf-8"))
REFERENCE_MS: float = _FILE["reference_ms"]
SLACK = 1.25  # a median of ratios varies by a tenth between runs, by a fifth under load

Figures: TypeAlias = Mapping[str, Mapping[str, float | int | str | None]]  # by row name


@dataclass(frozen=True)
class Budget:
    """One line of budgets.toml; the fields are explained there."""

    part: str
    label: str
    unit: str
    row: str
    figure: str
    most: float | None = None
    least: float | None = None
    beside: str | None = None
    clock: Literal["work", "cpu", "delay"] | None = None
    step: float = 0.0
    is_goal: bool = False

    @property
    def is_ratio(self) -> bool:
        return self.beside is not None or self.figure == "ratio"

    @property
    def bound(self) -> str:
        return f"at most {self.most:g}" if self.most is not None else f"at least {self.least:g}"

    def value(self, figures: Figures) -> float | None:
        """Return the figure, or its ratio to ``beside``; None when either was not measured."""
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
    """Result of checking one budget. ``scaled`` is a time as the budgets' machine would have taken it."""

    budget: Budget
    value: float | None
    scaled: float | None = None
    accepted: float | None = None
    failure: str = ""
    is_missed: bool = False  # A goal is not reached, but the last release does about the same.


def load() -> list[Budget]:
    """Return the lines of budgets.toml."""
    return [Budget(part, **line) for part, lines in _FILE["parts"].items() for line in lines]


def most(label: str) -> float:
    """Return the upper bound of the budget with this label."""
    (bound,) = (budget.most for budget in load() if budget.label == label and budget.most is not None)
    return bound


def reference_row(part: str) -> str:
    return f"reference beside {part}"


def judge(budget: Budget, figures: Figures, accepted: Figures) -> Verdict:
    """Check that the figure keeps its budget, and that a ratio is not much worse than the accepted one."""
    value = budget.value(figures)
    if value is None:
        return Verdict(budget, None, failure="NOT MEASURED")
    scaled = None
    if budget.clock:
        figure = "cpu_ms" if budget.clock == "cpu" else "p50_ms"
        reference_ms = figures.get(reference_row(budget.part), {}).get(figure)
        if not reference_ms:
            return Verdict(budget, value, failure="NO REFERENCE")
        slowdown = float(reference_ms) / REFERENCE_MS
        scaled = value / (max(1.0, slowdown) if budget.clock == "delay" else slowdown)
    was = budget.value(accepted) if budget.is_ratio else None
    fill = budget.fill(value if scaled is None else scaled)
    beside_release = figures[budget.row].get("beside_release")
    if fill > 1 and budget.is_goal and beside_release is not None and float(beside_release) <= SLACK:
        return Verdict(budget, value, scaled, was, is_missed=True)
    own = float(figures[budget.row][budget.figure] or math.inf)
    is_worse = was is not None and fill * (1 - budget.step / own) > budget.fill(was) * SLACK
    return Verdict(budget, value, scaled, was, "OVER" if fill > 1 else "WORSE" if is_worse else "")
