"""``python -m sim.gossip_report --nodes 100 1000``: our gossip beside the figures of Rust, as a table.

Run with ``PYTHONPATH=sidecar:tests``. First iroh-gossip's own scenarios with its seeds and statistics, then
scenarios that it does not simulate: mass failure, partition, churn, a join flood. With more than a thousand
nodes only one seed runs: a scenario of 10,000 takes minutes.
"""

from __future__ import annotations

import argparse
import os
import time
from functools import partial
from statistics import mean

from sim.gossip_costs import cpu_per_message_us, ihave_flood
from sim.gossip_scenarios import churn, join_flood, kill, partition, settled
from sim.gossip_sim import RUST, UPSTREAM_SEEDS, run_scenario
from sim.kernel import in_a_copy

# The same code with other random numbers, all four seeds: mean number of neighbors after bootstrap.
RUST_ACTIVE = {20: 4.35, 100: 4.28, 1000: 4.21}
MAX_REPEATED_NODES = 1_000
# iroh-gossip's state machines after killing a share of 1,000 nodes: delivery of single messages at 0, 1, 2, 4
# and 30 s.
SPEC_FAILURE = {
    0.3: (1.0, 1.0, 1.0, 1.0, 1.0),
    0.5: (0.992, 1.0, 1.0, 1.0, 1.0),
    0.8: (0.005, 0.985, 0.998, 1.0, 1.0),
    0.9: (0.0, 0.737, 0.909, 0.995, 0.995),
    0.95: (0.0, 0.245, 0.122, 0.5, 0.63),
}
FAILURE_TIMES = (0.0, 1.0, 2.0, 4.0, 30.0)
FAILURE_SEEDS = range(3)
FLOOD_SEEDS = range(5)
MAX_BURST_NODES = 200  # every node sends, so the deliveries per round grow with the square of this number
BURST_ROUNDS = 5


def scenarios(nodes: list[int]) -> None:
    """Print iroh-gossip's three scenarios."""
    print("scenario  nodes  code         RMR    LDH   duration  missed  neighbors")
    for scenario in ("single", "multi", "all"):
        for count in nodes:
            if scenario == "all" and count > MAX_BURST_NODES:
                continue
            seeds = UPSTREAM_SEEDS[: 4 if count < 1_000 else 2 if count == 1_000 else 1]
            if (rust := RUST.get((scenario, count))) is not None:
                _row(scenario, count, "Rust", *rust, 0.0, RUST_ACTIVE[count])
            rounds = BURST_ROUNDS if scenario == "all" and count > 20 else 30
            runs = [run_scenario(scenario, count, seed, rounds)[1] for seed in seeds]
            _row(
                scenario,
                count,
                "ours",
                mean(f.rmr for f in runs),
                mean(f.ldh for f in runs),
                1000 * mean(f.duration_s for f in runs),
                mean(f.missed for f in runs),
                mean(f.mean_active for f in runs),
            )


def failures(count: int) -> None:
    """Print delivery after mass failures; each swarm settles once and is then killed in five ways."""
    print(f"\nkilled of {count:5}  code          0 s    1 s    2 s    4 s   30 s  largest part  neighbors")
    if count == 1_000:
        for killed, spec in SPEC_FAILURE.items():
            print(f"{killed:11.0%}      Rust      ", *(f"{ratio:6.3f}" for ratio in spec))
    runs = {}
    for seed in FAILURE_SEEDS if count <= MAX_REPEATED_NODES else (0,):
        sim = settled(count, seed)
        for killed in SPEC_FAILURE:
            failure = in_a_copy(partial(kill, sim, killed, FAILURE_TIMES))
            runs.setdefault(killed, []).append(failure)
    for killed, found in runs.items():
        ratios = [f"{mean(run.delivery[at] for run in found):6.3f}" for at in FAILURE_TIMES]
        part, active = mean(r.largest_part for r in found), mean(r.mean_active for r in found)
        print(f"{killed:11.0%}      ours      ", *ratios, f"{part:12.3f} {active:10.2f}", flush=True)


