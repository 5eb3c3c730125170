"""Shows the rows: while they come in, as a table, as JSON and as a report."""

from __future__ import annotations

import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import asdict
from typing import TYPE_CHECKING

from kukuri_sidecar import __version__
from kukuri_sidecar.terminal.host import Json
from kukuri_sidecar.terminal.meet.rows import CONNECT_GOAL_MS, FIND_GOAL_MS, TITLES, Row, duration, goal_ms
from kukuri_sidecar.terminal.screen import console, grid, mark, plain, warn

if TYPE_CHECKING:
    from rich.console import Group, RenderableType
    from rich.table import Table

BEGINNING = "Two temporary nodes try each way to meet ..."
CHECKING = "Looking for the causes ..."
GOALS = f"Goals: {duration(FIND_GOAL_MS)} to find, {duration(CONNECT_GOAL_MS)} to connect."
NOTE = (
    "One machine cannot prove that hole punching works, or that the network carries multicast to others. "
    "For that, run `chat` on two machines."
)


def has_passed(rows: Sequence[Row]) -> bool:
    """Return whether something was tried, and all of that has worked."""
    statuses = {row.status for row in rows} - {"skipped"}
    return bool(statuses) and "fail" not in statuses


@contextmanager
def progress(*, is_live: bool) -> Iterator[Callable[[Row], None]]:
    """Yield a function that shows a finished row: in a live table, or else as a line on stderr."""
    rows: dict[str, Row] = {}

    def heading() -> str:
        has_failed = any(row.status == "fail" for row in rows.values())
        return CHECKING if has_failed and len(rows) == len(TITLES) else BEGINNING

    def note(row: Row) -> None:
        rows[row.id] = row
        if not is_live and row.status != "skipped":
            warn(f"{TITLES[row.id]}: {row.status}")
            if heading() == CHECKING:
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
    screen.print(Text(_verdict(rows), "bold green" if has_passed(rows) else "bold"))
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
    results = [{**asdict(row), "goal_ms": goal_ms(row.id)} for row in rows]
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
    tried = [row.status for row in rows if row.status != "skipped"]
    if not tried:
        return "The configuration allows no trial."
    if "fail" in tried:
        return f"Failed: {tried.count('fail')} of {len(tried)}."
    return "All that was tried works" + (", but not all of it in time." if "warn" in tried else ".")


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
