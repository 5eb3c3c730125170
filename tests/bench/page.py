"""Keeps the accepted run, and writes the table and the picture of docs/performance.md."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from budgets import REFERENCE_MS, judge, load, reference_row

HERE = Path(__file__).parent
ACCEPTED = HERE / "accepted.json"
PAGE = HERE.parents[1] / "docs/performance.md"
BEGIN, END = "<!-- made by page.py -->\n", "<!-- end -->\n"
INK, PALE, OURS = "#333333", "#dddddd", "#1f5fa8"
UNBUDGETED = {  # label: row, figure, unit
    "Signed: half arrive within": ("signed, 1,000/s x 256 B: p50, ms", "p50_ms", "ms"),
    "Signed: CPU time per message": ("signed, 1,000/s x 256 B: CPU us/message", "cpu_us", "us"),
    "Signed: CPU time beside native Rust": ("signed, 1,000/s x 256 B: CPU / rust", "ratio", "times"),
    "With history: half arrive within": ("history, 1,000/s x 256 B: p50, ms", "p50_ms", "ms"),
    "With history: CPU time beside native Rust": ("history, 1,000/s x 256 B: CPU / rust", "ratio", "times"),
    "Native Rust, signed: 99 % arrive within": ("rust, 1,000/s x 256 B: p99, ms", "p99_ms", "ms"),
    "Native Rust, signed: peak memory": ("rust, 1,000/s x 256 B: peak RSS, MB", "rss_mb", "MB"),
}


def accepted() -> dict[str, Any]:
    """Return the accepted run: its machine, and its figures by row."""
    return json.loads(ACCEPTED.read_text())


def accept(result: dict[str, Any]) -> None:
    """Store a whole run as accepted and put it on the page."""
    made = table(result)
    ACCEPTED.write_text(json.dumps(result, indent=2) + "\n")
    head, _, rest = PAGE.read_text("utf-8").partition(BEGIN)
    PAGE.write_text(head + BEGIN + made + END + rest.partition(END)[2], "utf-8")


def table(result: dict[str, Any]) -> str:
    figures = result["figures"]
    slowdown = figures[reference_row("start")]["p50_ms"] / REFERENCE_MS
    lines = [
        f"Machine: {result['machine']}.",
        f"The reference takes {slowdown:.1f} times as long there as on the machine of the budgets.",
        "",
        "| What | Measured | Scaled | Budget |",
        "|---|---|---|---|",
    ]
    for budget in load():
        verdict = judge(budget, figures, {})
        amounts = " | ".join(_amount(value, budget.unit) for value in (verdict.value, verdict.scaled))
        lines.append(f"| {budget.label} | {amounts} | {'**broken**' if verdict.failure else 'kept'} |")
    for label, (row, figure, unit) in UNBUDGETED.items():
        amount = _amount(figures.get(row, {}).get(figure), unit) or "not measured"
        lines.append(f"| {label} | {amount} | | none |")
    return "\n".join(lines) + "\n"


def _amount(value: float | None, unit: str) -> str:
    if value is None:
        return ""
    digits = 0 if value >= 100 else 1 if value >= 10 else 2
    return f"{value:,.{digits}f} {unit}"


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