def partitions(largest: int) -> None:
    """Print how split swarms merge again."""
    print("\npartition                            peers       whole after        Joins  probes")
    for count, split_s in ((10, 1_800.0), (30, 1_800.0), (200, 120.0)):
        for name, plain in (("ours", 0.0), ("20 % probe", 0.8)):
            runs = [partition(count, split_s, seed, limit_s=120.0, plain=plain) for seed in FAILURE_SEEDS]
            times = " ".join(
                "never" if r.healed_after_s is None else f"{r.healed_after_s:.0f} s" for r in runs
            )
            joins, probes = mean(r.joins for r in runs), mean(r.probes for r in runs)
            what = f"{count} nodes, halves for {split_s:.0f} s"
            print(f"{what:36} {name:11} {times:18} {joins:5.1f} {probes:7.1f}", flush=True)
    result = partition(largest, 1_800.0, seed=0, limit_s=120.0, split_every_s=60.0)
    healed = "never" if result.healed_after_s is None else f"{result.healed_after_s:.0f} s"
    what = f"{largest} nodes, halves for 1800 s"
    print(f"{what:36} ours        {healed:18} {result.joins:5.1f} {result.probes:7.1f}", flush=True)


def disorder(count: int) -> None:
    """Print delivery under churn, and to a peer under a join flood."""
    minutes = 10.0 if count <= MAX_REPEATED_NODES else 2.0
    print(f"\nchurn, {minutes:2.0f} minutes                    worst    mean  neighbors  isolated")
    for per_minute in (0.01, 0.1):
        result = churn(count, per_minute, minutes, 0)
        what = f"{count} nodes, {per_minute:.0%} a minute"
        print(
            f"{what:36}{result.worst:6.3f} {result.mean:7.4f} {result.mean_active:10.2f} {result.isolated:9}",
            flush=True,
        )


def floods(largest: int) -> None:
    """Print the effect of a flood of joining peers on one peer's neighbors."""
    print("\njoin flood, one minute               honest neighbors: worst   mean  >= 2   delivery")
    for honest, strangers in ((100, 200), (max(1_000, largest), 4_000)):
        seeds = FLOOD_SEEDS if honest <= MAX_REPEATED_NODES else (0,)
        runs = [join_flood(honest, strangers, 60.0, seed) for seed in seeds]
        what = f"{honest} nodes, {strangers} strangers"
        print(
            f"{what:36}{min(r.worst_honest for r in runs):24}"
            f" {mean(r.mean_honest for r in runs):6.2f} {mean(r.safe for r in runs):6.1%}"
            f" {mean(r.delivery for r in runs):9.3f}",
            flush=True,
        )


def costs() -> None:
    """Print the cost of a flood of announcements and of a message for one node."""
    flood = ihave_flood(1_000_000)
    print(
        f"\na million false announcements in a minute: at most {flood.grown_bytes / 2**20:.1f} MiB more,"
        f" {flood.delivered:.1%} of the honest messages delivered, {flood.asked} Grafts sent"
    )
    for size in (200, 4_000):
        cpu_us = min(cpu_per_message_us(size, 4) for _ in range(3))
        print(f"a message of {size} bytes, decoded, hashed and passed on to 4: {cpu_us:.1f} us of CPU")


def _row(
    scenario: str,
    count: int,
    policy: str,
    rmr: float,
    ldh: float,
    duration_ms: float,
    missed: float,
    active: float,
) -> None:
    print(
        f"{scenario:8} {count:6}  {policy:10} {rmr:6.3f} {ldh:6.1f} {duration_ms:7.0f} ms"
        f" {missed:7.1f} {active:10.2f}",
        flush=True,
    )


def main() -> None:
    """Parse the command line and print the tables."""
    parser = argparse.ArgumentParser(prog="python -m sim.gossip_report", description=__doc__)
    parser.add_argument("--nodes", type=int, nargs="+", default=[100, 1000])
    arguments = parser.parse_args()
    started = time.process_time()
    scenarios(arguments.nodes)
    largest = max(arguments.nodes)
    failures(largest)
    partitions(largest)
    disorder(min(arguments.nodes))
    floods(largest)
    costs()
    used = time.process_time() - started + sum(os.times()[2:4])  # includes the child processes
    print(f"\n{used:.0f} s of CPU")


if __name__ == "__main__":
    main()
