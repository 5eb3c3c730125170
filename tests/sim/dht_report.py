"""``python -m sim.dht_report``: figures of the production DHT core beside those of the Rust policy.

The Rust policy is that of pubky mainline: query all of the closest 20 at once, with a timeout of 2 s each. It
was simulated with the same model. Every part runs in a separate process, so that its memory use per node can
be measured.
"""

from __future__ import annotations

import argparse
import time
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from dataclasses import dataclass
from functools import partial
from multiprocessing import get_context

from sim.dht_scenarios import Churn, Figures, churn, look_up, publish, settled, surround

DEAD = (0.0, 0.2, 0.6)
GROWTH_DEAD = 0.2
SYBILS, SYBIL_ITEMS = 200, 10
# share of dead nodes -> first p50/p95, complete p50/p95 (s), queries; simulated with 10,000 nodes
RUST = {
    0.0: (0.17, 0.25, 0.67, 0.98, 118),
    0.2: (0.19, 0.30, 2.22, 2.31, 120),
    0.6: (0.29, 0.48, 2.36, 2.59, 119),
}
HEADING = "  nodes  dead    found   first p50/p95   complete p50/p95   queries   KiB/node"


@dataclass(frozen=True, slots=True)
class Row:
    """Lookups in one network with a given share of dead nodes."""

    found: float
    first_s: tuple[float, float]
    took_s: tuple[float, float]
    questions: float

    @classmethod
    def of(cls, figures: Figures) -> Row:
        """Summarise the figures."""
        first_s = figures.first_s(50), figures.first_s(95)
        return cls(figures.found, first_s, (figures.took_s(50), figures.took_s(95)), figures.questions)


@dataclass(frozen=True, slots=True)
class Network:
    """Results for one network size."""

    nodes: int
    node_kib: float
    rows: dict[float, Row]
    sybils_found: float
    cpu_s: float


def measure(nodes: int, seed: int, items: int, is_byte_level: bool) -> Network:
    """Build a network, measure lookups with more and more dead nodes, then surround some keys with Sybils."""
    started = time.process_time()
    sim, _ = settled(nodes, seed, is_byte_level=is_byte_level)
    published, _ = publish(sim, items)
    rows = {dead: Row.of(look_up(sim, published, dead)) for dead in DEAD}
    surrounded = published[:SYBIL_ITEMS]
    for item in surrounded:
        surround(sim, item.target, SYBILS)
    sybils_found = look_up(sim, surrounded * 5, 0.0).found
    return Network(nodes, sim.node_bytes / 1024, rows, sybils_found, time.process_time() - started)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--nodes", type=int, nargs="+", default=[1_000, 10_000, 50_000])
    parser.add_argument("--items", type=int, default=200, help="published, and each looked up, per network")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--bytes", action="store_true", help="exchange datagrams, not messages: 3x the time")
    parser.add_argument("--churn-hours", type=float, default=6.0, help="0 leaves the churn run out")
    parser.add_argument("--churn-nodes", type=int, default=200)
    arguments = parser.parse_args()

    print(HEADING)
    with ProcessPoolExecutor(1, get_context("spawn"), max_tasks_per_child=1) as processes:
        run = partial(measure, seed=arguments.seed, items=arguments.items, is_byte_level=arguments.bytes)
        networks = []
        for network in processes.map(run, arguments.nodes):
            networks.append(network)
            for dead, row in network.rows.items():
                print_row(f"{network.nodes:7,}", dead, row, f"{network.node_kib:8.1f}")
            print(f"         {SYBILS} Sybils around each key: {network.sybils_found:.1%} found;"
                  f" {network.cpu_s:.0f} s CPU in all", flush=True)  # fmt: skip
        for dead, (f50, f95, c50, c95, questions) in RUST.items():
            print_row("   Rust", dead, Row(1.0, (f50, f95), (c50, c95), questions), "  and pings")
        print_growth(networks)
        if arguments.churn_hours:
            run_churn = partial(churn, nodes=arguments.churn_nodes, hours=arguments.churn_hours)
            print_churn(processes.submit(run_churn, arguments.seed).result(), arguments.churn_hours)


def print_row(name: str, dead: float, row: Row, more: str) -> None:
    first, complete = (f"{p50:.2f} / {p95:.2f} s" for p50, p95 in (row.first_s, row.took_s))
    print(
        f"{name}  {dead:4.0%}   {row.found:6.1%}   {first}   {complete:>16}   {row.questions:7.1f}   {more}"
    )


def print_growth(networks: Sequence[Network]) -> None:
    small, large = networks[0], networks[-1]
    before, after = small.rows[GROWTH_DEAD], large.rows[GROWTH_DEAD]
    if small.nodes < large.nodes:
        print(
            f"{large.nodes / small.nodes:.0f} times the nodes, {GROWTH_DEAD:.0%} dead:"
            f" {after.questions / before.questions:.2f} times the queries,"
            f" {after.took_s[0] / before.took_s[0]:.2f} times the time to complete,"
            f" {large.node_kib / small.node_kib:.2f} times the memory of a node",
            flush=True,
        )


def print_churn(result: Churn, hours: float) -> None:
    print(
        f"{hours:.0f} h of churn, half-life 1 h: {result.share:.2%} of {result.lookups} look-ups found,"
        f" {result.deaths} deaths, {result.datagrams_per_node_s:.2f} datagrams a second and node"
    )


if __name__ == "__main__":
    main()
