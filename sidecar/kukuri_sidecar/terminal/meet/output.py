"""Shows the rows: while they come in, as a table, as JSON and as a report."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict
from typing import TYPE_CHECKING

from kukuri_sidecar import __version__
from kukuri_sidecar.terminal.host import Json
from kukuri_sidecar.terminal.meet.rows import (
    CONNECT_GOAL_MS,
    FIND_GOAL_MS,
    TITLES,
    TRIALS,
    Row,
    duration,
    goal_ms,
)
from kukuri_sidecar.terminal.screen import console, grid, mark, plain, warn

if TYPE_CHECKING:
    from rich.console import Group, RenderableType
    from rich.table import Table

BEGINNING = "Two temporary nodes try each way to meet ..."
CHECKING = "Checking the network ..."
GOALS = f"Goals: {duration(FIND_GOAL_MS)} to find, {duration(CONNECT_GOAL_MS)} to connect."
NOTE = (
    "One machine cannot prove that hole punching works, or that the network carries multicast to others. "
    "For that, run `chat` on two machines."
)
GAPS = {  # Key: (a row's id, its status). Value: what the verdict adds.
    ("udp.egress", "warn"): "UDP to the outside could not be tested",
    ("bootstrap.each", "warn"): "not every bootstrap peer was reached",
    ("sources", "warn"): "no way of finding was tried",
    ("sources", "fail"): "no way of finding was tried",
}


def has_passed(rows: Sequence[Row]) -> bool:
    """Return whether something was tried, and all of that has worked."""
    return _has_tried(rows) and all(row.status != "fail" for row in rows)


def _has_tried(rows: Sequence[Row]) -> bool:
    return any(row.id in TRIALS and row.status != "skipped" for row in rows)


@contextmanager
def progress(*, is_live: bool) -> Iterator[Callable[[Row], None]]:
    """Yield a function that shows a finished row: in a live table, or else as a line on stderr."""
    rows: dict[str, Row] = {}

    def heading() -> str:
        return CHECKING if len(rows) >= len(TRIALS) else BEGINNING

    def note(row: Row) -> None:
        rows[row.id] = row
        if not is_live and row.status != "skipped":
            warn(f"{TITLES[row.id]}: {row.status}")
            if len(rows) == len(TRIALS):
                warn(CHECKING)

    if not is_live:
        warn(BEGINNING)
        yield note
        return
    from rich.console import Group
    from rich.live import Live
    from rich.spinner import Spinner
    from rich.text import Text

    turning = Spinner("dots", style="cyan")

    def draw() -> Group:
        return Group(Text(heading(), "bold"), _table(rows.copy(), turning), Text(GOALS, "dim"))

    with Live(get_renderable=draw, console=console(), transient=True):
        yield note


def print_rows(rows: Sequence[Row]) -> None:
    """Print the verdict, the table, and each advice once."""
    from rich.padding import Padding
    from rich.text import Text

    screen = console()
    screen.print(Text(_verdict(rows), "bold green" if has_passed(rows) and not _gaps(rows) else "bold"))
    screen.print(_table({row.id: row for row in rows}, ""))
    for advice in dict.fromkeys(row.advice for row in rows if row.advice):
        meant = [row for row in rows if row.advice == advice]
        screen.print()
        screen.print(mark(meant[0].status, "; ".join(TITLES[row.id] for row in meant)))
        screen.print(Padding(Text(advice), (0, 0, 0, 3), expand=False))
    screen.print()
    screen.print(Text(GOALS))
    screen.print(Text(NOTE))


def as_json(rows: Sequence[Row], configured: Sequence[str]) -> Json:
    """Return all that the command has found out."""
    results = [{**asdict(row), "goal_ms": goal_ms(row.id) if row.id in TRIALS else None} for row in rows]
    return {"ok": has_passed(rows), "results": results, "note": NOTE, "report": as_report(rows, configured)}


def as_report(rows: Sequence[Row], configured: Sequence[str]) -> str:
    """Return a text for a bug report. It names the fields that are configured, but not their values."""
    lines = [f"kukuri-sidecar {__version__} on {sys.platform}", _verdict(rows), ""]
    for row in rows:
        time = "" if row.time_ms is None else f"{duration(row.time_ms)}, "
        cause = f" [{row.advice_id}]" if row.advice_id else ""
        lines.append(f"{row.status:8}{row.id}: {time}{plain(row.evidence)}{cause}")
    lines += ["", f"configured: {', '.join(configured) or 'nothing'}", GOALS, NOTE]
    return "\n".join(lines) + "\n"


def _verdict(rows: Sequence[Row]) -> str:
    if not _has_tried(rows):
        return "The configuration allows no trial."
    tried, gaps = [row.status for row in rows if row.status != "skipped"], _gaps(rows)
    if "fail" in tried:
        return "; ".join([f"Failed: {tried.count('fail')} of {len(tried)}", *gaps]) + "."
    if any(row.id in TRIALS and row.status == "warn" for row in rows):
        gaps.insert(0, "not all of it in time")
    return "All that was tried works" + (f", but {', and '.join(gaps)}." if gaps else ".")


def _gaps(rows: Sequence[Row]) -> list[str]:
    return [GAPS[row.id, row.status] for row in rows if (row.id, row.status) in GAPS]


def _table(rows: Mapping[str, Row], waiting: RenderableType) -> Table:
    from rich.text import Text

    table = grid("", "", "", "")
    table.columns[1].no_wrap = table.columns[2].no_wrap = True
    table.columns[2].justify = "right"
    for id_, title in TITLES.items():
        if row := rows.get(id_):
            time = "" if row.time_ms is None else duration(row.time_ms)
            why = "skipped: " if row.status == "skipped" else ""
            table.add_row(mark(row.status), title, time, Text(why + plain(row.evidence), "dim"))
        else:
            table.add_row(waiting, Text(title, "dim"), "", "")
    return table
