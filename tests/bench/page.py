"""Keeps the accepted run, and writes the tables and the picture of docs/performance.md."""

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
SIGNED, RUST = "signed, 1,000/s x 256 B: ", "rust, 1,000/s x 256 B: "
HEADLINES = {  # label in the page's first table: row, figure, unit
    "Size on disk": ("size of kukuri-sidecar/", "mb", "MB"),
    "Start, until `initialize` is answered": ("start -> initialize answered, warm", "p50_ms", "ms"),
    "Memory after the start": ("memory after initialize", "rss_mib", "MiB"),
    "1,000 signed messages a second: delivered": (SIGNED + "delivery", "heard_percent", "%"),
    "Half of them arrive within": (SIGNED + "p50, ms", "p50_ms", "ms"),
    "99 % of them arrive within": (SIGNED + "p99, ms", "p99_ms", "ms"),
    "CPU time for each of them": (SIGNED + "CPU us/message", "cpu_us", "µs"),
    "Peak memory meanwhile": (SIGNED + "peak RSS, MB", "rss_mb", "MB"),
}


def accepted() -> dict[str, Any]:
    """Return the accepted run: its machine, and its figures by row."""
    return json.loads(ACCEPTED.read_text())


def accept(result: dict[str, Any]) -> None:
    """Store a whole run as accepted and put it on the page."""
    made = table(result)
    ACCEPTED.write_text(json.dumps(result, indent=2) + "\n")
    head, _, rest = PAGE.read_text("utf-8").partition(BEGIN)
    head = with_headlines(head, result["figures"])
    PAGE.write_text(head + BEGIN + made + END + rest.partition(END)[2], "utf-8")


def with_headlines(text: str, figures: Mapping[str, Mapping[str, float]]) -> str:
    """Rewrite this run's rows of the first table. Its other rows come from other commands."""
    for label, (row, figure, unit) in HEADLINES.items():
        ours, rust = (
            _amount(figures.get(one, {}).get(figure), unit) or "not measured"
            for one in (row, row.replace(SIGNED, RUST))
        )
        beside = f"iroh-gossip in Rust: {rust}" if row.startswith(SIGNED) and unit != "MB" else ""
        (line,) = (one for one in text.splitlines() if one.startswith(f"| {label} |"))
        text = text.replace(line, f"| {label} | {ours} | {beside} | `make bench-check` |")
    return text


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
        measured = _amount(verdict.value, budget.unit) or "not measured"
        if verdict.failure or verdict.is_missed:
            measured = f"**{measured}**"
        bound = f"{budget.bound.removeprefix('at most ')} {budget.unit}"
        lines.append(f"| {budget.label} | {measured} | {_amount(verdict.scaled, budget.unit)} | {bound} |")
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
