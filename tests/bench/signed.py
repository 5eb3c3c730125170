"""`make bench-signed`: what signatures and history cost from host to host, and the highest signed rate.

    make bench-signed [ARGS="--seconds 10 --turns 3 --only unsigned signed"]

Each variant is a pair of processes on loopback that carries 1,000 messages of 256 B a second. For times, the
pairs take short turns. For memory, a new pair runs without a pause and with an https relay, as in use.
`release` is the last release with history, built in the same way. `rust` is a pair of native iroh-gossip
nodes that sign and verify the same envelope. `rate` searches for the highest signed rate. KUKURI_SIDECAR_BIN
selects another program. Linux.
"""

import argparse
import os
import shlex
import tempfile
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from builds import is_shipped
from compare import ROOT, machine, rust_peer
from https_relay import Relay, https_relay
from rows import Row, median, setback, stolen_s
from talk import HERE, Run, RustPair, SidecarPair, alternate, exchange

from peers import released
from peers.sidecar import command

PARTS = ("unsigned", "signed", "history", "release", "private", "rust", "rate")
RATE = 1_000
MESSAGE_BYTES = 256
SECONDS = 60.0
TURNS = 21
TURNS_PER_START = 7  # New processes then take over, so that no single one decides a median.
WITH_GOALS = ("signed", "history", "private")
LATE_S = 25.0  # a missing message is repaired or reported by then
PROFILES = ROOT / ".cache" / "bench"  # the system's temporary folder may be in memory

MAX_P99_MS = 10
MAX_RSS_MB = 100
MAX_CPU_RATIOS = {"unsigned": 1.5, "rust": 2.0}
MAX_PRIVATE_RATIOS = {"signed": 1.2}

RATE_AIM = 5_000
RATE_RESOLUTION = 500
STEP_S = 5.0
STEP_TRIES = 2  # one pause of the machine must not end the search
ON_TIME_MS = 100  # the design's bound on delivery
NO_LIMITS = {"publish_per_s": 100_000, "messages_per_s_per_peer": 1_000_000, "bytes_per_s_per_peer": 1 << 30}


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--seconds", type=float, default=SECONDS, help="of each run without a pause")
    parser.add_argument("--turns", type=int, default=TURNS, help="more turns make the CPU ratios steadier")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--source", action="store_true", help="run from source, not the frozen program")
    options = parser.parse_args()
    if options.seconds * RATE < 1 or options.turns < 1:
        parser.error("--seconds and --turns must allow at least one message")
    program = command(frozen=not options.source)
    print(machine(), shlex.join(program), sep="\n")
    print(f"{RATE:,}/s x {MESSAGE_BYTES} B for {options.seconds:g} s, turns: {options.turns}", flush=True)
    stolen = stolen_s()
    for row in measure(program, options.only, options.seconds, options.turns):
        print(row, flush=True)
    print(f"load {os.getloadavg()[0]:.1f}, {stolen_s() - stolen:.1f} s stolen by other machines")


