"""Local discovery: how soon two sidecars on one link meet, and what an idle one costs.

    make bench-local [ARGS="--runs 30 --seconds 120"]

Needs root: every machine is a network namespace. Runs the frozen binary.
"""

from __future__ import annotations

import argparse
import os
import time
from pathlib import Path

import anyio

from peers.lan import Machine, lan
from peers.sidecar import Json, node

SETTLE_S = 20.0  # the first multicast queries are sent at short intervals


async def meet(here: Machine, there: Machine) -> float:
    """Return the seconds from the second sidecar's start to its first neighbor, found by topic name alone."""
    config: Json = {"net": {}, "enable_dht": False, "enable_local": True}
    async with node(config=config, prefix=here.prefix, frozen=True) as a:
        await a.call("topic.join", topic="a table")
        start = time.perf_counter()
        async with node(config=config, prefix=there.prefix, frozen=True) as b:
            await b.call("topic.join", topic="a table")
            await b.wait("topic.neighbor_up")
            return time.perf_counter() - start


def wake_ups(pid: int) -> int:
    """Return how often the process went to sleep, which is the number of its wake-ups."""
    total = 0
    for task in Path(f"/proc/{pid}/task").iterdir():
        for line in (task / "status").read_text().splitlines():
            if line.startswith("voluntary_ctxt_switches"):
                total += int(line.split()[1])
    return total


def cpu_ms(pid: int) -> float:
    fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    return 1000 * (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def packets(pid: int) -> int:
    """Return how many datagrams were sent from the process's network namespace, on all links."""
    text = Path(f"/proc/{pid}/net/snmp").read_text()
    names, values = (line.split() for line in text.splitlines() if line.startswith("Udp:"))
    v6 = dict(line.split() for line in Path(f"/proc/{pid}/net/snmp6").read_text().splitlines())
    return int(values[names.index("OutDatagrams")]) + int(v6["Udp6OutDatagrams"])


async def idle(machine: Machine, seconds: float, *, enable_local: bool) -> list[float]:
    """Return wake-ups, packets and CPU milliseconds per minute of a sidecar that is alone on its link."""
    config: Json = {"net": {}, "enable_dht": False, "enable_local": enable_local}
    async with node(config=config, prefix=machine.prefix, frozen=True) as host:
        await host.call("topic.join", topic="nobody else is here")
        await anyio.sleep(SETTLE_S)
        pid = host.process.pid  # `ip netns exec` replaces itself by the program
        before = [figure(pid) for figure in (wake_ups, packets, cpu_ms)]
        await anyio.sleep(seconds)
        after = [figure(pid) for figure in (wake_ups, packets, cpu_ms)]
    return [60 * (late - early) / seconds for early, late in zip(before, after, strict=True)]


async def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--runs", type=int, default=10)
    parser.add_argument("--seconds", type=float, default=120)
    options = parser.parse_args()
    with lan("a", "b") as room:
        took = sorted([await meet(room["a"], room["b"]) for _ in range(options.runs)])
        median, worst = took[len(took) // 2], took[-1]
        print(
            f"exec to first neighbour: median {median:.2f} s, worst {worst:.2f} s of {len(took)} runs (1 s)"
        )
        for enable_local in (True, False):
            figures = await idle(room["a"], options.seconds, enable_local=enable_local)
            print(
                "alone, enable_local {}: per minute {:.0f} wake-ups, {:.1f} packets, {:.0f} ms CPU".format(
                    str(enable_local).lower(), *figures
                )
            )


if __name__ == "__main__":
    anyio.run(main)
