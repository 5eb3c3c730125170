"""`make bench-sixty`: a sealed profile with an account, a keeper and 60 groups, beside the last release.

    make bench-sixty [ARGS="--sizes small --only start search --without-release"]

The last release is built in the same way as ours.
A row has the CPU seconds since the start, and the peak memory. The sidecar of a filled profile is connected
to an https relay. Linux.
"""

from __future__ import annotations

import argparse
import compileall
import hashlib
import shutil
import sys
from collections.abc import Collection, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import builds
import sixty_growth
import sixty_uses
from compare import ROOT, machine
from host import files
from https_relay import https_relay
from rows import Row
from sixty_hashing import ARGON_MB
from sixty_host import Cost, Version, own_network
from sixty_profiles import SIZES, filled, nearly_empty
from sixty_uses import Costs

from peers import released
from peers.launcher import from_source

MOST_MB = 95
MOST_START, MOST_NEARLY_EMPTY_START = 3.5, 2.0  # times the CPU time of an empty profile
MOST_SCREEN = 3.3  # the same for the first screen: a sixth less than 0.10.0 takes with the large profile
MOST_COUNTING = 1.5  # times a backup without files
RELAY_PORT = 8443  # the same in each run, as the indexed profiles are kept
PLAIN_USES = {
    "alone": sixty_uses.alone,
    "search": sixty_uses.search,
    "folded": sixty_uses.folded,
    "cursors": sixty_uses.cursors,
    "backup": sixty_uses.backup,
}
USES = ("indexing", "start", *PLAIN_USES, "connected")
# The last figure is the most that late may cost beside early. Half as much again is noise, not yet growth.
GROWTH = {
    "likes": ("a like taken back: alone, beside 59 groups", sixty_growth.likes, 1.5),
    "marks": ("mark_read: after 400, 4,400 sessions", sixty_growth.marks, 1.5),
    "retractions": ("800 retractions: first, last", sixty_growth.retractions, 2.0),
}
PARTS = ("empty", *USES, "unfetched", *GROWTH)


def measure(
    versions: Sequence[Version], sizes: Sequence[str], parts: Collection[str], turns: int
) -> Iterator[Row]:
    """Yield the rows of the first version. A second one is the last release."""
    with _isolated(versions) as versions:
        alone = [one.without_relay() for one in versions]
        empty = []
        if {"empty", "start"} & set(parts):
            empty = [sixty_uses.bare_start(one, None, turns) for one in alone]
            yield _memory_row("empty: initialize", empty)
        if "empty" in parts:
            costs = [sixty_uses.bare_start(one, nearly_empty() / "ada", turns) for one in alone]
            yield _memory_row("nearly empty: initialize", costs)
            row = _start_row("nearly empty: initialize", costs, empty, MOST_NEARLY_EMPTY_START)
            yield _as_goal(row, _pairs(empty, costs))
        for size in sizes:
            for use in (one for one in USES if one in parts):
                results = [_use(use, one, filled(size), turns) for one in versions]
                yield from _rows(size, results, empty)
            if "unfetched" in parts:
                pairs = [sixty_uses.unfetched(one, _ready(one, filled(size))) for one in versions]
                texts = [f"{without:.1f}, {counting:.1f} s" for without, counting in pairs]
                ratios = [counting / without for without, counting in pairs]
                yield _ratio_row(
                    f"{size}: backup without files, with none fetched", texts, ratios, MOST_COUNTING
                )
        for name, work, most in (GROWTH[one] for one in GROWTH if one in parts):
            pairs = [work(one) for one in alone]
            texts = [f"{early:.1f}, {late:.1f} ms" for early, late in pairs]
            row = _ratio_row(name, texts, [late / early for early, late in pairs], most)
            yield _as_goal(row, pairs) if work is sixty_growth.likes else row


def peaks(version: Version, size: str, parts: Collection[str]) -> Iterator[Row]:
    """Yield only the rows of peak memory."""
    if uses := [one for one in USES if one in parts]:
        with _isolated([version]) as (isolated,):
            for use in uses:
                for name, cost in _use(use, isolated, filled(size), 1).items():
                    yield _peak_row(size, name, [cost])


@contextmanager
def _isolated(versions: Sequence[Version]) -> Iterator[list[Version]]:
    """Put the versions into a network of their own, with a relay."""
    with own_network() as prefix, https_relay(prefix, RELAY_PORT) as relay:
        yield [one._replace(command=[*prefix, *one.command], relay=relay) for one in versions]


def _as_goal(row: Row, pairs: Sequence[tuple[float, float]]) -> Row:
    """Make a goal of a row that divides a late cost by an early one. ``pairs`` has them for each version.

    Both costs are noisy, so a step back must show in the ratio and in the late cost itself.
    """
    (early, late), (old_early, old_late) = pairs[0], pairs[-1]
    return replace(row, beside_release=late / old_late * min(1, old_early / early))


def _index(version: Version, made: Path) -> Costs:
    ready = made / "ready" / version.name
    shutil.rmtree(ready, ignore_errors=True)
    costs = sixty_uses.index(version, shutil.copytree(made / "ada", ready / "ada"))
    (ready / "stamp").write_text(_fingerprint(version.folder))
    return costs


