"""Two sidecars that know only a topic's name, behind routers, beside the last release. Linux, root.

    make nat ARGS="--parts names apart"

``names``: every pair of routers; the row joins first, the column right after it. ``apart``: two homes that
start some time apart, a newcomer to a settled swarm, and the DHT queries of a quiet topic.
Each pair has its own hosts, processes and topic.
A time runs from the second ``initialize`` until each has the other's first message.
"""

from __future__ import annotations

import time
from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from itertools import product
from math import inf
from statistics import fmean

import anyio
from rows import Row, quantile

from lab.internet import internet
from lab.nat import is_passable
from lab.net import Lab
from peers import released
from peers.sidecar import Json, Sidecar, command, sidecar

RTT_S = 0.04
DHT_NODES = 24  # more than the 20 that store an item
PATIENCE_S = 30.0  # for the first messages
DIRECT_S = 10.0  # for a direct path after them
PARALLEL_PAIRS = 4
GAPS_S = (240, 60, 35, 5)
LIMIT_S = 10.0
AWAY_S = 100
SWARM = 5  # more than the roster lists
SETTLE_S, QUIET_S = 120.0, 120.0
VERSIONS = ("ours", "released")


@dataclass(frozen=True)
class Outcome:
    """``seconds`` is infinite when the two did not meet."""

    seconds: float
    path: str = ""

    def __str__(self) -> str:
        return f"{self.path} {self.seconds:.1f} s" if self.path else "not met"


class Pairs:
    """Starts sidecars one at a time, so that the imports of many do not slow down those that are timed."""

    def __init__(self, net: Lab) -> None:
        self._net = net
        self._lines = {"ours": command(), "released": released.command()}
        self._starting = anyio.Lock()

    @asynccontextmanager
    async def start(self, version: str, router: str) -> AsyncIterator[Sidecar]:
        await self._starting.acquire()
        async with sidecar(line=self._lines[version], prefix=self._net.host(nat=router).prefix) as one:
            await one.call("events.subscribe", types=["node.changed"])
            self._starting.release()
            yield one

    @asynccontextmanager
    async def meet(
        self,
        versions: Sequence[str],
        routers: Sequence[str],
        config: Json,
        gap_s: float = 0.0,
        *,
        returns: bool = False,
    ) -> AsyncIterator[tuple[Outcome, Sidecar, Sidecar]]:
        """Let two sidecars meet; they run until the block ends.

        ``returns``: the second was in the topic before, so the first has already dialled it in vain.
        """
        async with self.start(versions[0], routers[0]) as one, self.start(versions[1], routers[1]) as two:
            name = f"topic {one.process.pid}"
            if returns:
                left = await enter(two, config, name)
                await anyio.sleep(LIMIT_S)
                await two.call("topic.leave", topic_id=left)
            await enter(one, config, name)
            await anyio.sleep(gap_s)
            began = time.perf_counter()
            topic_id = await enter(two, config, name)
            outcome = Outcome(inf)
            with anyio.move_on_after(PATIENCE_S + gap_s * returns):
                for each in (one, two):
                    await each.wait("topic.state", inf, state="joined")
                    await each.publish(topic_id, each.endpoint_id.encode())
                for each in (one, two):
                    await each.wait_messages(topic_id, 1, inf)
                outcome = Outcome(time.perf_counter() - began, "relay")
            if outcome.path:
                with suppress(AssertionError):
                    await two.wait("peer.state", DIRECT_S, state="connected", path="direct")
                    outcome = Outcome(outcome.seconds, "direct")
            yield outcome, one, two


async def enter(one: Sidecar, config: Json, name: str) -> str:
    if not one.info:
        await one.initialize(config=config)
    return str((await one.call("topic.join", topic=name))["topic_id"])


async def names(kinds: Sequence[str]) -> list[Row]:
    """Print the matrix of each version, and return their summaries."""
    found: dict[str, dict[tuple[str, str], Outcome]] = {version: {} for version in VERSIONS}
    turns = anyio.Semaphore(PARALLEL_PAIRS)

    async def cell(version: str, routers: tuple[str, str]) -> None:
        async with turns, pairs.meet((version, version), routers, config) as (outcome, _, _):
            found[version][routers] = outcome

    async with (
        internet(rtt_s=RTT_S, nodes=DHT_NODES, has_pkarr=True) as (net, config),
        anyio.create_task_group() as tasks,
    ):
        pairs = Pairs(net)
        for row, column, version in product(kinds, kinds, VERSIONS):
            tasks.start_soon(cell, version, (row, column))
    rows = []
    for version, cells in found.items():
        print(f"\n{'by name, ' + version:18}" + "".join(f"{kind:18}" for kind in kinds))
        for row in kinds:
            print(f"{row:18}" + "".join(f"{cells[row, column]!s:18}" for column in kinds), flush=True)
        times = [one.seconds for one in cells.values() if one.path]
        direct = sum(one.path == "direct" for one in cells.values())
        passable = sum(is_passable(*routers) for routers in cells)
        value = f"{len(times)} meet, {direct} direct"
        if times:
            value += f"; p50 {quantile(times, 0.5):.1f} s, p95 {quantile(times, 0.95):.1f} s"
        is_reached = (len(times), direct) == (len(cells), passable)
        rows.append(Row(f"by name, {version}", value, f"{len(cells)} meet, {passable} direct", is_reached))
    return rows


