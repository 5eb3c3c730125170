"""``make life``: many lives side by side. Prints each failed one with its steps, and the slowest meeting."""

import argparse
import shutil
import sys
import tempfile
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import anyio

from life.files import FileLife
from life.life import Outcome, live
from life.private import PrivateLife
from life.queries import QueryLife
from life.removals import RemovalLife


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=20, help="run the seeds from 0 up to this one")
    parser.add_argument("--seed", type=int, nargs="+", help="run only these")
    parser.add_argument("--at-once", type=int, default=6, help="lives side by side; each mostly waits")
    parser.add_argument("--files", action="store_true", help="only the lives of files")
    parser.add_argument("--private", action="store_true", help="only the lives of private messages")
    parser.add_argument("--queries", action="store_true", help="queries beside a filter over the history")
    parser.add_argument("--removals", action="store_true", help="large groups, in which few are online")
    parser.add_argument(
        "--old", type=float, default=0, help="with --removals: the share of devices with the last release"
    )
    options = parser.parse_args()
    kinds = [one for one in ("removals", "files", "private", "queries") if getattr(options, one)]
    kinds = kinds or ["rooms", "files", "private"]

    def run(seed: int, kind: str) -> Outcome | RemovalLife | FileLife | PrivateLife | QueryLife:
        folder = Path(tempfile.mkdtemp(prefix=f"life-{seed}-"))
        if kind == "files":
            outcome = anyio.run(FileLife(seed, folder).live)
        elif kind == "private":
            outcome = anyio.run(PrivateLife(seed, folder).live)
        elif kind == "queries":
            outcome = anyio.run(QueryLife(seed, folder).live)
        elif kind == "removals":
            outcome = anyio.run(RemovalLife(seed, folder, options.old).live)
        else:
            outcome = live(seed, folder, is_timed=True)
        if outcome.faults:
            print(f"{outcome}\n  profiles and logs: {folder}\n", flush=True)
        else:
            shutil.rmtree(folder)
        return outcome

    with ThreadPoolExecutor(options.at_once) as pool:
        runs = [
            pool.submit(run, seed, kind) for seed in options.seed or range(options.seeds) for kind in kinds
        ]
        outcomes = [one.result() for one in runs]
    broken = defaultdict(list)
    for outcome in outcomes:
        for rule in outcome.faults:
            broken[rule].append(outcome.seed)
    for rule, seeds in sorted(broken.items()):
        print(f"{rule}: broken in {len(seeds)}, such as {seeds[:8]}")
    failed, steps = sum(bool(one.faults) for one in outcomes), sum(len(one.steps) for one in outcomes)
    print(f"{failed} of {len(outcomes)} lives failed; {steps} steps")
    if seen := sum((getattr(one, "seen", Counter()) for one in outcomes), Counter()):
        print(", ".join(f"{what}: {count}" for what, count in sorted(seen.items())))
    if options.removals:
        words = [word for one in outcomes for step in one.steps for word in step.split()]
        print(f"{words.count('removes')} removals, {words.count('confirms')} confirmations")
        print(f"{words.count('restores')} restored backups")
    if meetings := [(*meeting, one.seed) for one in outcomes for meeting in one.meetings]:
        took_s, allowed_s, seed = max(meetings)
        print(f"slowest meeting: {took_s:.1f} s in seed {seed}, of {allowed_s:.1f} s allowed under its load")
    return bool(failed)


if __name__ == "__main__":
    sys.exit(main())