def measure(
    program: Sequence[str],
    parts: Collection[str] = PARTS,
    seconds: float = SECONDS,
    turns: int = TURNS,
    between: Callable[[], None] = lambda: None,
) -> Iterator[Row]:
    """Run the chosen parts; yields one row per figure."""
    binary, arguments = Path(program[0]), program[1:]
    PROFILES.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=PROFILES) as profiles:
        pairs: dict[str, SidecarPair | RustPair] = {
            name: _pair(name, program, Path(profiles)) for name in ("unsigned", *WITH_GOALS)
        }
        if "release" in parts:
            pairs["release"] = _pair("history", _release_like(program), Path(profiles))
        if rust := rust_peer():
            pairs["rust"] = RustPair(rust, HERE, "--signed")
        elif "rust" in parts:
            yield Row("rust", "not measured: run tests/peers/build_rust_peers.sh --release")
        # The two variants of each budgeted ratio are neighbours.
        order = ("rust", "private", "signed", "unsigned", "history", "release")
        chosen = {name: pairs[name] for name in order if name in pairs and name in parts}
        load = {"rate": RATE, "size": MESSAGE_BYTES, "late_s": LATE_S}
        runs: dict[str, list[Run]] = {name: [] for name in chosen}
        for done in range(0, turns, TURNS_PER_START):
            # No budget depends on the Rust nodes here, so one start of theirs is enough.
            taking = {name: pair for name, pair in chosen.items() if name != "rust" or not done}
            for name, own in alternate(
                taking, min(TURNS_PER_START, turns - done), **load, between=between
            ).items():
                runs[name] += own
        for name in chosen:
            unbroken = _unbroken(name, program, seconds) if name in WITH_GOALS else None
            yield from _rows(name, runs, unbroken)
    if "rate" in parts:
        pair = SidecarPair(binary, HERE, *arguments, join={"mode": "signed"}, limits=NO_LIMITS)
        rate = highest_rate(lambda rate: _carries(pair, rate, min(seconds, STEP_S)))
        value = f"{rate:,}/s" if rate else f"below {RATE_RESOLUTION}/s"
        aim = f"aim >= {RATE_AIM:,}"
        yield Row("signed: highest rate without loss", value, aim, rate >= RATE_AIM, {"per_s": rate})


def peaks(binary: Path, parts: Collection[str], seconds: float) -> Iterator[Row]:
    """Yield only the rows of peak memory. A run that loses messages has not carried the load, and fails."""
    for name in (one for one in WITH_GOALS if one in parts):
        run = _unbroken(name, [str(binary)], seconds)
        value = f"sender {run.peak_mb[0]:.1f}, receiver {run.peak_mb[1]:.1f}; lost {_losses([run])}"
        is_kept = max(run.peak_mb) < MAX_RSS_MB and not run.lost
        yield Row(f"{name}, {RATE:,}/s x {MESSAGE_BYTES} B: peak RSS, MB", value, f"< {MAX_RSS_MB}", is_kept)


def _pair(name: str, program: Sequence[str], profiles: Path, relay: Relay | None = None) -> SidecarPair:
    join = {
        "unsigned": {"mode": "raw"},
        "signed": {"mode": "signed"},
        "history": {"mode": "signed", "history": {}},
        "private": {"key_hex": os.urandom(32).hex()},
    }[name]
    kept_in = profiles if name == "history" else None
    return SidecarPair(Path(program[0]), HERE, *program[1:], join=join, profiles=kept_in, relay=relay)


def _release_like(program: Sequence[str]) -> Sequence[str]:
    if len(program) > 1:
        return released.command()
    return [str(released.binary(is_shipped(Path(program[0]))))]


def _unbroken(name: str, program: Sequence[str], seconds: float) -> Run:
    PROFILES.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=PROFILES) as profiles, https_relay() as relay:
        pair = _pair(name, program, Path(profiles), relay)
        return exchange(pair, rate=RATE, size=MESSAGE_BYTES, late_s=LATE_S, seconds=seconds)


def highest_rate(carries: Callable[[int], bool]) -> int:
    """Double the rate until it fails, then bisect; 0 if none is carried."""
    good, bad = 0, RATE
    while carries(bad):
        good, bad = bad, 2 * bad
    while bad - good > RATE_RESOLUTION:
        middle = (good + bad) // 2
        good, bad = (middle, bad) if carries(middle) else (good, middle)
    return good


def _carries(pair: SidecarPair, rate: int, seconds: float) -> bool:
    """Latency counts from when a message was due, so a publisher that falls behind fails too."""
    for _ in range(STEP_TRIES):
        run = exchange(pair, rate=rate, size=MESSAGE_BYTES, seconds=seconds, late_s=1.0)
        print(f"  at {rate:,}/s: lost {_losses([run])}, p99 {run.p99_ms:.1f} ms", flush=True)
        if not run.lost and run.p99_ms <= ON_TIME_MS:
            return True
    return False


