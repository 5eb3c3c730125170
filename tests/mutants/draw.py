"""`make mutants DRAW=50`: puts random faults into a copy of the program. Do the two tiers notice them?

Each fault first meets the nearest tests that reach its line. The survivors then meet all such tests
together, and bisection finds those that have failed one. A survivor may be harmless: judge each yourself.
"""

import argparse
import random
import tempfile
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from queue import SimpleQueue

from mutants.operators import Fault, faults_of, with_faults
from mutants.reach import PACKAGE, Reach, measured, run_tests, source_files
from mutants.report import Copy, rewrite
from peers.launcher import ROOT

LIMIT_S = 60
NEAREST_S, COLLECTING_S = 20.0, 0.3  # The nearest tests may take this long, and each further file adds that.
HANGS = ["--timeout=30", "--timeout-method=signal"]
BISECTING_S = 300


def draw(files: Sequence[str], count: int, seed: int) -> list[Fault]:
    """Return faults that can all be in the program at once."""
    faults = [one for file in files for one in faults_of(file, (ROOT / PACKAGE / file).read_text("utf-8"))]
    random.Random(seed).shuffle(faults)
    drawn: list[Fault] = []
    for fault in faults:
        if len(drawn) < count and not any(map(fault.overlaps, drawn)):
            drawn.append(fault)
    return drawn


@contextmanager
def planted(root: Path, faults: Sequence[Fault]) -> Iterator[None]:
    sound = {one.file: (root / PACKAGE / one.file).read_text("utf-8") for one in faults}
    for file, source in sound.items():
        rewrite(root / PACKAGE / file, with_faults(source, (one for one in faults if one.file == file)))
    try:
        yield
    finally:
        for file, source in sound.items():
            rewrite(root / PACKAGE / file, source)


def nearest(reach: Reach, fault: Fault) -> tuple[list[str], int]:
    """Return the tests that fit into the time, and how many reach the fault."""
    tests = {name: one for name, one in reach.tests_of(fault.file, fault.line).items() if not one.has_failed}
    chosen, files, left_s = [], set(), NEAREST_S
    # The tests that have changed last go first, as they may have been written for this fault.
    for name, test in sorted(tests.items(), key=lambda one: one[0] not in reach.runs[-1].tests):
        file = name.partition("::")[0]
        if (cost_s := test.seconds + COLLECTING_S * (file not in files)) <= left_s:
            chosen.append(name)
            files.add(file)
            left_s -= cost_s
    return chosen, len(tests)


def noticed_by(copy: Copy, root: Path, faults: Sequence[Fault], tests: Sequence[str]) -> str | None:
    """Return a test that fails with these faults, and passes without them."""
    arguments = [f"../{one}" for one in tests]
    while arguments:
        with planted(root, faults):
            failed = copy.first_failure([*HANGS, *arguments])
        if not failed:
            break
        named = [one for one in arguments if one.endswith(failed.removeprefix("../"))]
        if not copy.first_failure([*HANGS, *(named or arguments)]):
            return failed
        arguments = [one for one in arguments if named and one not in named]
    return None


def bisect(faults: Sequence[Fault], noticed: Callable[[Sequence[Fault]], str | None]) -> dict[Fault, str]:
    """Return the faults that are noticed alone, each with its test."""
    if not faults or not (test := noticed(faults)):
        return {}
    if len(faults) == 1:
        return {faults[0]: test}
    return bisect(faults[: len(faults) // 2], noticed) | bisect(faults[len(faults) // 2 :], noticed)


def try_each(scratch: Path, reach: Reach, faults: Sequence[Fault], workers: int) -> list[Fault]:
    """Return those that survive their nearest tests."""
    idle: SimpleQueue[tuple[Copy, Path]] = SimpleQueue()
    for root in (scratch / str(number) for number in range(workers)):
        idle.put((Copy(root, LIMIT_S), root))

    def survives(fault: Fault) -> bool:
        (tests, reached), place = nearest(reach, fault), idle.get()
        try:
            test = noticed_by(*place, [fault], tests)
        finally:
            idle.put(place)
        print(f"{fault}\n    {test or f'survives {len(tests)} of {reached} tests'}", flush=True)
        return not test

    with ThreadPoolExecutor(workers) as pool:
        return [one for one, lives in zip(faults, pool.map(survives, faults), strict=True) if lives]


def try_together(scratch: Path, reach: Reach, faults: Sequence[Fault]) -> list[Fault]:
    """Return those that survive every test that reaches them."""

    def reaching(some: Sequence[Fault]) -> set[str]:
        return {name for one in some for name in reach.tests_of(one.file, one.line)}

    if not (tests := sorted(reaching(faults) - reach.failing)):
        return list(faults)
    copy = Copy(root := scratch / "all", BISECTING_S)
    with planted(root, faults):
        outcomes = run_tests(root, tests, scratch / "records")
    failed = [name for name, one in outcomes.items() if one.has_failed]
    failed.sort(key=lambda name: outcomes[name].seconds)

    def noticed(some: Sequence[Fault]) -> str | None:
        near = reaching(some)
        return noticed_by(copy, root, some, [name for name in failed if name in near])

    found = bisect(faults, noticed)
    for fault, test in found.items():
        print(f"{fault}\n    {test}, among all its tests", flush=True)
    return [one for one in faults if one not in found]


def main() -> None:
    parser = argparse.ArgumentParser("mutants", description=__doc__)
    parser.add_argument("paths", nargs="+", help="folders or files, such as rooms/groups")
    parser.add_argument("--count", type=int, default=50)
    parser.add_argument("--seed", type=int, default=random.randrange(2**32))
    parser.add_argument("--workers", type=int, default=3, help="copies that run at once")
    parser.add_argument("--only", nargs="+", metavar="FILE:LINE", help="try only these of the drawn faults")
    parser.add_argument("--nearest", action="store_true", help="leave out the other tests")
    options = parser.parse_args()
    faults = draw(source_files(options.paths), options.count, options.seed)
    faults = [one for one in faults if not options.only or f"{one.file}:{one.line}" in options.only]
    if not faults:
        parser.error("that gives no fault")
    print(f"{len(faults)} faults of seed {options.seed}", flush=True)
    reach = measured()
    with tempfile.TemporaryDirectory() as scratch:
        survivors = try_each(Path(scratch), reach, faults, options.workers)
        if survivors and not options.nearest:
            survivors = try_together(Path(scratch), reach, survivors)
    print("", *(f"NOT NOTICED {one}" for one in sorted(survivors)), sep="\n")
    print(f"{len(faults) - len(survivors)} of {len(faults)} faults of seed {options.seed} are noticed")


if __name__ == "__main__":
    main()