def _ready(version: Version, made: Path) -> Path:
    """Each version keeps its own indexed copy, which is settled again when its code changes."""
    ready = made / "ready" / version.name
    if not (stamp := ready / "stamp").exists():
        _index(version, made)
    if stamp.read_text() != (code := _fingerprint(version.folder)):
        sixty_uses.settle(version, ready / "ada")
        stamp.write_text(code)
    return ready / "ada"


def _use(use: str, version: Version, made: Path, turns: int) -> Costs:
    if use == "indexing":
        return _index(version, made)
    profile = _ready(version, made)
    if use == "start":
        return sixty_uses.start(version, profile, turns)
    if use == "connected":
        return sixty_uses.connected(version, profile, made)
    return PLAIN_USES[use](version, profile)


def _fingerprint(folder: Path) -> str:
    found = sorted((str(one), one.stat().st_mtime_ns) for one in files(folder) if one.suffix != ".pyc")
    return hashlib.sha256(repr(found).encode()).hexdigest()


def _rows(size: str, results: list[Costs], empty: list[Cost]) -> Iterator[Row]:
    for name in results[0]:
        costs = [one[name] for one in results]
        yield _peak_row(size, name, costs)
        if name == "initialize":
            yield _start_row(f"{size}: initialize", costs, empty, MOST_START)
        elif name == "first screen":
            yield _as_goal(
                _start_row(f"{size}: first screen", costs, empty, MOST_SCREEN), _pairs(empty, costs)
            )


def _peak_row(size: str, name: str, costs: list[Cost]) -> Row:
    return _memory_row(f"{size}: {name}", costs, MOST_MB + ARGON_MB * name.startswith("hashing"))


def _memory_row(name: str, costs: list[Cost], most_mb: float = MOST_MB) -> Row:
    texts = [("" if one.cpu_s is None else f"{one.cpu_s:.2f} s, ") + f"{one.mb:.1f} MB" for one in costs]
    ours = costs[0]
    return Row(name, _beside(texts), f"under {most_mb:.1f} MB", ours.mb < most_mb, {**ours._asdict()})


def _start_row(name: str, costs: list[Cost], empty: list[Cost], most: float) -> Row:
    ratios = [*map(_cpu_ratio, costs, empty)]
    return _ratio_row(f"{name} / empty", ["CPU"] * len(costs), ratios, most)


def _pairs(empty: list[Cost], costs: list[Cost]) -> list[tuple[float, float]]:
    return [(bare.cpu_s or 0, full.cpu_s or 0) for bare, full in zip(empty, costs, strict=True)]


def _ratio_row(name: str, texts: list[str], ratios: list[float], most: float) -> Row:
    value = _beside([f"{text}: {ratio:.2f}x" for text, ratio in zip(texts, ratios, strict=True)])
    return Row(name, value, f"at most {most:.2f}x", ratios[0] <= most, {"ratio": ratios[0]})


def _cpu_ratio(cost: Cost, other: Cost) -> float:
    assert cost.cpu_s
    assert other.cpu_s
    return cost.cpu_s / other.cpu_s


def _beside(texts: list[str]) -> str:
    return " | ".join(f"{one:21}" for one in texts)


def _from_sources(name: str, checkout: Path) -> Version:
    compileall.compile_dir(checkout / "sidecar", quiet=1)  # or else the first start would pay for that
    command = ["env", f"PYTHONPATH={released.python_path(checkout)}", *from_source()]
    return Version(name, command, checkout / "sidecar")


def _release(like: Path | None) -> Version:
    """Return the last release, frozen like a program, or without one from its sources."""
    if like is None:
        return _from_sources(released.LAST_VERSION, released.folder_of())
    binary = released.binary(builds.is_shipped(like))
    return Version(released.LAST_VERSION, [str(binary)], binary.parent)


def main() -> int:
    """Return 1 if a budget is broken, or a missed goal is a step back."""
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--sizes", nargs="+", choices=SIZES, default=["small", "large"])
    parser.add_argument("--turns", type=int, default=3, help="starts, of which the median counts")
    parser.add_argument("--without-release", action="store_true", help="then no missed goal fails")
    parser.add_argument("--binary", type=Path, help="a frozen program; make names the shipped build")
    parser.add_argument(
        "--source", action="store_const", const=None, dest="binary", help="the sources instead"
    )
    arguments = parser.parse_args()
    binary = arguments.binary and arguments.binary.resolve()
    versions = [Version("frozen", [str(binary)], binary.parent) if binary else _from_sources("ours", ROOT)]
    if not arguments.without_release:
        versions.append(_release(binary))
    print(machine(), builds.described(binary) if binary else "from source", sep="\n")
    print(Row("", _beside([one.name for one in versions]), "goal"), flush=True)
    fails = False
    for row in measure(versions, arguments.sizes, arguments.only, arguments.turns):
        print(row, flush=True)
        fails |= row.fails
    return int(fails)


if __name__ == "__main__":
    sys.exit(main())