async def apart() -> list[Row]:
    """Run all cases at once, because they mostly wait."""
    rows = []

    async def homes(label: str, versions: Sequence[str], config: Json, gap_s: int) -> None:
        async with pairs.meet(versions, ("home", "home"), config, gap_s) as (outcome, _, _):
            name = f"homes {gap_s:3} s apart, {label}"
            rows.append(Row(name, str(outcome), f"<= {LIMIT_S:.0f} s", outcome.seconds <= LIMIT_S))

    async def returning(label: str, version: str, config: Json) -> None:
        async with pairs.meet((version,) * 2, ("home",) * 2, config, AWAY_S, returns=True) as (outcome, _, _):
            rows.append(Row(f"a home returns, {label}", str(outcome)))

    async def swarm() -> None:
        async with AsyncExitStack() as stack:
            for pause_s in [0.0] * SWARM + [QUIET_S]:
                one = await stack.enter_async_context(pairs.start("ours", "symmetric"))
                await anyio.sleep(pause_s)
                began = time.perf_counter()
                await enter(one, config, "swarm")
            await one.wait("topic.state", PATIENCE_S, state="joined")
            value = f"joined after {time.perf_counter() - began:.1f} s"
            rows.append(Row(f"newcomer to {SWARM} settled, all symmetric", value))

    async def quiet(version: str, router: str) -> None:
        async with pairs.meet((version, version), ("home", router), config) as (_, *both):
            await anyio.sleep(SETTLE_S)
            before = await dht_use(both)
            await anyio.sleep(QUIET_S)
            after = await dht_use(both)
            queries, lookups = ((new - old) * 60 / QUIET_S for old, new in zip(before, after, strict=True))
            value = f"{before[0]:.0f}, then {queries:.1f} a minute in {lookups:.1f} look-ups"
            rows.append(Row(f"DHT queries, home x {router}, {version}", value))

    async def third(label: str, version: str, config: Json) -> None:
        async with (
            pairs.meet(("ours",) * 2, ("home",) * 2, config) as (_, one, _),
            pairs.start(version, "home") as newcomer,
        ):
            await anyio.sleep(SETTLE_S)
            began = time.perf_counter()
            await enter(newcomer, config, f"topic {one.process.pid}")
            await newcomer.wait("topic.state", AWAY_S, state="joined")
            rows.append(Row(f"third home, {label}", f"joined after {time.perf_counter() - began:.1f} s"))

    async with internet(rtt_s=RTT_S, nodes=DHT_NODES) as (net, config), anyio.create_task_group() as tasks:
        pairs = Pairs(net)
        for gap_s in GAPS_S:
            for version in VERSIONS:
                tasks.start_soon(homes, version, (version, version), config, gap_s)
            tasks.start_soon(
                homes, "ours without a relay", ("ours", "ours"), {**config, "relay": {"urls": []}}, gap_s
            )
        tasks.start_soon(homes, "ours and released", VERSIONS, config, GAPS_S[1])
        for version in VERSIONS:
            tasks.start_soon(quiet, version, "home")
            tasks.start_soon(quiet, version, "symmetric")
            tasks.start_soon(third, version, version, config)
            tasks.start_soon(returning, version, version, config)
        tasks.start_soon(returning, "ours without a relay", "ours", {**config, "relay": {"urls": []}})
        tasks.start_soon(swarm)
    return sorted(rows, key=lambda row: row.name)


async def dht_use(nodes: Sequence[Sidecar]) -> tuple[float, float]:
    """Return the mean numbers of all DHT queries and of the look-ups of rendezvous."""
    metrics = [await one.call("metrics.get") for one in nodes]
    return fmean(m["dht"]["queries"] for m in metrics), fmean(m["rendezvous"]["lookups"] for m in metrics)
