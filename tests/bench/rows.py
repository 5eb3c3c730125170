"""Output of the bench: one row per figure, beside its target if it has one."""

import os
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from typing import TypeAlias

Figures: TypeAlias = dict[str, float | int | str | None]
MOST_SETBACK = 1.25


@dataclass(frozen=True)
class Row:
    """One row of the table. ``reached`` is None when there is no target.

    A target is a budget, unless the row has ``beside_release``: its cost divided by the last release's.
    """

    name: str
    value: str
    target: str = ""
    reached: bool | None = None
    figures: Figures = field(default_factory=dict)
    beside_release: float | None = None

    @property
    def fails(self) -> bool:
        """Whether a budget is broken, or a missed goal has become much worse."""
        return self.reached is False and (self.beside_release is None or self.beside_release > MOST_SETBACK)

    @property
    def mark(self) -> str:
        return {True: "ok", False: "OVER" if self.fails else "missed", None: ""}[self.reached]

    def __str__(self) -> str:
        return f"{self.name:46}  {self.value:46}  {self.target:20}  {self.mark}".rstrip()


def stolen_s() -> float:
    """Return the seconds since boot that the hypervisor gave this machine's cores to other guests. Linux."""
    with open("/proc/stat") as file:
        return int(file.readline().split()[8]) / os.sysconf("SC_CLK_TCK")


def median(values: Iterable[float]) -> float:
    return quantile(values, 0.5)


def quantile(values: Iterable[float], share: float) -> float:
    ordered = sorted(values)
    return ordered[min(len(ordered) - 1, int(len(ordered) * share))]


def setback(ours: Iterable[float], release: Iterable[float]) -> float:
    """Return the ratio to the release that two thirds of the turns reach, so that noise is no step back."""
    return quantile((own / other for own, other in zip(ours, release, strict=True)), 1 / 3)


def table(rows: Sequence[Row]) -> str:
    cells = [("what", "measured", "target", ""), *((r.name, r.value, r.target, r.mark) for r in rows)]
    widths = [max(len(row[column]) for row in cells) for column in range(4)]
    lines = [
        "| " + " | ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=True)) + " |"
        for row in cells
    ]
    lines.insert(1, "|" + "|".join("-" * (width + 2) for width in widths) + "|")
    return "\n".join(lines)