def _rows(name: str, runs: dict[str, list[Run]], unbroken: Run | None) -> Iterator[Row]:
    """Losses are summed over all runs, memory is their maximum, and times are the median of the turns."""
    own = runs[name]
    every = [*own, unbroken] if unbroken else own
    has_goals = name in WITH_GOALS

    def row(what: str, value: str, goal: str = "", is_reached: bool = True, **figures: float) -> Row:
        verdict = (goal, is_reached) if has_goals and goal else ("", None)
        return Row(f"{name}, {RATE:,}/s x {MESSAGE_BYTES} B: {what}", value, *verdict, dict(figures))

    lost, count = sum(run.lost for run in every), sum(run.count for run in every)
    yield row(
        "delivery",
        f"lost {_losses(every)}",
        "none lost",
        not lost,
        heard_percent=100 * (count - lost) / count,
    )
    gaps, twice = sum(run.gaps for run in every), sum(run.twice for run in every)
    yield row("gaps, duplicates", f"{gaps:,}, {twice:,}", "0, 0", not gaps and not twice)
    p50, p99 = median(run.p50_ms for run in own), median(run.p99_ms for run in own)
    note = " (of those heard)" if lost else ""
    yield row("p50, ms", f"{p50:.2f}{note}", p50_ms=p50)
    late = row("p99, ms", f"{p99:.2f}{note}", f"<= {MAX_P99_MS}", not lost and p99 <= MAX_P99_MS, p99_ms=p99)
    if name == "history" and "release" in runs and not lost:
        ratio = setback((run.p99_ms for run in own), (run.p99_ms for run in runs["release"]))
        late = replace(late, figures=late.figures | {"beside_release": ratio}, beside_release=ratio)
    yield late
    if unbroken:
        yield row("p99 without a pause, ms", f"{unbroken.p99_ms:.2f}", p99_ms=unbroken.p99_ms)
        sender, receiver = (max(run.peak_mb[side] for run in every) for side in (0, 1))
        peak = max(sender, receiver)
        value = f"sender {sender:.1f}, receiver {receiver:.1f}"
        yield row("peak RSS, MB", value, f"< {MAX_RSS_MB}", peak < MAX_RSS_MB, rss_mb=peak)
    sender, receiver = (median(run.cpu_us[side] for run in own) for side in (0, 1))
    hosts = median(run.hosts_cpu_us for run in own)
    value = f"{sender + receiver:.0f} = sender {sender:.0f} + receiver {receiver:.0f}; hosts {hosts:.0f}"
    yield row("CPU us/message", value, cpu_us=sender + receiver)
    for other, most in (MAX_PRIVATE_RATIOS if name == "private" else MAX_CPU_RATIOS).items():
        if not has_goals:
            break
        if other not in runs:
            yield row(f"CPU / {other}", f"not measured: {other} did not run")
            continue
        goal = f"{'aim ' if other == 'rust' else ''}<= {most:g}"
        if lost or any(run.lost for run in runs[other]):  # a lost message costs less than a delivered one
            yield row(f"CPU / {other}", "not comparable: messages were lost", goal, False)
            continue
        ratios = sorted(sum(a.cpu_us) / sum(b.cpu_us) for a, b in zip(own, runs[other], strict=False))
        ratio = median(ratios)
        spread = f" ({ratios[0]:.2f}-{ratios[-1]:.2f}, n={len(ratios)})" if len(ratios) > 1 else ""
        yield row(f"CPU / {other}", f"{ratio:.2f}{spread}", goal, ratio <= most, ratio=ratio)


def _losses(runs: list[Run]) -> str:
    causes = sum((run.causes for run in runs), Counter[str]())
    named = ", ".join(f"{count:,} {cause}" for cause, count in causes.items())
    total = f"{sum(run.lost for run in runs):,} of {sum(run.count for run in runs):,}"
    return f"{total} ({named})" if named else total


if __name__ == "__main__":
    main()
