"""``python -m sim.gossip_plots FILE.png``: delivery over time after a mass failure, beside Rust's."""

from __future__ import annotations

import sys
from functools import partial
from statistics import mean

import matplotlib as mpl
from matplotlib.axes import Axes

from sim.gossip_report import FAILURE_TIMES, SPEC_FAILURE
from sim.gossip_scenarios import kill, settled
from sim.kernel import in_a_copy

mpl.use("Agg")

COUNT = 1_000
KILLED = (0.8, 0.9, 0.95)
KILL_TIMES_S = (0.0, 0.25, 0.5, 0.75, 1.0, 1.5, 2.0, 2.5, 3.0, 4.0, 5.0, 6.0, 8.0, 10.0)
SEEDS = range(3)  # each line is the mean of these swarms
OURS, RUST = "#1f5fa8", "#c9772b"
INK, PALE = "#333333", "#dddddd"


def after_deaths() -> list[list[float]]:
    """Return for each of ``KILLED`` the share of live nodes that got each message of ``KILL_TIMES_S``."""
    swarms = [settled(COUNT, seed) for seed in SEEDS]
    lines = []
    for killed in KILLED:
        runs = [in_a_copy(partial(kill, sim, killed, KILL_TIMES_S)).delivery for sim in swarms]
        lines.append([mean(run[at] for run in runs) for at in KILL_TIMES_S])
    return lines


def draw(path: str) -> None:
    """Run the simulations and save one picture."""
    from matplotlib import pyplot as plt

    mpl.rcParams.update({"font.size": 10, "axes.titlesize": 11, "text.color": INK, "axes.labelcolor": INK})
    figure, panels = plt.subplots(1, len(KILLED), figsize=(10, 3.6), sharey=True, layout="constrained")
    for axes, killed, ratios in zip(panels, KILLED, after_deaths(), strict=True):
        recorded = [100 * ratio for ratio in SPEC_FAILURE[killed]]
        axes.plot(FAILURE_TIMES, recorded, "o--", color=RUST, label="iroh-gossip 0.101, recorded")
        axes.plot(KILL_TIMES_S, [100 * ratio for ratio in ratios], color=OURS, label="kukuri-sidecar", lw=2.2)
        dress(axes, f"{killed:.0%} of {COUNT:,} nodes killed")
    panels[0].set_ylabel("heard by, % of the living")
    panels[0].legend(frameon=False, loc="lower right")
    figure.supxlabel("message sent so many seconds after the failure", fontsize=10)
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
