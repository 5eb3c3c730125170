"""Shared state through the Node client, beside the client and the sidecar of the last release.

    make bench-client-state [ARGS="--seconds 5"]

As in state.py, two members with profiles share 10,000 keys of 200 bytes in a private room, and a write is
timed from when it was due until the other member's host has it. The rows of watches are the client's own
time.
"""

from __future__ import annotations

import argparse
import json
import math
import os
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from archive import goal_row, table_of
from archive_messages import CACHE
from compare import machine
from rows import Row, median, quantile
from state import SECONDS

from peers import released
from peers.sidecar import ROOT, command


def measure(root: Path, program: Sequence[str], seconds: float) -> list[Row]:
    client = (root / "packages/node/client.mjs").as_uri()
    line = ["node", str(Path(__file__).resolve().with_suffix(".mjs")), client, str(seconds), *program]
    with tempfile.TemporaryDirectory(dir=CACHE) as folder:
        env = {**os.environ, "PYTHONPATH": str(root / "sidecar")}
        run = json.loads(subprocess.check_output(line, cwd=folder, env=env, timeout=seconds + 300))
    late_ms = run["late"] or [math.inf]
    others_ms = {
        "1,000 writes a second: median": median(late_ms),
        "1,000 sets at once: each": median(run["bursts"]),
        "One change among 10,000 watched keys": median(run["plain"]["changes"]),
        "The same with `frozen`": median(run["frozen"]["changes"]),
        "The first view of 10,000 keys": run["plain"]["first"],
        "The first view of 100,000 keys": run["large"]["first"],
    }
    return [
        goal_row("1,000 writes a second: missing after 5 s", run["lost"], 0, "writes", 0),
        goal_row("1,000 writes a second: p99", quantile(late_ms, 0.99), 100, "ms", 1),
        *(Row(name, f"{ms:.2f} ms", reached=True) for name, ms in others_ms.items()),
    ]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=SECONDS, help="of 1,000 writes a second")
    parser.add_argument("--sources", action="store_true", help="run the sources, not the frozen programs")
    options = parser.parse_args()
    CACHE.mkdir(parents=True, exist_ok=True)
    print(machine(), flush=True)
    ours = measure(ROOT, command(not options.sources), options.seconds)
    print(*ours, sep="\n", flush=True)
    older = released.command(not options.sources)
    theirs = measure(released.folder_of(), older, options.seconds)
    print(table_of({"Now": ours, released.LAST_VERSION: theirs}))


if __name__ == "__main__":
    main()
