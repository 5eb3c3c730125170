"""Erasing a refused author's flood, and what another topic notices of it (docs/performance.md).

    make bench-refusing [ARGS="--source --posts 8000"]

Linux. An index, a folded cursor and a subscription are open. It fails on a wrong count, or if the other topic
is held up for more than 100 ms.
"""

from __future__ import annotations

import argparse
import sys
import tempfile
import time
from collections import Counter
from pathlib import Path

import anyio
from archive import PATIENCE_S, goal_row
from archive_messages import CACHE
from host import cpu_seconds, peak_rss_mb
from rows import Row

from kits.public_kit import FOREVER, TOPIC, author, count, posts, put_history
from peers.sidecar import LOOPBACK, Sidecar, node, sidecar

OTHER = "71" * 32
MOST_MS, CALM_S, PAUSE_S = 100, 3.0, 0.005


async def _probe(host: Sidecar, friend: Sidecar, slowest: Counter[str], heard: Counter[str]) -> None:
    """A post of the other topic needs the event loop to arrive, and a write of its state a commit too."""
    while True:
        began = time.perf_counter()
        sent = await friend.publish(OTHER, b"%f" % began)
        while not any(one.get("message_id") == sent["message_id"] for one in host.events):
            heard.update(one.get("kind") or one["type"] for one in host.events)
            host.events.clear()
            host._untaken.clear()
            await anyio.sleep(0.001)
        arrived = time.perf_counter()
        await host.call("state.set", topic_id=OTHER, entries=[{"key": "probe", "value_b64": "eA=="}])
        slowest |= Counter(post=arrived - began, write=time.perf_counter() - arrived)
        await anyio.sleep(PAUSE_S)


async def measure(folder: Path, flood: int, frozen: bool) -> list[Row]:
    put_history(folder, posts(1, flood, size=200) + posts(2, flood // 4, size=200, step_ms=4_000))
    async with sidecar(frozen=frozen) as host, node(frozen=frozen) as friend:
        host.is_ours = False  # Noting the answers would add to every time.
        await host.call("initialize", api_version=1, data_dir=str(folder), config=LOOPBACK)
        host.info = await host.call("node.info")
        await host.call("events.subscribe", types=["topic.entry", "topic.retracted", "topic.message"])
        await host.join(TOPIC, **FOREVER)
        await host.answer(await host.send("topic.count", topic_id=TOPIC, folded=True), PATIENCE_S)
        await host.call("topic.follow", topic_id=TOPIC, folded=True)
        await host.join(OTHER, state={}, **FOREVER)
        await friend.join(OTHER, host.address, state={}, **FOREVER)
        await friend.wait("topic.neighbor_up")
        slowest, heard, pid = Counter[str](), Counter[str](), host.process.pid
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(_probe, host, friend, slowest, heard)
            await anyio.sleep(CALM_S)
            calm, began, cpu_s = slowest.copy(), time.perf_counter(), cpu_seconds(pid)
            slowest.clear()
            await host.answer(await host.send("peer.set", endpoint_id=author(1), refused=True), PATIENCE_S)
            seconds, cpu_s = time.perf_counter() - began, cpu_seconds(pid) - cpu_s
            await anyio.sleep(CALM_S)  # The file is still being scrubbed.
            tasks.cancel_scope.cancel()
        found = [
            await count(host),
            await count(host, folded=True),
            heard["topic.retracted"],
            heard["retraction"],
        ]
        is_right = found == [flood // 4] * 2 + [flood] * 2
        return [
            Row(
                f"Erasing {flood:,} of {flood + flood // 4:,}", f"{seconds:.1f} s; {cpu_s:.1f} s of CPU time"
            ),
            Row("Counts and events", "right" if is_right else str(found), "right", is_right),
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


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--posts", type=int, default=80_000, help="of the refused author")
    parser.add_argument("--source", action="store_true", help="run the sources, not the frozen program")
    options = parser.parse_args()
    CACHE.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=CACHE) as folder:
        rows = anyio.run(measure, Path(folder), options.posts, not options.source)
    print(*rows, sep="\n")
    return any(row.reached is False for row in rows)


if __name__ == "__main__":
    sys.exit(main())
