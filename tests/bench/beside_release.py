"""`make bench-released`: this checkout and the last release, measured in turns. Linux.

    python tests/bench/beside_release.py [--turns N] [--only start stream]

The part `alone` sends 10,000 messages, or as many as the variable SENDS says.

A ratio is ours divided by the release's within one turn; its median and range are printed.
"""

import argparse
import json
import os
import tempfile
import threading
import time
from dataclasses import dataclass
from pathlib import Path

from compare import BINARY, OURS, ROOT, machine
from footprint import size
from host import INITIALIZE, LOCAL, PING, Host, Program, cpu_seconds, memory, request
from round_trips import time_round_trips
from rows import Row, median
from scenarios import Variant, hub, stream
from starts import evict
from talk import SidecarPair, talk

from peers import released

IDLE_S = 3.0
PINGS = 5_000
SENDS = int(os.environ.get("SENDS", 10_000))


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


def disk(version):
    with tempfile.TemporaryDirectory() as scratch:
        folder, archive = size(version.binary.parent, Path(scratch))
    return {"folder_mb": folder.figures["mb"], "archive_mb": archive.figures["mb"]}


def start(version):
    figures = {}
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
            return {"p50_us": median(time_round_trips(host, PING, PINGS))}
    finally:
        os.sched_setaffinity(0, cores)


def send_alone(version, *, at_once):
    """Return the seconds until SENDS stored messages are answered, in a room without a neighbour."""
    with tempfile.TemporaryDirectory(dir=ROOT / ".cache") as folder, version.host() as host:
        config = LOCAL | {"limits": {"publish_per_s": 100_000}}
        host.call(request("initialize", {"api_version": 1, "data_dir": folder, "config": config}))
        room = {"topic": "alone", "mode": "signed", "history": {"forever": True}}
        topic_id = json.loads(host.call(request("topic.join", room)))["result"]["topic_id"]
        message = {"topic_id": topic_id, "payload_b64": "A" * 344, "if_isolated": "queue", "if_busy": "wait"}
        lines = [request("topic.publish", message, number) for number in range(SENDS)]
        began_at = time.perf_counter()
        if at_once:
            threading.Thread(target=host.write, args=(b"".join(lines),), daemon=True).start()
        for line in lines:
            answer = host.read_line() if at_once else host.call(line)
            assert b'"queued"' in answer, answer
        return time.perf_counter() - began_at


def alone(version):
    return {
        "one_by_one_s": send_alone(version, at_once=False),
        "all_at_once_s": send_alone(version, at_once=True),
    }


PARTS = {
    "alone": alone,
    "size": disk,
    "start": start,
    "idle": idle,
    "ping": round_trip,
    "stream": lambda version: stream(version.endpoint, size=1024, count=20_000),
    "hub": lambda version: hub(version.endpoint, rate=1_000, size=256, seconds=3.0),
    "hosts": lambda version: talk(SidecarPair(version.binary), rate=1_000, size=256, seconds=3.0),
}


# A single turn varies by up to 30 %, so it takes this many to resolve 5 %.
TURNS = {"alone": 5, "size": 1, "start": 25, "idle": 15, "ping": 15, "stream": 75, "hub": 21, "hosts": 21}


def measure(parts=PARTS, turns=None, checkouts=None):
    """Yield a row for each figure of ``parts``."""
    if checkouts:
        versions = [checkout(folder.resolve()) for folder in checkouts]
    else:
        released.command(frozen=True)  # builds it if needed
        versions = [Version(BINARY, OURS), checkout(released.FOLDER)]
    for part in parts:
        for version in versions:
            evict(version.binary.parent)  # the state of the page cache changes RSS by up to 4.5 MiB
        # The versions alternate in going first.
        orders = [(1, -1)[turn % 2] for turn in range(turns or TURNS[part])]
        results = [[PARTS[part](version) for version in versions[::order]][::order] for order in orders]
        for figure in results[0][0]:
            pairs = [(ours[figure], theirs[figure]) for ours, theirs in results]
            if ratios := sorted(ours / theirs for ours, theirs in pairs if theirs):
                ours, theirs = map(median, zip(*pairs, strict=True))
                spread = f"{median(ratios):.2f} ({ratios[0]:.2f}-{ratios[-1]:.2f})"
                value = f"{ours:10.2f} /{theirs:10.2f}  {spread}"
                yield Row(f"beside the release: {part}, {figure}", value, figures={"ratio": median(ratios)})


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--turns", type=int, help="the same number of turns for every part")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=list(PARTS))
    parser.add_argument("--checkouts", nargs=2, type=Path, help="compare these two built checkouts instead")
    arguments = parser.parse_args()
    print(machine())
    for row in measure(arguments.only, arguments.turns, arguments.checkouts):
        print(f"{row.name:44}{row.value}", flush=True)


if __name__ == "__main__":
    main()
