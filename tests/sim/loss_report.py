"""`make loss`: delivery times over a lossy path, compared with Reno and Cubic.

Deterministic except for key material. One stream, messages of 512 bytes over 20 Mbit/s, 50 ms and a queue of
100 ms, on a virtual clock with the production endpoints. Then the shares of competing flows in the same
queue, and transfers over slow, shallow and reordering lines.
"""

from __future__ import annotations

import argparse
from math import inf

from kits.quic_flows import transfer
from kukuri_sidecar.proto.quic.congestion import NAME
from proto.quic.test_congestion import delivery_times, rates

CASES = ((0.0, 1_000, 5), (0.01, 1_000, 10), (0.05, 1_000, 10), (0.2, 100, 20))
RIVALS = ((NAME, NAME), (NAME, "cubic"), ("cubic", "cubic"))
# Each line's number of flows, then the arguments of ``transfer``.
LINES = {
    "1 Mbit/s, buffer 4 s": (3, (1e6, 0.04, 4, 180), {"apart_s": 7}),
    "2 Mbit/s, buffer 20 ms": (1, (2e6, 0.04, 0.02, 20), {}),
    "10 Mbit/s, 17 % 15 ms late": (1, (10e6, 0.04, 0.1, 5), {"late_share": 0.17, "late_s": 0.015}),
    "10 Mbit/s, 3 % loss": (1, (10e6, 0.05, 0.1, 5), {"loss": 0.03}),
    "128 kbit/s, endless buffer": (1, (128e3, 0.1, inf, 90), {}),
    "64 kbit/s, RTT 2.5 s, 5 % loss": (3, (64e3, 2.5, 4, 200), {"loss": 0.05}),
    "30 kbit/s, RTT 0.7 s": (3, (30e3, 0.7, 4, 200), {}),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=3)
    seeds = range(1, parser.parse_args().seeds + 1)
    print("| loss | messages/s | controller | delivered | p50 ms | p99 ms (each seed) |")
    print("|---|---|---|---|---|---|")
    for loss, rate, seconds in CASES:
        for controller in (NAME, "cubic", "reno"):
            runs = [
                delivery_times(controller, loss=loss, rate=rate, seconds=seconds, seed=seed) for seed in seeds
            ]
            total = sum(map(len, runs))
            arrived = sum(time < inf for run in runs for time in run) / total
            p50 = sorted(time for run in runs for time in run)[total // 2]
            p99 = ", ".join(f"{run[int(0.99 * len(run))] * 1e3:,.0f}" for run in runs)
            print(
                f"| {loss:.0%} | {rate} | {controller} | {arrived:.1%} | {p50 * 1e3:,.0f} | {p99} |",
                flush=True,
            )
    print("\n| two flows, queue | Mbit/s of 20 | dropped |\n|---|---|---|")
    for queue_s in (0.1, 0.02):
        for pair in RIVALS:
            shares, dropped = rates(*pair, queue_s=queue_s)
            both = " : ".join(f"{share:.1f}" for share in shares)
            print(f"| {' and '.join(pair)}, {queue_s * 1e3:.0f} ms | {both} | {dropped:.1%} |", flush=True)
    print("\n| line | flows | used | median queue s | sent / delivered |\n|---|---|---|---|---|")
    for name, (count, line, options) in LINES.items():
        for controller in (NAME, "cubic"):
            got = transfer(*line, flows=(controller,) * count, **options)
            figures = f"{got.used:.0%} | {got.queue_s:.2f} | {got.sent_ratio:.2f}"
            print(f"| {name} | {count} {controller} | {figures} |", flush=True)


if __name__ == "__main__":
    main()
