"""A group's messages expiring at once, and what another topic notices of it (docs/performance.md).

    make bench-expiring [ARGS="--messages 10000"]

Linux. It runs the sources, as it moves their clocks. An index, a folded cursor and a subscription are open.
It fails on a wrong count, or if the other topic is held up for more than 100 ms.
It then measures the start and the idle CPU time of 60 groups with a period.
"""

from __future__ import annotations

import argparse
import json
import shutil
import sys
import tempfile
import time
from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from statistics import median

import anyio
from archive import PATIENCE_S, goal_row
from archive_messages import CACHE
from hiding import cached_profile
from host import cpu_seconds, peak_rss_mb
from refusing import CALM_S, MOST_MS, OTHER, _probe
from rows import Row

from kits.public_kit import FOREVER
from peers.launcher import with_wrong_clock
from peers.sidecar import LOOPBACK, Sidecar, sidecar

GROUPS, STARTS = 60, 5
SETTLE_S, IDLE_S = 10, 65  # Each group checks once a minute.
MOST_START, MOST_IDLE_PERCENT = 2.0, 2  # as in `make bench-sixty` and `make bench-check`


@asynccontextmanager
async def device(folder: Path, ahead_hours: int, **config: object) -> AsyncIterator[Sidecar]:
    async with sidecar(line=with_wrong_clock(3_600 * ahead_hours)) as host:
        host.is_ours = False  # Noting the answers would add to every time.
        await host.call("initialize", api_version=1, data_dir=str(folder), config=LOOPBACK | config)
        host.info = await host.call("node.info")
        yield host


async def prepare(folder: Path, topic_id: str) -> None:
    """Set the period, and bring a member once it has passed, so that the member fetches nothing."""
    async with device(folder / "admin", 0) as admin:
        await admin.call("group.set_expiry", topic_id=topic_id, hours=24, discard=True)
        await admin.call("topic.join", topic_id=topic_id, index=["channel"])
        await admin.answer(await admin.send("topic.count", topic_id=topic_id, folded=True), PATIENCE_S)
    async with device(folder / "admin", 25) as admin, device(folder / "member", 25) as member:
        invitation = (await admin.call("topic.invite", topic_id=topic_id))["invitation"]
        await member.call("topic.join", invitation=invitation)
        await member.call("group.wait", topic_id=topic_id)
        await anyio.sleep(5)  # The admin notes the member's time.


async def measure(folder: Path, count: int) -> list[Row]:
    topic_id, _ = json.loads((folder / "admin" / "bench.json").read_text())
    await prepare(folder, topic_id)
    async with device(folder / "admin", 50) as host, device(folder / "friend", 50) as friend:
        await host.call("events.subscribe", types=["topic.entry", "topic.retracted", "topic.message"])
        await host.call("topic.follow", topic_id=topic_id, folded=True)
        await host.join(OTHER, state={}, **FOREVER)
        await friend.join(OTHER, host.address, state={}, **FOREVER)
        await friend.call("topic.sync", topic_id=OTHER)
        slowest, heard, pid = Counter[str](), Counter[str](), host.process.pid
        async with device(folder / "member", 50) as member, anyio.create_task_group() as tasks:
            tasks.start_soon(_probe, host, friend, slowest, heard)
            await anyio.sleep(CALM_S)
            calm = slowest.copy()
            await member.call("topic.join", topic_id=topic_id, bootstrap=[host.address])
            with anyio.move_on_after(PATIENCE_S):
                while not heard["topic.retracted"]:  # noqa: ASYNC110 - the probe counts the events
                    await anyio.sleep(0.01)
                began, cpu_s = time.perf_counter(), cpu_seconds(pid)
                slowest.clear()
                while heard["retraction"] < count:  # noqa: ASYNC110 - the probe counts the events
                    await anyio.sleep(0.01)
            seconds, cpu_s = time.perf_counter() - began, cpu_seconds(pid) - cpu_s
            await anyio.sleep(CALM_S)  # The file is still being scrubbed.
            tasks.cancel_scope.cancel()
        found = [heard["topic.retracted"], heard["retraction"]]
        is_right = found == [count] * 2
        return [
            Row(f"Erasing {count:,}", f"{seconds:.1f} s; {cpu_s:.1f} s of CPU time"),
            Row("Events", "right" if is_right else str(found), "right", is_right),
            Row("Peak memory", f"{peak_rss_mb(pid):.0f} MB"),
            *(
                goal_row(
                    f"The slowest {name} in another topic, before {1000 * calm[name]:.0f} ms",
                    1000 * took,
                    MOST_MS,
                    "ms",
                    0,
                )
                for name, took in slowest.items()
            ),
        ]


async def fill(folder: Path, groups: int, hours: int | None) -> None:
    async with device(folder, 0) as host:
        for number in range(groups):
            topic_id = (await host.call("group.create", name=f"group {number}"))["topic_id"]
            if hours:
                await host.call("group.set_expiry", topic_id=topic_id, hours=hours)
            await host.call("topic.publish", topic_id=topic_id, payload_b64="AAAA", if_isolated="queue")


async def start_s(folder: Path) -> float:
    async with device(folder, 0) as host:
        return cpu_seconds(host.process.pid)


async def many_groups(folder: Path) -> list[Row]:
    """Compare nearly empty groups that have a period with the same without one, and with an empty profile."""
    kinds = {"empty": (0, None), "without": (GROUPS, None), "with": (GROUPS, 24)}
    for name, kind in kinds.items():
        await fill(folder / name, *kind)
    turns = [{name: await start_s(folder / name) for name in kinds} for _ in range(STARTS)]
    start = {name: median(one[name] for one in turns) for name in kinds}
    resting = {"enable_dht": False}  # New groups would be searching a DHT that never answers.
    async with (
        device(folder / "with", 0, **resting) as ours,
        device(folder / "without", 0, **resting) as plain,
    ):
        await anyio.sleep(SETTLE_S)
        before = {one: cpu_seconds(one.process.pid) for one in (ours, plain)}
        await anyio.sleep(IDLE_S)
        idle, plain_idle = (
            100 * (cpu_seconds(one.process.pid) - was) / IDLE_S for one, was in before.items()
        )
    ratio, plain_ratio = (start[name] / start["empty"] for name in ("with", "without"))
    return [
        goal_row(
            f"Start of {GROUPS} groups by an empty one, without a period {plain_ratio:.2f}",
            ratio,
            MOST_START,
            "x",
            2,
        ),
        goal_row(f"Idle CPU, without a period {plain_idle:.2f} %", idle, MOST_IDLE_PERCENT, "%", 2),
    ]


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--messages", type=int, default=50_000)
    count = parser.parse_args().messages
    profile = cached_profile(count)
    with tempfile.TemporaryDirectory(dir=CACHE) as folder:
        shutil.copytree(profile, Path(folder) / "admin")
        rows = anyio.run(measure, Path(folder), count) + anyio.run(many_groups, Path(folder))
    print(*rows, sep="\n")
    return any(row.reached is False for row in rows)


if __name__ == "__main__":
    sys.exit(main())
