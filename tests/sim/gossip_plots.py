"""``python -m sim.gossip_plots FILE.png``: delivery over time after a mass failure and after a partition."""

from __future__ import annotations

import sys
from functools import partial
from statistics import mean

import matplotlib as mpl
from matplotlib.axes import Axes

from kukuri_sidecar.proto.gossip.config import UPSTREAM, GossipCoreConfig
from sim.gossip_scenarios import kill, partition, settled
from sim.kernel import in_a_copy

mpl.use("Agg")

COUNT = 1_000
KILLED = (0.8, 0.9, 0.95)
KILL_TIMES_S = (0.0, 0.25, 0.5, 0.75, 1.0, 1.5, 2.0, 2.5, 3.0, 4.0, 5.0, 6.0, 8.0, 10.0)
SPLIT = (30, 1_800.0)  # nodes, seconds of separation
SPLIT_SHOWN_S = 10.0
SEEDS = range(3)  # each line is the mean of these swarms
POLICIES = {"iroh-gossip 0.101": (UPSTREAM, "#c9772b"), "kukuri-sidecar": (GossipCoreConfig(), "#1f5fa8")}
INK, PALE = "#333333", "#dddddd"

Line = tuple[list[float], list[float]]


def after_deaths(config: GossipCoreConfig) -> list[Line]:
    """Return for each of ``KILLED`` the send times and the share of live nodes that got each message."""
    swarms = [settled(COUNT, seed, config) for seed in SEEDS]
    lines = []
    for killed in KILLED:
        runs = [in_a_copy(partial(kill, sim, killed, KILL_TIMES_S)).delivery for sim in swarms]
        lines.append((list(KILL_TIMES_S), [mean(run[at] for run in runs) for at in KILL_TIMES_S]))
    return lines


def after_partition(config: GossipCoreConfig) -> Line:
    """Return the same for two halves that can reach each other again."""
    runs = [partition(*SPLIT, seed, config, limit_s=SPLIT_SHOWN_S).delivery for seed in SEEDS]
    times = [float(second) for second in range(int(SPLIT_SHOWN_S) + 1)]
    # A swarm that has merged stays merged, so its run ends there.
    return times, [mean(run[min(i, len(run) - 1)][1] for run in runs) for i in range(len(times))]


def draw(path: str) -> None:
    """Run the simulations with both policies and save one picture."""
    from matplotlib import pyplot as plt

    mpl.rcParams.update({"font.size": 10, "axes.titlesize": 11, "text.color": INK, "axes.labelcolor": INK})
    figure, panels = plt.subplots(1, 4, figsize=(12, 3.6), sharey=True, layout="constrained")
    for name, (config, colour) in POLICIES.items():
        lines = [*after_deaths(config), after_partition(config)]
        for axes, (times, ratios) in zip(panels, lines, strict=True):
            axes.plot(times, [100 * ratio for ratio in ratios], color=colour, label=name, lw=2.2)
    count, split_s = SPLIT
    titles = [f"{killed:.0%} of {COUNT:,} nodes killed" for killed in KILLED]
    titles.append(f"{count} nodes, halves apart for {split_s / 60:.0f} min")
    for axes, title in zip(panels, titles, strict=True):
        dress(axes, title)
    panels[0].set_ylabel("heard by, % of the living")
    panels[0].legend(frameon=False, loc="lower right")
    figure.supxlabel(
        "message sent so many seconds after the failure, or after the network healed", fontsize=10
    )
    figure.savefig(path, dpi=100)


def dress(axes: Axes, title: str) -> None:
    """Remove superfluous lines from a panel's frame."""
    axes.set_title(title, loc="left")
    axes.set(xlim=(0, 10), ylim=(-2, 104), xticks=range(0, 11, 2), yticks=range(0, 101, 25))
    axes.grid(axis="y", color=PALE, lw=0.8)
    axes.set_axisbelow(True)
    axes.spines[["top", "right", "left"]].set_visible(False)
    axes.tick_params(length=0, colors=INK)


if __name__ == "__main__":
    draw(sys.argv[1])
    print(f"wrote {sys.argv[1]}")
