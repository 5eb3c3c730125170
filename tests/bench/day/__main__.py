"""A laptop's ordinary day behind a router, beside the last release. Linux, root.

    make day ARGS="--only meeting --match 'waking, no relay' --wakings 3 --source --no-released"

Exits with 1 if one of our figures misses its budget or was not measured. docs/performance.md has the method.
"""

import argparse
import os
import re
import sys
import traceback
from collections.abc import Mapping, Sequence
from pathlib import Path

import anyio

from bench.day import lines, meeting, start, traffic, transfers
from bench.day.cases import Case, shown
from bench.day.town import OURS, RELEASED, open_town
from bench.rows import table
from peers import released
from peers.sidecar import command

PARTS = ("traffic", "meeting", "start", "lines")
START_S = 150.0


def innermost(error: Exception) -> Exception:
    """Every running sidecar wraps an error in a group, and Python prints only ten levels."""
    return innermost(error.exceptions[0]) if isinstance(error, ExceptionGroup) else error


async def run(
    parts: Mapping[str, Sequence[Case]], programs: Mapping[str, Sequence[str]], logs: Path | None
) -> None:
    """Run a part's cases at once, because they mostly wait. Parts that disturb each other take turns."""
    began = anyio.current_time()

    async def attempt(case: Case) -> None:
        try:
            trial = await case.measure(town, case)
        except Exception as error:  # the others go on, and this one counts as not measured
            text = "".join(traceback.format_exception(innermost(error), chain=False))
        else:
            case.trials.append(trial)
            text = ", ".join(shown(value, unit) for unit, value in trial.figures.items()) + f"  {trial.note}"
        print(
            f"[{anyio.current_time() - began:3.0f} s, load {os.getloadavg()[0]:.1f}] {case}: {text}",
            file=sys.stderr,
        )

    async def in_order(*names: str) -> None:
        for name in names:
            async with anyio.create_task_group() as attempts:
                for case in parts.get(name, ()):
                    for _ in range(case.repeats):
                        attempts.start_soon(attempt, case)

    async with open_town(programs, logs) as town, anyio.create_task_group() as tasks:
        tasks.start_soon(in_order, "traffic")
        tasks.start_soon(in_order, "meeting", "start", "lines")


def main() -> int:
    parser = argparse.ArgumentParser(
        "day", description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    add = parser.add_argument
    add("--only", nargs="+", choices=PARTS, default=PARTS, help="these parts")
    add("--match", default="", metavar="REGEX", help="only the rows whose name matches")
    add("--source", action="store_true", help="run ours from source instead of the frozen program")
    add(
        "--no-released",
        action="store_true",
        help="leave out the comparison; friends who run the release stay",
    )
    add("--settle", type=float, default=300, metavar="S", help="wait before traffic is counted; default 300")
    add("--window", type=float, default=3600, metavar="S", help="count bytes so long; default 3600")
    add("--away", type=float, default=150, metavar="S", help="the shortest absence; default 150")
    add("--wakings", type=int, default=20, metavar="N", help="trials of waking without a relay; default 20")
    add("--logs", type=Path, metavar="DIR", help="keep each sidecar's debug log and events there")
    options = parser.parse_args()
    versions = (OURS,) if options.no_released else (OURS, RELEASED)
    parts = {
        "traffic": traffic.cases(options.settle, options.window),
        "start": start.cases(versions, START_S),
        "meeting": meeting.cases(versions, options.away, options.wakings),
        "lines": [*transfers.cases(versions), *lines.cases(versions)],
    }
    chosen = {
        name: [case for case in parts[name] if re.search(options.match, str(case))] for name in options.only
    }
    cases = [case for part in chosen.values() for case in part]
    if not cases:
        parser.error("no row matches")
    programs: dict[str, Sequence[str]] = {OURS: command(frozen=not options.source)}
    if any(RELEASED in case.version for case in cases):
        programs[RELEASED] = released.command(frozen=True)
    if options.logs:
        options.logs.mkdir(parents=True, exist_ok=True)
    print(f"{len(cases)} cases; meetings and lines take some minutes, and traffic an hour", file=sys.stderr)
    anyio.run(run, chosen, programs, options.logs)
    rows = [row for case in cases for row in case.rows()]
    print(f"\n{table(rows)}\n\nload {os.getloadavg()[1]:.1f} on {os.cpu_count()} cores")
    return int(any(row.reached is False for row in rows))


if __name__ == "__main__":
    sys.exit(main())
