"""`make bench-released`: this checkout and the released commit, measured in turns. Linux.

    python tests/bench/beside_release.py [--turns 9] [--only start stream]

A ratio is ours divided by the release's within one turn; its median and range are printed.
"""

import argparse
import os
import time
from dataclasses import dataclass
from pathlib import Path

from compare import BINARY, OURS, machine
from host import INITIALIZE, PING, Host, Program, cpu_seconds, files, memory
from rows import median
from scenarios import Variant, hub, stream
from talk import SidecarPair, talk

from peers import released

IDLE_S = 3.0
PINGS = 5_000


@dataclass(frozen=True)
class Version:
    binary: Path
    endpoint: Variant

    def host(self):
        return Host(Program([str(self.binary)], PING))


def checkout(folder):
    program = folder / "dist" / "kukuri-sidecar"
    has_uvloop = (program / "_internal" / "uvloop").exists()
    return Version(
        program / "kukuri-sidecar", Variant(folder.name, sources=folder / "sidecar", uvloop=has_uvloop)
    )


def start(version):
    figures = {"disk_mb": sum(file.stat().st_size for file in files(version.binary.parent)) / 1e6}
    for name, line in (("ping", PING), ("initialize", INITIALIZE)):
        with version.host() as host:
            host.call(line)
            figures[f"{name}_ms"] = 1000 * (time.perf_counter() - host.started_at)
            figures[f"{name}_mib"] = memory(host.pid).rss
    return figures


def idle(version):
    with version.host() as host:
        host.call(INITIALIZE)
        time.sleep(0.5)
        before = cpu_seconds(host.pid)
        time.sleep(IDLE_S)
        return {"core_percent": 100 * (cpu_seconds(host.pid) - before) / IDLE_S}


def round_trip(version):
    cores = os.sched_getaffinity(0)
    os.sched_setaffinity(0, {min(cores)})  # on two cores the scheduler would decide the result
    try:
        with version.host() as host:
            host.call(INITIALIZE)
            times = []
            for _ in range(PINGS):
                before = time.perf_counter()
                host.call(PING)
                times.append(time.perf_counter() - before)
        return {"p50_us": 1e6 * median(times)}
    finally:
        os.sched_setaffinity(0, cores)


PARTS = {
    "start": start,
    "idle": idle,
    "ping": round_trip,
    "stream": lambda version: stream(version.endpoint, size=1024, count=20_000),
    "hub": lambda version: hub(version.endpoint, rate=1_000, size=256, seconds=3.0),
    "hosts": lambda version: talk(SidecarPair(version.binary), rate=1_000, size=256, seconds=3.0),
}


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--turns", type=int, default=9)
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--checkouts", nargs=2, type=Path, help="compare these two built checkouts instead")
    arguments = parser.parse_args()
    if arguments.checkouts:
        versions = [checkout(folder.resolve()) for folder in arguments.checkouts]
    else:
        released.command(frozen=True)  # builds it if needed
        versions = [Version(BINARY, OURS), checkout(released.FOLDER)]
    print(f"{machine()}\n{'':24}{versions[0].endpoint.name:>10}{versions[1].endpoint.name:>10}  ratio")
    for part in arguments.only:
        turns = [[PARTS[part](version) for version in versions] for _ in range(arguments.turns)]
        for figure in turns[0][0]:
            pairs = [(ours[figure], theirs[figure]) for ours, theirs in turns]
            if ratios := sorted(ours / theirs for ours, theirs in pairs if theirs):
                ours, theirs = map(median, zip(*pairs, strict=True))
                spread = f"{median(ratios):.2f} ({ratios[0]:.2f}-{ratios[-1]:.2f})"
                print(f"{part:8}{figure:16}{ours:10.2f}{theirs:10.2f}  {spread}", flush=True)


if __name__ == "__main__":
    main()
