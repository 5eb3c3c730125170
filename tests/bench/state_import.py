"""Imported keys through the Node client: the first view, and a newcomer beside Hyperbee.

    make bench-import [ARGS="--room group --only view"]

The first run fills a Hyperbee.
"""

from __future__ import annotations

import argparse
import json
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

import archive_hypercore
from archive_messages import CACHE, PAYLOAD_BYTES
from compare import machine
from rows import Row

from peers.sidecar import ROOT, command

PARTS = ("view", "newcomer")


def run_app(program: Sequence[str], count: int, kind: str, *, has_newcomer: bool = False) -> dict[str, float]:
    """Return the seconds of each step."""
    with tempfile.TemporaryDirectory(dir=CACHE) as folder:
        options = {
            "client": (ROOT / "packages/node/client.mjs").as_uri(),
            "command": program,
            "folder": folder,
            "count": count,
            "valueBytes": PAYLOAD_BYTES,
            "kind": kind,
            "hasNewcomer": has_newcomer,
        }
        line = ["node", str(Path(__file__).with_suffix(".mjs")), json.dumps(options)]
        return dict(json.loads(subprocess.check_output(line)))


def _show(name: str, ours_s: float, other_s: float, most: float) -> None:
    value = f"{ours_s:.2f} s ({other_s:.2f} s): {ours_s / other_s:.2f} times"
    print(Row(name, value, f"{most} times", ours_s <= most * other_s), flush=True)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--keys", type=int, default=100_000)
    parser.add_argument("--room", choices=("public", "private", "group"), default="private")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--sources", action="store_true", help="run the sources, not the frozen program")
    options = parser.parse_args()
    CACHE.mkdir(parents=True, exist_ok=True)
    program, many, few = command(not options.sources), options.keys, options.keys // 10
    print(f"A {options.room} room; {machine()}", flush=True)
    large = run_app(program, many, options.room, has_newcomer="newcomer" in options.only)
    print(Row(f"Importing {many:,} keys", f"{large['import']:.2f} s"), flush=True)
    if "view" in options.only:
        small = run_app(program, few, options.room)
        print(Row(f"First view of {few:,} keys", f"{small['view']:.2f} s"), flush=True)
        _show(f"First view of {many:,} keys ({few:,})", large["view"], small["view"], 10)
    if "newcomer" in options.only:
        with tempfile.TemporaryDirectory(dir=CACHE) as folder:
            theirs = archive_hypercore.fetch(many, Path(folder), is_map=True, is_imported=True)
        _show(f"A newcomer's {many:,} keys (Hyperbee)", large["newcomer"], theirs.seconds, 0.5)


if __name__ == "__main__":
    main()
