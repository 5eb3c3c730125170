"""Messages from host to host over a lossy link: sidecars and native Rust nodes take turns on it.

On each link the sidecars also run once with aioquic's Reno and once with its Cubic. A run fails when messages
are still missing a minute after the last publish.

    make bench-loss [ARGS="--turns 5 --seconds 10"]

Two machines with 50 ms round trip time; 1,000 messages of 256 B a second in one topic of iroh-gossip. Needs
root, Linux.
"""

from __future__ import annotations

import argparse
import os
import sys
from pathlib import Path

from compare import BINARY, machine, rust_peer
from rows import Row, median
from talk import Home, RustPair, SidecarPair, talk

from lab.net import lab

DELAY_S = 0.025  # each way
RATE = 1_000
MESSAGE_BYTES = 256
LATE_S = 60.0  # a controller that takes each loss for congestion falls far behind
CLASSIC = Path(__file__).with_name("classic.py")
CLASSICS = ("Reno", "Cubic")
GOALS_MS = {0.0: None, 0.01: 250, 0.05: 500}  # largest p99 of the sidecar, by loss rate


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--turns", type=int, default=3)
    parser.add_argument("--seconds", type=float, default=10.0)
    parser.add_argument("--loss", type=float, nargs="+", choices=GOALS_MS, default=list(GOALS_MS))
    parser.add_argument("--classic", nargs="*", choices=CLASSICS, default=CLASSICS, help="none saves minutes")
    options = parser.parse_args()
    print(machine(), flush=True)
    for loss in options.loss:
        goal_ms = GOALS_MS[loss]
        with lab(delay_s=DELAY_S, loss=loss) as net:
            first, second = (net.host(), net.host())
            homes = (Home(first.prefix, first.address), Home(second.prefix, second.address))
            pairs: dict[str, SidecarPair | RustPair] = {"sidecars": SidecarPair(BINARY, homes)}
            if rust := rust_peer():
                pairs["Rust nodes"] = RustPair(rust, homes)
            runs: dict[str, list[dict[str, float]]] = {name: [] for name in pairs}
            work = {"rate": RATE, "size": MESSAGE_BYTES, "seconds": options.seconds}
            for _ in range(options.turns):
                for name, pair in pairs.items():
                    runs[name].append(talk(pair, late_s=LATE_S, **work))
            for name in options.classic:
                pair = SidecarPair(Path(sys.executable), homes, str(CLASSIC), name.lower())
                try:
                    runs[f"with {name}"] = [talk(pair, late_s=LATE_S, **work)]
                except RuntimeError as exc:
                    print(Row(f"{loss:.0%} lost, with {name}", str(exc)), flush=True)
        for name, turns in runs.items():
            p50, p99 = (median(turn[figure] for turn in turns) for figure in ("p50_ms", "p99_ms"))
            worst = max(turn["p99_ms"] for turn in turns)
            value = f"{p50:.0f}, {p99:.0f} (worst {worst:.0f}, n={len(turns)})"
            goal = (f"p99 <= {goal_ms}", p99 <= goal_ms) if goal_ms and name == "sidecars" else ()
            print(Row(f"{loss:.0%} lost, {name}: p50, p99 in ms", value, *goal), flush=True)
    print(f"load at the end {os.getloadavg()[0]:.1f}")


if __name__ == "__main__":
    main()
