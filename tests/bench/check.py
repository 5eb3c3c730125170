"""`make bench-check`: measure, then compare each figure with its budget in budgets.toml. Linux.

Fails when a budget is broken, a ratio is a quarter worse than the accepted one, a missed goal is a quarter
worse than in the last release, a figure was not measured, or a program to compare with is missing. All
figures are written to a file as they come.
"""

from __future__ import annotations

import argparse
import json
import sys
import time
import traceback
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import builds
import compare
import page
from budgets import Verdict, judge, load
from parts import PARTS, measure, missing
from rows import stolen_s

RESULTS = compare.ROOT / ".cache" / "bench"


def main() -> int:
    """Return 1 when the gate fails."""
    parser = argparse.ArgumentParser(description=__doc__)
    add = parser.add_argument
    add("--only", nargs="+", choices=PARTS, default=list(PARTS))
    add("--quick", action="store_true", help="few repetitions: does the bench itself work?")
    add(
        "--binary", type=Path, default=compare.BINARY, help="the frozen program; make names the shipped build"
    )
    add("--out", type=Path, metavar="FILE", help="where the figures go; default: .cache/bench/")
    add("--from", nargs="+", type=Path, dest="kept", metavar="FILE", help="judge kept figures; the last wins")
    add(
        "--accept", action="store_true", help="make the figures the baseline, and rewrite docs/performance.md"
    )
    arguments = parser.parse_args()
    if arguments.kept:
        result = merged([json.loads(file.read_text()) for file in arguments.kept])
    elif lacking := list(missing(arguments.only, arguments.binary)):
        print(*(f"FAILED, missing {what}" for what in lacking), sep="\n")
        return 1
    else:
        out = arguments.out or RESULTS / time.strftime("%Y%m%d-%H%M%S.json")
        result = run(arguments.only, arguments.binary.resolve(), arguments.quick, out)

    accepted = page.accepted()
    # Even ratios differ between processors.
    baseline = accepted["figures"] if processor(accepted) == processor(result) else {}
    verdicts = [judge(one, result["figures"], baseline) for one in load() if one.part in arguments.only]
    broken = [part for part in arguments.only if result["parts"].get(part) != "done"]
    print("", *map(line, verdicts), *(f"FAILED, part {part} did not finish" for part in broken), sep="\n")
    failures = sum(bool(verdict.failure) for verdict in verdicts)
    missed = sum(verdict.is_missed for verdict in verdicts)
    print(f"{len(verdicts) - failures - missed} of {len(verdicts)} kept, {missed} missed, {failures} failed")
    if arguments.accept:
        is_whole = len(verdicts) == len(load()) and all(one.value is not None for one in verdicts)
        if broken or not is_whole or result["is_quick"]:
            sys.exit("not accepted: that needs every figure of every part, measured without --quick")
        page.accept(result)
    return int(bool(failures or broken))


def run(parts: Sequence[str], binary: Path, is_quick: bool, out: Path) -> dict[str, Any]:
    """Measure the parts; one that breaks does not cost the figures of the others."""
    result: dict[str, Any] = {"machine": compare.machine(), "is_quick": is_quick, "parts": {}, "figures": {}}
    print(result["machine"], builds.described(binary), f"figures go to {out}", sep="\n", flush=True)
    out.parent.mkdir(parents=True, exist_ok=True)
    for part in parts:
        began, stolen = time.monotonic(), stolen_s()
        result["parts"][part] = "unfinished"
        try:
            for row in measure(part, binary, is_quick):
                print(row.name, row.value, sep="  ", flush=True)
                result["figures"][row.name] = row.figures
                out.write_text(json.dumps(result, indent=2) + "\n")
            result["parts"][part] = "done"
        except Exception:
            traceback.print_exc()
        out.write_text(json.dumps(result, indent=2) + "\n")
        took = f"{time.monotonic() - began:.0f} s, {stolen_s() - stolen:.1f} s stolen by other machines"
        print(f"-- {part}: {result['parts'][part]} after {took}", flush=True)
    return result


def merged(results: Sequence[dict[str, Any]]) -> dict[str, Any]:
    """Join runs of one machine, so that a single part can be repeated."""
    if len(set(map(processor, results))) > 1:
        sys.exit("these figures are from different machines")
    return {
        "machine": results[0]["machine"],
        "is_quick": any(result.get("is_quick") for result in results),
        "parts": {part: state for result in results for part, state in result.get("parts", {}).items()},
        "figures": {row: figures for result in results for row, figures in result["figures"].items()},
    }


def processor(result: dict[str, Any]) -> str:
    return str(result["machine"]).partition(", Linux")[0]


def line(verdict: Verdict) -> str:
    budget = verdict.budget
    value = "" if verdict.value is None else f"{verdict.value:.2f} {budget.unit}"
    note = "" if verdict.scaled is None else f"scaled {verdict.scaled:.2f}"
    if budget.is_ratio:
        note = "no baseline here" if verdict.accepted is None else f"accepted {verdict.accepted:.2f}"
    mark = verdict.failure or ("missed" if verdict.is_missed else "ok")
    return f"{budget.label:48} {value:20} {note:17} {budget.bound:13} {mark}"


if __name__ == "__main__":
    sys.exit(main())
