"""`make bench-check`: measure, then compare each figure with its budget and the accepted figure. Linux.

    python tests/bench/check.py [--only PART ...] [--quick] [--accept] [--from FILE]

Results are stored in .cache/bench/. `--accept` makes them the accepted ones and regenerates the bench's page;
figures that were not measured this time stay unchanged.
"""

from __future__ import annotations

import argparse
import json
import os
import sys
import tempfile
import time
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path
from typing import Any

import anyio
import beside_release
import compare
import page
import signed
from budgets import judge, load
from lookups import look_ups
from rows import Row

import rpc

RESULTS = compare.ROOT / ".cache" / "bench"


def program(is_quick: bool) -> Iterator[Row]:
    """Measure start, memory, size and pipe throughput of the frozen program, beside deltachat-rpc-server."""
    with tempfile.TemporaryDirectory() as scratch:
        yield from rpc.measure(compare.BINARY, Path(scratch), with_anchor=True, quick=is_quick)


PARTS: dict[str, Callable[[bool], Iterable[Row]]] = {
    "transport": lambda is_quick: compare.measure(is_quick, compare.BINARY),
    "signed": lambda is_quick: signed.measure(
        [str(compare.BINARY)], seconds=2.0 if is_quick else signed.SECONDS
    ),
    "program": program,
    "lookups": lambda is_quick: anyio.run(look_ups, 2 if is_quick else 5),
    "release": lambda is_quick: beside_release.measure(turns=1 if is_quick else None),
}


def main() -> int:
    """Return 1 when a budget is exceeded."""
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS), metavar="PART")
    parser.add_argument("--quick", action="store_true", help="few repetitions: does the bench itself work?")
    parser.add_argument("--accept", action="store_true", help="let later runs be compared with this one")
    parser.add_argument("--from", type=Path, dest="kept", metavar="FILE", help="judge a kept result")
    arguments = parser.parse_args()
    result = (
        json.loads(arguments.kept.read_text()) if arguments.kept else run(arguments.only, arguments.quick)
    )
    accepted = page.accepted()
    budgets = load()
    measured = [budget for budget in budgets if budget.row in result["figures"]]
    is_whole = len(arguments.only) == len(PARTS)
    verdicts = [judge(b, result["figures"], accepted["figures"]) for b in (budgets if is_whole else measured)]
    print()
    for verdict in verdicts:
        value = "" if verdict.value is None else f"{verdict.value:.2f}"
        was = "" if verdict.accepted is None else f"(accepted {verdict.accepted:.2f})"
        print(
            f"{verdict.budget.name:58} {value:>8}  {verdict.budget.bound:8} {was:20} {verdict.word}".rstrip()
        )
    if (load_now := os.getloadavg()[1]) > (os.cpu_count() or 1):
        print(f"\nThe machine was busy (load {load_now:.1f}): ratios are worse than on a calm one.")
    if arguments.accept:
        figures = {**accepted["figures"], **result["figures"]}
        page.accept({**accepted, "machine": result["machine"], "figures": figures})
    return int(any(verdict.is_failure for verdict in verdicts))


def run(parts: Iterable[str], is_quick: bool) -> dict[str, Any]:
    """Run the selected measurements and store the result."""
    machine, figures = compare.machine(), {}
    print(machine, flush=True)
    for part in parts:
        for row in PARTS[part](is_quick):
            print(row.name, row.value, sep="  ", flush=True)
            figures[row.name] = row.figures
    result = {"machine": machine, "figures": figures}
    RESULTS.mkdir(parents=True, exist_ok=True)
    RESULTS.joinpath(time.strftime("%Y%m%d-%H%M%S.json")).write_text(json.dumps(result, indent=2) + "\n")
    return result


if __name__ == "__main__":
    sys.exit(main())
