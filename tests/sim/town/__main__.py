"""Random stories of friends who must meet, and a whole day's traffic, on a virtual clock.

    make town ARGS="--only stories --first 7 --seeds 1 -v"

Exits with 1 if a meeting is late, or a promise or a budget is broken. docs/robustness.md lists the parts.
"""

import argparse
import gc
import multiprocessing
import os
import re
import sys
import traceback
from collections import Counter, defaultdict
from functools import partial
from statistics import median

from sim.town import (
    bad_lines,
    file_lives,
    knocks,
    leak_lives,
    lives,
    long_logs,
    loss_lives,
    moderation_lives,
    quiet,
    stories,
    traffic,
)
from sim.town.system import OURS, released_program

PARTS = ("stories", "quiet", "knocks", "lines", "logs", "lives", "files", "loss", "leaks", "traffic")
SEEDS_PER_LOG = 10  # A story with a long log costs as much as several others.


def tell(teller, seed):
    try:
        story = teller(seed)
    except Exception:  # A crash must not cost the results of the other stories.
        return f"seed {seed}: {traceback.format_exc()}", True, "", []
    return f"seed {seed}: {story}", bool(story.late), story.ways, story.meetings


def count(name, is_released):
    life, program = traffic.LIVES[name], released_program() if is_released else OURS
    return traffic.simulate(life, program=program)


def report_stories(pool, teller, seeds, is_verbose):
    times, late = defaultdict(list), 0
    for text, is_late, ways, meetings in pool.imap_unordered(partial(tell, teller), seeds):
        late += is_late
        times[ways] += [one.took_s for one in meetings if one.took_s]
        if is_late or is_verbose:
            print(text, flush=True)
    for ways, took_s in sorted(item for item in times.items() if item[1]):
        print(f"{ways}: {len(took_s)} meetings, median {median(took_s):.1f} s, at most {max(took_s):.1f} s")
    print(f"{len(seeds) - late} of {len(seeds)} stories keep their times")
    return not late


def report_knocks(pool, seeds, match):
    """Print the median and the longest time of each case, for each outage."""
    late = 0
    print(f"seconds, median / longest | {' | '.join(knocks.OUTAGES)}")
    for case in (one for one in knocks.CASES if re.search(match, one)):
        chosen, cells = seeds[:: SEEDS_PER_LOG - 1] if case in knocks.COSTLY else seeds, []
        for outage in knocks.OUTAGES:
            if (case, outage) not in knocks.rows():
                cells.append("cannot meet")
                continue
            took_s = pool.starmap(knocks.tell, [(case, outage, knocks.routers_of(n), n) for n in chosen], 1)
            missed = [seed for seed, one in zip(chosen, took_s, strict=True) if one > knocks.limit_s(case)]
            late += len(missed)
            cells.append(f"{median(took_s):.0f} / {max(took_s):.0f}{f' LATE in {missed}' if missed else ''}")
        print(f"{case} | {' | '.join(cells)}", flush=True)
    return not late


def tell_on_bad_lines(seed):
    story = bad_lines.tell(seed)
    return f"seed {seed}: {story}", story.broken, story.meetings_s


def report_bad_lines(pool, seeds, is_verbose):
    took_s, failed = [], 0
    for text, broken, meetings_s in pool.imap_unordered(tell_on_bad_lines, seeds):
        failed += bool(broken)
        took_s += meetings_s
        if broken or is_verbose:
            print(text, flush=True)
    print(f"bad lines: {len(took_s)} meetings, median {median(took_s):.1f} s, at most {max(took_s):.1f} s")
    print(f"{len(seeds) - failed} of {len(seeds)} stories on bad lines keep their promises")
    return not failed


def report_lives(pool, teller, kind, seeds, is_verbose):
    failed, total = 0, Counter()
    for seed, (events, broken, counts) in zip(seeds, pool.imap(teller, seeds), strict=True):
        failed += bool(broken)
        total.update(counts)
        if broken or is_verbose:
            print(f"seed {seed}: {broken or 'all is well'}\n{events}", flush=True)
    print(", ".join(f"{name}: {number}" for name, number in sorted(total.items())))
    print(f"{len(seeds) - failed} of {len(seeds)} lives {kind} keep their promises")
    return not failed


def report_logs(pool, seeds, is_verbose):
    failed = 0
    for seed, (told, broken) in zip(seeds, pool.imap(long_logs.tell, seeds), strict=True):
        failed += bool(broken)
        if broken or is_verbose:
            print(f"seed {seed}: {broken or 'all is well'}\n  {told}", flush=True)
    print(f"{len(seeds) - failed} of {len(seeds)} stories with a long log end with the same log everywhere")
    return not failed


