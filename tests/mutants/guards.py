"""`make guards`: lists the early exits that never fire, and the clauses that never decide, in both tiers."""

import argparse
import json
import os
import random
import re
import shlex
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path

from mutants.probes import CLAUSE, EXIT, Guard, instrument, without
from mutants.report import BOTH_TIERS, HANG, Copy
from peers.launcher import ROOT

PACKAGE = Path("sidecar/kukuri_sidecar")
KEPT = ROOT / ".cache" / "guards.json"
ALL_TESTS = "-n 6 --dist loadfile"
MOST_TESTS = 20  # for one dropped guard, as some fire in thousands

Found = list[tuple[Guard, list[str]]]  # with the tests in which each has decided


def changed_lines(diff: str) -> dict[str, set[int]]:
    changed: dict[str, set[int]] = {}
    for file, first, count in re.findall(r"^\+\+\+ (\S+)|^@@ \S+ \+(\d+),?(\d*)", diff, re.MULTILINE):
        if file:
            lines = changed[file] = set()
        else:
            lines.update(range(int(first), int(first) + int(count or 1)))
    return changed


def read_log(log: Path, guards: list[Guard]) -> Found:
    tests: list[set[str]] = [set() for _ in guards]
    for line in log.read_text("utf-8").splitlines():
        number, _, test = line.partition(" ")
        tests[int(number)].add(test.rpartition(" (")[0])
    return list(zip(guards, map(sorted, tests), strict=True))


def measure(root: Path, files: list[str], tests: str) -> Found:
    """Failures are only shown, as the tests of the frozen program cannot pass in a copy."""
    Copy(root, 0)
    (log := root / "probes.log").touch()
    guards = instrument(root / PACKAGE, files, log)
    line = [sys.executable, "-m", "pytest", "-q", "--tb=no", "-rfE", "-m", BOTH_TIERS, *shlex.split(tests)]
    env = os.environ | {"PYTHONPATH": str(root / "sidecar"), "KUKURI_TEST_GUARD": "1"}
    if subprocess.run(line, cwd=root, env=env, stdout=sys.stderr).returncode > 1:
        sys.exit("the tests did not run to their end")
    return read_log(log, guards)


def report(found: Found) -> None:
    idle = [guard for guard, tests in found if not tests]
    print(*idle, "\n| Folder | Exits that never fire | Clauses that never decide |\n|---|---|---|", sep="\n")
    some, every = (
        Counter(("/".join(one.file.split("/")[:-1][:2]), one.kind) for one in guards)
        for guards in (idle, [guard for guard, _ in found])
    )
    for folder in sorted({folder for folder, _ in every}):
        cells = (f"{some[folder, kind]} of {every[folder, kind]}" for kind in (EXIT, CLAUSE))
        print(f"| {folder} | {' | '.join(cells)} |")


def drop(copy: Copy, found: Found, count: int, rng: random.Random) -> None:
    """Drop random exits that fire, one at a time. Tests in which few guards decide run first."""
    breadth = Counter(test for _, tests in found for test in tests)
    fired = [(guard, tests) for guard, tests in found if guard.kind == EXIT and any(tests)]
    drawn, noticed = rng.sample(fired, min(count, len(fired))), 0
    for guard, tests in drawn:
        chosen = [f"../{one}" for one in sorted(filter(None, tests), key=breadth.get)[:MOST_TESTS]]
        source = (ROOT / PACKAGE / guard.file).read_text("utf-8")
        test = copy.noticed_by({"file": guard.file, "old": source, "new": without(guard, source)}, chosen)
        if test and copy.first_failure(
            chosen if test == HANG else [one for one in chosen if test in one] or chosen
        ):
            print(f"{guard}: NOT TRIED, as {test} fails with the guard too", flush=True)
        else:
            print(f"{guard}: {test or 'NOT NOTICED'} (fires in {len(tests)})", flush=True)
            noticed += bool(test)
    print(f"{noticed} of {len(drawn)} dropped guards are noticed")


def main() -> None:
    parser = argparse.ArgumentParser("guards", description=__doc__)
    add = parser.add_argument
    add(
        "paths",
        nargs="*",
        default=["assembly", "rooms", "node", "proto"],
        help="folders or files, such as rooms/groups",
    )
    add(
        "--diff",
        metavar="COMMIT",
        help="only the lines that differ from this commit; git must know new files",
    )
    add("--tests", default=ALL_TESTS, help="arguments for pytest, to run only some tests")
    add("--kept", action="store_true", help="use the last measurement, if the source has not changed since")
    add("--drop", type=int, metavar="N", help="drop so many random exits: do the tests notice?")
    add("--seed", type=int, default=0)
    options = parser.parse_args()
    sources = (one.relative_to(ROOT / PACKAGE) for one in sorted((ROOT / PACKAGE).rglob("*.py")))
    files = [one.as_posix() for one in sources if any(map(one.is_relative_to, options.paths))]
    if not files:
        parser.error(f"{PACKAGE} has no such path")
    with tempfile.TemporaryDirectory() as scratch:
        if not options.kept:
            KEPT.parent.mkdir(exist_ok=True)
            KEPT.write_text(json.dumps(measure(Path(scratch, "probed"), files, options.tests)))
        found = [(Guard(*guard), tests) for guard, tests in json.loads(KEPT.read_text())]
        found = [(guard, tests) for guard, tests in found if guard.file in files]
        if options.diff:
            git = ["git", "diff", "-U0", "--relative", "--no-prefix", "--no-color", options.diff]
            changed = changed_lines(subprocess.check_output(git, cwd=ROOT / PACKAGE, text=True))
            found = [
                (guard, tests)
                for guard, tests in found
                if changed.get(guard.file, set()) & set(range(guard.line, guard.last_line + 1))
            ]
        if options.drop:
            drop(Copy(Path(scratch, "dropped"), 120), found, options.drop, random.Random(options.seed))
        else:
            report(found)


if __name__ == "__main__":
    main()
