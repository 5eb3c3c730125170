"""`make sim ONLY=steady`: steady messages beside their goals and the figures of 0.11.0. Fails on a miss."""

from __future__ import annotations

import sys
from dataclasses import replace
from statistics import mean

from sim.steady import MOST_COPIES, MOST_DELAY, MOST_FLOODED, TRICKS, Load, flood, measure

# No rule was tuned to the seeds from these on.
FIRST_SEED, FIRST_TROUBLED_SEED = 1_000, 2_000
CALM_SEEDS = 3
CALM = (
    Load(6, 1, 50),
    Load(6, 2, 100),
    Load(6, 6, 300),
    Load(20, 5, 50),
    Load(20, 20, 300),
    Load(50, 50, 50),
    Load(50, 1, 100),
    Load(50, 50, 300, measured_s=3.0),
    Load(7, 1, 50, is_signed=True, neighbors=6, measured_s=9.0),
    Load(7, 1, 300, is_signed=True, neighbors=6),
)
# Reports are the larger cost here, so these rows have no goal for their bytes.
SLOW_AUTHORS = (Load(6, 1, 10, is_signed=True), Load(6, 6, 50, is_signed=True))

TROUBLES = {
    "2 drop messages": {"droppers": 2, "warm_s": 0.0},
    "2 crash, noticed": {"crashes": 2, "notice_s": 0.05},
    "2 crash, unnoticed": {"crashes": 2, "notice_s": 15.0},
    "3 plain peers": {"plain": 3},
}
# Few messages meet a trouble in a slow room, so it takes more seeds.
ROOMS = {
    "slow": (Load(12, 2, 10), 30),
    "signed": (Load(12, 2, 30, is_signed=True), 6),
    "busy": (Load(12, 4, 120), 6),
}
# The mean and the p99 of the delay in ms, with the sidecar of 0.11.0 on the same seeds.
BEFORE = {
    ("2 drop messages", "slow"): (70, 906),
    ("2 drop messages", "signed"): (61, 364),
    ("2 drop messages", "busy"): (62, 719),
    ("2 crash, noticed", "slow"): (36, 62),
    ("2 crash, noticed", "signed"): (36, 59),
    ("2 crash, noticed", "busy"): (51, 205),
    ("2 crash, unnoticed", "slow"): (51, 512),
    ("2 crash, unnoticed", "signed"): (41, 148),
    ("2 crash, unnoticed", "busy"): (54, 214),
    ("3 plain peers", "slow"): (43, 89),
    ("3 plain peers", "busy"): (55, 213),
}
NOISE = 1.1  # Other moments of renewal move these means by so much.


def calm() -> int:
    """Print the worst seed of each room without trouble, and return how many miss a goal."""
    print("members  authors  a second    p99 ms  shortest  copies")
    misses = 0
    for load in (*CALM, *SLOW_AUTHORS):
        runs = [measure(load, FIRST_SEED + n) for n in range(CALM_SEEDS)]
        slowest = max(runs, key=lambda run: round(run.p99_ms / run.shortest_p99_ms, 3))
        copies = max(run.copies for run in runs)
        has_goal = load in CALM and load.members <= 7
        misses += _row(
            f"{load.members:7} {load.authors:8} {load.per_s:9} {slowest.p99_ms:9.0f}"
            f" {slowest.shortest_p99_ms:9.0f} {copies:7.2f}{'  signed' * load.is_signed}",
            slowest.p99_ms > MOST_DELAY * slowest.shortest_p99_ms or (has_goal and copies > MOST_COPIES),
        )
    return misses


def troubled() -> int:
    """Print the mean of the seeds for each trouble, and return how many delay more than with 0.11.0."""
    print("\n12 members                   mean ms  0.11.0  p99 ms  0.11.0  copies")
    misses = 0
    for trouble, changes in TROUBLES.items():
        for room, (load, seeds) in ROOMS.items():
            if load.is_signed and "plain" in changes:
                continue
            runs = [measure(replace(load, **changes), FIRST_TROUBLED_SEED + n) for n in range(seeds)]
            mean_ms, p99_ms = mean(run.mean_ms for run in runs), mean(run.p99_ms for run in runs)
            mean_before, p99_before = BEFORE[trouble, room]
            misses += _row(
                f"{trouble:20}{room:8}{mean_ms:8.0f}{mean_before:8}{p99_ms:8.0f}{p99_before:8}"
                f"{mean(run.copies for run in runs):8.2f}",
                mean_ms > NOISE * mean_before or p99_ms > NOISE * p99_before,
            )
    return misses


def floods() -> int:
    """Print what a stranger's flood costs, and return how many of its tricks escape the limits."""
    print("\na stranger's flood names                 payloads per delivery")
    costs = {trick: flood(trick, FIRST_SEED) for trick in TRICKS}
    return sum(_row(f"{trick:40}{cost:6.2f}", cost > MOST_FLOODED) for trick, cost in costs.items())


def _row(text: str, is_miss: bool) -> bool:
    print(text + "  MISSED" * is_miss, flush=True)
    return is_miss


if __name__ == "__main__":
    sys.exit(1 if calm() + troubled() + floods() else 0)
