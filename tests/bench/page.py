"""Writes the table and the pictures of docs/performance.md from accepted.json."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from budgets import Verdict, judge, load

HERE = Path(__file__).parent
ACCEPTED = HERE / "accepted.json"
PAGE = HERE.parents[1] / "docs/performance.md"
BEGIN, END = "<!-- made by page.py -->\n", "<!-- end -->\n"
UNITS = {"ms": "ms", "mib": "MiB", "mb": "MB", "percent": "%", "s": "a second", "ticks": "clock ticks"}
INK, PALE, OURS, OVER = "#333333", "#dddddd", "#1f5fa8", "#c9772b"


def accepted() -> dict[str, Any]:
    """Return the accepted results: machine, figures by row, growth."""
    return json.loads(ACCEPTED.read_text()) if ACCEPTED.exists() else {"figures": {}}


def accept(result: dict[str, Any]) -> None:
    """Store a result as accepted and regenerate the page."""
    ACCEPTED.write_text(json.dumps(result, indent=2) + "\n")
    verdicts = [judge(budget, result["figures"], {}) for budget in load()]
    lines = ["| What | Measured | Budget | |", "|---|---|---|---|"]
    for verdict in verdicts:
        unit = "times" if verdict.budget.is_ratio else UNITS.get(verdict.budget.figure.split("_")[-1], "")
        value = "-" if verdict.value is None else f"{verdict.value:.2f} {unit}"
        lines.append(f"| {verdict.budget.name} | {value} | {verdict.budget.bound} | {verdict.word} |")
    head, _, rest = PAGE.read_text().partition(BEGIN)
    made = f"{BEGIN}Machine: {result.get('machine', 'unknown')}\n\n" + "\n".join(lines) + "\n"
    PAGE.write_text(head + made + END + rest.partition(END)[2])
    draw_budgets([verdict for verdict in verdicts if verdict.value])
    if "growth" in result:
        draw_growth(result["growth"])


def draw_budgets(verdicts: list[Verdict]) -> None:
    """Draw one bar per budget: its used share."""
    plt = _pyplot()
    figure, axes = plt.subplots(figsize=(9, 0.32 * len(verdicts) + 0.9), layout="constrained")
    fills = [verdict.budget.fill(verdict.value or 0) for verdict in verdicts]
    names = [verdict.budget.name for verdict in verdicts]
    axes.barh(names, fills, color=[OURS if fill <= 1 else OVER for fill in fills], height=0.6)
    axes.axvline(1, color=INK, lw=1)
    axes.invert_yaxis()
    axes.set(xlim=(0, 2), xticks=[0, 0.5, 1, 1.5, 2], xticklabels=["0", "50 %", "100 %", "150 %", "200 %"])
    axes.set_title("Used of each budget", loc="left")
    _dress(axes, "x")
    figure.savefig(PAGE.with_name("budgets.png"), dpi=100)


def draw_growth(growth: Mapping[str, Mapping[str, Any]]) -> None:
    """Draw one panel per kind of load, both axes logarithmic, with a line for linear growth."""
    plt = _pyplot()
    figure, panels = plt.subplots(1, len(growth), figsize=(12, 3.2), layout="constrained")
    for axes, (name, line) in zip(panels, growth.items(), strict=True):
        counts, costs = line["counts"], line["costs"]
        linear = [costs[0] * count / counts[0] for count in counts]
        axes.loglog(counts, linear, color=PALE, lw=2.2, label="linear")
        axes.loglog(counts, costs, color=OURS, lw=2.2, marker="o", ms=4, label="measured")
        axes.set_title(f"{name}: {line['unit']}", loc="left")
        axes.set_xticks(counts, [f"{count:,}" for count in counts])
        axes.yaxis.set_major_formatter("{x:g}")
        axes.minorticks_off()
        _dress(axes, "y")
    panels[0].legend(frameon=False, loc="upper left")
    figure.savefig(PAGE.with_name("growth.png"), dpi=100)


def _pyplot() -> Any:  # matplotlib's module, whose import takes a second
    import matplotlib as mpl

    mpl.use("Agg")
    mpl.rcParams.update({"font.size": 9, "axes.titlesize": 10, "text.color": INK, "axes.labelcolor": INK})
    from matplotlib import pyplot as plt

    return plt


def _dress(axes: Any, grid: str) -> None:
    axes.grid(axis=grid, color=PALE, lw=0.8)
    axes.set_axisbelow(True)
    axes.spines[["top", "right", "left"]].set_visible(False)
    axes.tick_params(length=0, colors=INK)
