"""`make sweep`: our congestion control on random lines, beside the last release's and aioquic's Cubic.

Lines 0 to 59 are for tuning. Judge a change on lines that nobody has looked at. The results of the two
others are kept in .cache/sweep. Exits with 1 if a budget is broken, or if more lines have a long queue than
in the last release.
"""

import argparse
import json
import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from hashlib import sha256
from statistics import mean
from typing import NamedTuple

from kukuri_sidecar.proto.quic.congestion import NAME
from peers import released
from peers.sidecar import ROOT
from sim.drawn_lines import Result, draw

OTHERS = {released.LAST_VERSION: NAME, "Cubic": "cubic"}  # Both run from the sources of the release.
SIMULATION = ("sim/drawn_lines.py", "kits/quic_net.py", "lab/line.py")
USUAL_RATIO, USUAL_SHARE, LEAST_RATIO = 0.7, 0.95, 0.35
FAIR_SHARE, QUEUE_S = 0.5, 0.3


class Row(NamedTuple):
    seed: int
    results: dict[str, Result]

    def ratio(self, name="ours"):
        best = max(self.results[other].used for other in OTHERS)
        return self.results[name].used / (min(best, FAIR_SHARE) if draw(self.seed).rival == "along" else best)

    def is_queued(self, name="ours"):
        return not draw(self.seed).rival and self.results[name].queue_s > QUEUE_S

    def __str__(self):
        cells = (f"{one.used:.0%}, {one.queue_s:.2f} s, {one.dropped:.0%}" for one in self.results.values())
        return f"| {self.seed}: {draw(self.seed)} | {self.ratio():.2f} | {' | '.join(cells)} |"


def run(folder, controller, seeds):
    """Yield each seed with its result, as measured with the program in ``folder``."""
    path = os.pathsep.join((released.python_path(folder), str(ROOT / "tests")))
    command = [sys.executable, "-m", "sim.drawn_lines", controller, *map(str, seeds)]
    with subprocess.Popen(command, env=os.environ | {"PYTHONPATH": path}, stdout=subprocess.PIPE) as child:
        yield from zip(seeds, (Result(*json.loads(text)) for text in child.stdout), strict=True)


def results_of(name, seeds):
    if name not in OTHERS:
        return dict(run(ROOT, NAME, seeds))
    digest = sha256(b"".join((ROOT / "tests" / one).read_bytes() for one in SIMULATION)).hexdigest()
    cache = ROOT / ".cache" / "sweep" / f"{released.LAST_VERSION}-{digest[:12]}" / name
    cache.mkdir(parents=True, exist_ok=True)
    if missing := [seed for seed in seeds if not (cache / str(seed)).exists()]:
        for seed, result in run(released.folder_of(), OTHERS[name], missing):
            (cache / str(seed)).write_text(json.dumps(result))
    return {seed: Result(*json.loads((cache / str(seed)).read_text())) for seed in seeds}


def report(rows, count):
    """Print the worst rows and a summary, and return whether we keep the budgets."""
    names, rows = list(rows[0].results), sorted(rows, key=Row.ratio)
    print("Each controller's cell has its part of the line, the median queue and the overflow.\n")
    print(f"| Line | Ours / best | {' | '.join(names)} |\n{'|---' * (len(names) + 2)}|")
    print(*rows[:count], *filter(Row.is_queued, rows[count:]), sep="\n")
    print(f"\n| | At {USUAL_RATIO} of the best | Worst | Long queues | Chats over 1 s | Overflow | Rival |")
    print("|---" * 7 + "|")
    for name in names:
        ratios, results = [row.ratio(name) for row in rows], [row.results[name] for row in rows]
        rivals = [row.results[name].rival_used for row in rows if draw(row.seed).rival == "along"]
        print(
            f"| {name} | {sum(one >= USUAL_RATIO for one in ratios)} of {len(rows)} | {min(ratios):.2f} "
            f"| {sum(row.is_queued(name) for row in rows)} | {sum(one.chat_s > 1 for one in results)} "
            f"| {mean(one.dropped for one in results):.1%} | {mean(rivals or [0]):.0%} |"
        )
    is_fast = mean(row.ratio() >= USUAL_RATIO for row in rows) >= USUAL_SHARE
    ours, before = (sum(row.is_queued(name) for row in rows) for name in ("ours", released.LAST_VERSION))
    mark = "OVER" if ours > before else "missed" if ours else "ok"
    print(f"\nLong queues: {ours} ({released.LAST_VERSION}: {before}); goal: none  {mark}")
    return is_fast and rows[0].ratio() >= LEAST_RATIO and ours <= before


def main():
    parser = argparse.ArgumentParser("sweep", description=__doc__)
    parser.add_argument("--first", type=int, default=1_000, help="the first seed; default 1000")
    parser.add_argument("--lines", type=int, default=200, help="default 200")
    parser.add_argument("-v", action="store_true", help="print every line, instead of the five worst")
    options = parser.parse_args()
    seeds, cores = range(options.first, options.first + options.lines), os.cpu_count() or 1
    rows = {seed: Row(seed, {}) for seed in seeds}
    jobs = [(name, seeds[part::cores]) for name in ("ours", *OTHERS) for part in range(cores)]
    with ThreadPoolExecutor(cores) as pool:
        for (name, _), results in zip(jobs, pool.map(lambda job: results_of(*job), jobs), strict=True):
            for seed, result in results.items():
                rows[seed].results[name] = result
    return int(not report(list(rows.values()), len(rows) if options.v else 5))


if __name__ == "__main__":
    sys.exit(main())