def moderate(seed):
    """Odd seeds have a member and a keeper of the last release, and two of three have further events."""
    release = released_program() if seed % 2 else None
    try:
        return dict(moderation_lives.tell(seed, seed % 3, release)), None
    except Exception:
        return {}, traceback.format_exc()


def report_moderation(pool, seeds, is_verbose):
    failed, total = 0, Counter()
    for seed, (seen, broken) in zip(seeds, pool.imap(moderate, seeds), strict=True):
        failed += bool(broken)
        total.update(seen)
        if broken or is_verbose:
            print(f"seed {seed}: {broken or seen}", flush=True)
    print(", ".join(f"{name}: {number}" for name, number in sorted(total.items())))
    print(f"{len(seeds) - failed} of {len(seeds)} lives of moderated groups keep their invariants")
    return not failed


def report_traffic(pool, names, is_released):
    results = [pool.apply_async(count, (name, is_released)) for name in names]
    is_kept = True
    for name, result in zip(names, results, strict=True):
        mb, life = result.get(), traffic.LIVES[name]
        limit = f"{'goal' if life.is_goal else 'budget'} {life.most_mb}"
        causes = ", ".join(f"{cause} {value:.1f}" for cause, value in mb.items())
        print(f"{name}: {sum(mb.values()):.1f} MB a day ({limit}): {causes}", flush=True)
        is_kept &= life.is_goal or sum(mb.values()) <= life.most_mb
    return is_kept


def main():
    parser = argparse.ArgumentParser(
        "town", description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    add = parser.add_argument
    add("--only", nargs="+", choices=(*PARTS, "moderation"), default=PARTS, help="default: all but the last")
    add("--seeds", type=int, default=200, metavar="N", help="so many stories; default 200")
    add("--first", type=int, default=0, metavar="SEED", help="the first story's seed")
    add("-v", action="store_true", help="also print the stories that keep their times")
    add("--match", default="", metavar="REGEX", help="only the rows of traffic or knocks whose name matches")
    add("--released", action="store_true", help="count the traffic of the last release instead")
    add("--workers", type=int, default=os.cpu_count(), metavar="N", help="default: one for each core")
    options = parser.parse_args()
    if {*options.only} - {"logs", "lives", "files", "loss", "leaks", "moderation"}:
        released_program()
    gc.freeze()
    gc.set_threshold(20_000)  # as in tests/conftest.py
    results, seeds = [], range(options.first, options.first + options.seeds)
    with multiprocessing.get_context("fork").Pool(options.workers) as pool:
        if "stories" in options.only:
            results.append(report_stories(pool, stories.tell, seeds, options.v))
        if "quiet" in options.only:
            results.append(report_stories(pool, quiet.tell, seeds, options.v))
        if "knocks" in options.only:
            some = seeds if options.only == ["knocks"] else seeds[: options.seeds // SEEDS_PER_LOG]
            results.append(report_knocks(pool, some, options.match))
        if "lines" in options.only:
            results.append(report_bad_lines(pool, seeds, options.v))
        if "logs" in options.only:
            some = seeds if options.only == ["logs"] else seeds[::SEEDS_PER_LOG]
            results.append(report_logs(pool, some, options.v))
        if "lives" in options.only:
            results.append(report_lives(pool, lives.tell, "with accounts", seeds, options.v))
        if "files" in options.only:
            some = seeds if options.only == ["files"] else seeds[::SEEDS_PER_LOG]
            results.append(report_lives(pool, file_lives.tell, "of files", some, options.v))
        if "leaks" in options.only:
            some = seeds if options.only == ["leaks"] else seeds[::SEEDS_PER_LOG]
            results.append(report_lives(pool, leak_lives.tell, "with an outsider", some, options.v))
        if "loss" in options.only:
            some = seeds if options.only == ["loss"] else seeds[::SEEDS_PER_LOG]
            results.append(report_lives(pool, loss_lives.tell, "of plain calls", some, options.v))
        if "moderation" in options.only:
            results.append(report_moderation(pool, seeds, options.v))
        if "traffic" in options.only:
            names = [name for name in traffic.LIVES if re.search(options.match, name)]
            results.append(report_traffic(pool, names, options.released))
    return int(not all(results))


if __name__ == "__main__":
    sys.exit(main())
