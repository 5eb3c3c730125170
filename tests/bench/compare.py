"""`make bench`: what the transport costs, compared with the alternatives in the same run. Linux.

    python tests/bench/compare.py [--quick] [--binary FILE] [--against CHECKOUT]

Variants run in turns and every ratio is formed within one turn, so that load on the machine affects all of
them. The printed value is the median of the ratios, with their range. CPU time is the figure that load
disturbs least.

`wheel` is the Rust endpoint of PyPI's iroh (see transports.py), `stock` is our endpoint with every packet
processed by aioquic, `rust` is a native iroh-gossip node, if tests/peers/iroh-peer was built with `cargo
build --release`. `make bench-check` compares the rows with budgets.toml.
"""

import argparse
import os
import platform
from collections.abc import Callable, Iterator
from pathlib import Path

from rows import Row, median, table
from scenarios import Variant, hub, in_turns, stream
from talk import LATE_S, RustPair, SidecarPair, alternate, figures_of

ROOT = Path(__file__).parents[2]
BINARY = ROOT / "dist" / "kukuri-sidecar" / "kukuri-sidecar"
Runs = dict[str, list[dict[str, float]]]

OURS, STOCK = Variant("ours"), Variant("stock", limits={"has_fast_paths": False})
WHEEL = Variant("wheel", kind="wheel", uvloop=True)


def main() -> None:
    parser = argparse.ArgumentParser(
        description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument(
        "--quick", action="store_true", help="few and short turns: does the bench itself work?"
    )
    parser.add_argument("--binary", type=Path, default=BINARY, help="the frozen sidecar for host to host")
    parser.add_argument("--against", type=Path, metavar="CHECKOUT", help="another checkout's endpoint too")
    arguments = parser.parse_args()
    print(machine(), flush=True)
    rows = []
    for row in measure(arguments.quick, arguments.binary, arguments.against):
        print(row, flush=True)
        rows.append(row)
    print(f"\n{table(rows)}\n\nload at the end {os.getloadavg()[0]:.1f}")


def measure(is_quick: bool, binary: Path, against: Path | None = None) -> Iterator[Row]:
    """Run all measurements; yields one row per figure."""
    other = [Variant("against", sources=against / "sidecar")] if against else []
    yield from streams([OURS, STOCK, *other], is_quick)
    yield from hubs([OURS, *other], is_quick)
    yield from hosts(binary, is_quick)


def streams(variants: list[Variant], is_quick: bool) -> Iterator[Row]:
    # Single turns differ by a factor of two on shared cores, so the median needs many.
    turns, count = (2, 4_000) if is_quick else (31, 20_000)
    runs = in_turns([*variants, WHEEL], turns, stream, size=1024, count=count)
    for variant in variants:
        name = variant.name
        yield _ratio(f"stream, 1 KiB: {name}, rate", runs, name, "per_s")
        yield _ratio(f"stream, 1 KiB: {name}, CPU", runs, name, "cpu_us")
    yield _plain("stream, 1 KiB: wheel", runs["wheel"], "per_s", "cpu_us")


def hubs(
    variants: list[Variant], is_quick: bool, between: Callable[[], None] = lambda: None
) -> Iterator[Row]:
    turns, seconds = (1, 1.0) if is_quick else (9, 2.0)
    runs = in_turns([*variants, WHEEL], turns, hub, between, rate=1_000, size=256, seconds=seconds)
    yield _spread("hub 1 -> 5, 1,000 x 256 B: % of a core", runs["ours"], "core_percent")
    yield _spread("hub 1 -> 5, 1,000 x 256 B: p99, ms", runs["ours"], "p99_ms")
    for variant in variants:
        yield _ratio(f"hub 1 -> 5, 1,000 x 256 B: {variant.name}, CPU", runs, variant.name, "core_percent")
    yield _plain("hub 1 -> 5, 1,000 x 256 B: wheel", runs["wheel"], "core_percent", "p50_ms", "p99_ms")


def hosts(binary: Path, is_quick: bool, between: Callable[[], None] = lambda: None) -> Iterator[Row]:
    if not binary.exists():
        yield Row("host to host", "not measured: run make binary")
        return
    pairs: dict[str, SidecarPair | RustPair] = {"ours": SidecarPair(binary)}
    if rust := rust_peer():
        pairs["rust"] = RustPair(rust)
    turns = alternate(pairs, 1 if is_quick else 7, rate=1_000, size=256, late_s=LATE_S, between=between)
    runs: Runs = {name: [*map(figures_of, own)] for name, own in turns.items()}
    yield _spread("host to host, 1,000/s x 256 B: p50, ms", runs["ours"], "p50_ms")
    yield _spread("host to host, 1,000/s x 256 B: p99, ms", runs["ours"], "p99_ms")
    for name in pairs:
        yield _plain(f"host to host, 1,000/s x 256 B: {name}", runs[name], "p50_ms", "p99_ms", "cpu_us")


def _ratio(name: str, runs: Runs, variant: str, figure: str) -> Row:
    """Return the variant's figure divided by the wheel's figure of the same turn."""
    turns = zip(runs[variant], runs["wheel"], strict=True)
    ratios = sorted(ours[figure] / theirs[figure] for ours, theirs in turns)
    own = median(run[figure] for run in runs[variant])
    spread = f"({ratios[0]:.2f}-{ratios[-1]:.2f}, n={len(ratios)})"
    value = f"{median(ratios):.2f} x wheel {spread}, {own:,.0f} {figure}"
    return Row(name, value, figures={"ratio": median(ratios), figure: own})


def _spread(name: str, runs: list[dict[str, float]], figure: str) -> Row:
    values = sorted(run[figure] for run in runs)
    value = f"{median(values):.1f} ({values[0]:.1f}-{values[-1]:.1f}, n={len(values)})"
    return Row(name, value, figures={figure: median(values)})


def _plain(name: str, runs: list[dict[str, float]], *figures: str) -> Row:
    middles = {figure: median(run[figure] for run in runs) for figure in figures}
    return Row(
        name, "  ".join(f"{figure} {value:,.1f}" for figure, value in middles.items()), figures=dict(middles)
    )


def rust_peer() -> Path | None:
    """Return the release build of tests/peers/iroh-peer, or None."""
    cache = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache")
    target = Path(os.environ.get("CARGO_TARGET_DIR") or cache / "kukuri-sidecar" / "cargo-target")
    program = target / "release" / "iroh-peer"
    return program if program.exists() else None


def machine() -> str:
    """Describe this machine and its current load."""
    model = "unknown processor"
    for line in Path("/proc/cpuinfo").read_text().splitlines():
        if line.startswith("model name"):
            model = line.partition(":")[2].strip()
            break
    system = f"Linux {platform.release()}, Python {platform.python_version()}"
    return f"{os.cpu_count()} x {model}, {system}, load {os.getloadavg()[0]:.1f}"


if __name__ == "__main__":
    main()
