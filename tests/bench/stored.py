"""`make bench-stored`: 1,000 signed messages a second into a full history, beside the last release.

    make bench-stored [ARGS="--only times --turns 5"]

Both run from their sources. `times` lets them take turns. `instructions` counts those of both sidecars with
valgrind, on clocks that are slowed down to match; the kernel's are not among them. Linux.
"""

import argparse
import base64
import os
import re
import select
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from compare import ROOT, machine
from host import Host
from rows import Row, median
from signed import LATE_S, MESSAGE_BYTES, PROFILES, RATE
from talk import HERE, Run, SidecarPair, exchange

from kukuri_sidecar.proto.history.limits import DEFAULT_LIMITS
from peers import released
from peers.launcher import from_source

SLOW_CLOCK = ROOT / "tests/peers/slow_clock.py"
LAST, MOST_COST = released.LAST_VERSION, 1.05
JOIN = {"mode": "signed", "history": {}}


class FullPair(SidecarPair):
    """Fills both histories first."""

    fill_per_s = 500

    def start(self) -> tuple[Host, Host]:
        hosts = super().start()
        for serial in range(DEFAULT_LIMITS.max_messages):
            hosts[0].write(self.publish(base64.b64encode(os.urandom(MESSAGE_BYTES)).decode(), serial))
            _drain(hosts, 1 / self.fill_per_s)
        while _drain(hosts, 0.5):
            pass
        return hosts


class CountedPair(FullPair):
    """Then slows the clocks down, and starts to count."""

    fill_per_s = 100  # Valgrind keeps up with this while it does not count.

    def start(self) -> tuple[Host, Host]:
        hosts = super().start()
        for host in hosts:
            os.kill(host.pid, signal.SIGUSR1)
            _control(host, "--instr=on")
        return hosts


def _drain(hosts: Sequence[Host], seconds: float) -> int:
    until, lines = time.monotonic() + seconds, 0
    while (left := until - time.monotonic()) > 0:
        readable = select.select([host.stdout for host in hosts], [], [], left)[0]
        lines += sum(len(host.read_lines()) for host in hosts if host.stdout in readable)
    return lines


def _control(host: Host, option: str) -> str:
    line = ["callgrind_control", option, str(host.pid)]
    return subprocess.run(line, capture_output=True, text=True, check=True).stdout


def _millions(host: Host) -> float:
    return (
        sum(int(one.replace(",", "")) for one in re.findall(r"Th +\d+ +([\d,]+)", _control(host, "-e"))) / 1e6
    )


def sources(name: str) -> list[str]:
    """Return the prefix of a command that selects a version's sources."""
    if name == "ours":
        return ["env", f"PYTHONPATH={ROOT / 'sidecar'}"]
    return list(released.command()[:2])


def times(profiles: Path, options: argparse.Namespace) -> Iterator[Row]:
    runs: dict[str, list[Run]] = {"ours": [], LAST: []}
    for turn in range(options.turns):
        for name in list(runs)[:: (1, -1)[turn % 2]]:
            program, *arguments = *sources(name), *from_source()
            pair = FullPair(Path(program), HERE, *arguments, join=JOIN, profiles=profiles)
            runs[name].append(
                exchange(pair, rate=RATE, size=MESSAGE_BYTES, seconds=options.seconds, late_s=LATE_S)
            )
    lost = sum(run.lost for run in runs["ours"])
    yield Row("lost", f"{lost:,}", "none", not lost)
    for what, figure in (
        ("median, ms", lambda run: run.p50_ms),
        ("p99, ms", lambda run: run.p99_ms),
        ("CPU us/message", lambda run: sum(run.cpu_us)),
    ):
        each = {name: [figure(run) for run in own] for name, own in runs.items()}
        ratio = median(a / b for a, b in zip(each["ours"], each[LAST], strict=True))
        yield Row(what, ", ".join(f"{name} {median(own):.4g}" for name, own in each.items()))
        yield Row(f"{what}: ratio", f"{ratio:.2f} of {LAST}", "goal: <= 1", ratio <= 1, beside_release=ratio)


def instructions(profiles: Path, options: argparse.Namespace) -> Iterator[Row]:
    totals = {}
    for name in ("ours", LAST):
        valgrind = ["valgrind", "--tool=callgrind", "--instr-atstart=no", "--callgrind-out-file=/dev/null"]
        program, *arguments = *sources(name), *valgrind, from_source()[0], str(SLOW_CLOCK), str(options.slow)
        pair = CountedPair(Path(program), HERE, *arguments, join=JOIN, profiles=profiles)
        rate, seconds = RATE / options.slow, options.slow
        run = exchange(pair, rate=rate, size=MESSAGE_BYTES, seconds=seconds, late_s=LATE_S, spent=_millions)
        if run.lost:
            raise RuntimeError(f"{name} lost {run.lost} messages: {run.causes}")
        sender, receiver = run.cpu_us
        totals[name] = sender + receiver
        yield Row(f"{name}: instructions a message", f"{totals[name]:,.0f} = {sender:,.0f} + {receiver:,.0f}")
        yield Row(f"{name}: median on the slow clock, ms", f"{run.p50_ms / options.slow:.1f}")
    ratio = totals["ours"] / totals[LAST]
    what = f"instructions beside {LAST}"
    yield Row(what, f"{ratio:.2f}", f"goal: <= {MOST_COST}", ratio <= MOST_COST, beside_release=ratio)


PARTS = {"times": times, "instructions": instructions}


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=15, help="of each version in each turn")
    parser.add_argument("--slow", type=int, default=60, help="the factor by which clocks run slow")
    options = parser.parse_args()
    print(machine(), flush=True)
    PROFILES.mkdir(parents=True, exist_ok=True)
    fails = False
    with tempfile.TemporaryDirectory(dir=PROFILES) as profiles:
        for part in options.only:
            for row in PARTS[part](Path(profiles), options):
                print(row, flush=True)
                fails |= row.fails
    return int(fails)


if __name__ == "__main__":
    raise SystemExit(main())
