"""A history of a million messages: memory, pages, and catching up beside Hypercore (docs/performance.md).

    make bench-archive [ARGS="--tenth --only newcomer far"]

Linux, and root for the part `far`. The first run signs and stores the messages below .cache/bench/archive,
which takes 2 GB.
"""

from __future__ import annotations

import argparse
import os
import re
import tempfile
import time
from collections import deque
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random
from typing import Any

import anyio
import archive_hypercore
from archive_hypercore import Fetch, time_row
from archive_messages import CACHE, PAYLOAD_BYTES, envelopes, keys_of
from archive_stores import DIFFERENCES, Lacks, put_store
from distance import HERE, ROUND_TRIPS_MS, Side, apart
from host import cpu_seconds, memory, peak_rss_mb
from rows import Row, median, quantile

from kukuri_sidecar.wire.hashes import message_id
from peers.sidecar import ROOT, Sidecar, sidecar

STORED, NEWCOMER, TOPICS, PER_TOPIC = 1_000_000, 100_000, 64, 10_000
PAGE, SAMPLED_PAGES, LIVE_PER_S = 50, 200, 100
REST_S, POLL_S, PATIENCE_S = 3.0, 0.01, 600.0
TOPIC_ID = keys_of(0).topic_id.hex()
PAGE_OF_RESULTS = ROOT / "docs/performance.md"
TABLE = re.compile(r"(?<=<!-- bench-archive -->\n).*?(?=<!-- /bench-archive -->)", re.DOTALL)


class Bench:
    """The scenarios, at the full size divided by ``divisor``."""

    def __init__(self, divisor: int, *, frozen: bool) -> None:
        self._stored, self._newcomer, self._per_topic = (n // divisor for n in (STORED, NEWCOMER, PER_TOPIC))
        self._frozen = frozen
        self._near: Fetch | None = None
        self._call_ms: list[float] = []  # The answer times during the latest fetch.

    @asynccontextmanager
    async def _member(
        self, stores: dict[int, int], lacks: Lacks = "none", side: Side = HERE
    ) -> AsyncIterator[Sidecar]:
        """Start a sidecar on a profile with so many messages in each topic."""
        with tempfile.TemporaryDirectory(dir=CACHE) as folder:
            for topic, count in stores.items():
                put_store(Path(folder), topic, count, lacks)
            os.sync()  # The sidecar's first write would otherwise wait for the copies.
            async with sidecar(frozen=self._frozen, prefix=side.prefix) as host:
                await host.call("initialize", api_version=1, data_dir=folder, config=side.config)
                await host.call("events.subscribe", types=["topic.neighbor_up"])
                host.info = await host.call("node.info")
                yield host

    async def stored(self) -> list[Row]:
        """Join one large topic, read all its pages, and then some of them in random order."""
        async with self._member({0: self._stored}) as host:
            start = time.perf_counter()
            await _join(host)
            join_s = time.perf_counter() - start
            rest_mb = await _at_rest_mb(host)
            places, page_ms = await _read_all(host, TOPIC_ID, self._stored), []
            for before in Random(0).choices(places, k=SAMPLED_PAGES):
                start = time.perf_counter()
                await host.call("topic.history", topic_id=TOPIC_ID, before=before, limit=PAGE)
                page_ms.append(1000 * (time.perf_counter() - start))
            middle, p99 = median(page_ms), quantile(page_ms, 0.99)
            return [
                *_memory_rows("One topic of 1,000,000", rest_mb, host),
                goal_row("`topic.join` of that topic", join_s, 0.3, "s", 2),
                goal_row("A page of 50 from anywhere: median", middle, 10, "ms", 1),
                goal_row("A page of 50 from anywhere: p99", p99, 10, "ms", 1),
            ]

    async def topics(self) -> list[Row]:
        """Join many topics and read all their pages."""
        numbers = range(1, TOPICS + 1)
        async with self._member(dict.fromkeys(numbers, self._per_topic)) as host:
            for topic in numbers:
                await _join(host, topic=topic)
            rest_mb = await _at_rest_mb(host)
            for topic in numbers:
                await _read_all(host, keys_of(topic).topic_id.hex(), self._per_topic)
            return _memory_rows("64 topics of 10,000", rest_mb, host)

    async def backup(self) -> list[Row]:
        """Back up the large topic with a password while it is joined, restore it, and open the copy."""
        with tempfile.TemporaryDirectory(dir=CACHE) as folder:
            file = {"path": f"{folder}/backup", "password": "roses"}
            async with self._member({0: self._stored}) as host, sidecar(frozen=self._frozen) as copy:
                await _join(host)
                await host.answer(await host.send("profile.backup", **file), PATIENCE_S)
                await copy.answer(
                    await copy.send("profile.restore", data_dir=f"{folder}/new", **file), PATIENCE_S
                )
                await copy.initialize(data_dir=f"{folder}/new")
                await _join(copy)
                assert (await copy.call("topic.sync", topic_id=TOPIC_ID, timeout_ms=1))[
                    "messages"
                ] == self._stored
                return [
                    goal_row(f"{what} of 1,000,000: peak memory", peak_rss_mb(one.process.pid), 100, "MB", 0)
                    for what, one in (("A backup", host), ("A restore", copy))
                ]

    async def newest(self) -> list[Row]:
        """Poll a newcomer's first page until it is that of the large topic."""
        wanted = {message_id(one).hex() for one in deque(envelopes(0, self._stored), PAGE)}
        async with self._member({0: self._stored}) as provider, self._member({}) as newcomer:
            await _join(provider)
            await _join(newcomer, provider.address)
            up_ms = (await newcomer.wait("topic.neighbor_up"))["ts_ms"]
            with anyio.fail_after(PATIENCE_S):
                while True:
                    page = await newcomer.call("topic.history", topic_id=TOPIC_ID, limit=PAGE)
                    if {one["message_id"] for one in page["messages"]} == wanted:
                        break
                    await anyio.sleep(POLL_S)
            took_s = time.time() - up_ms / 1000
            return [goal_row("A newcomer's newest 50 of 1,000,000, from the connection", took_s, 0.3, "s", 2)]

    async def _ours(self, round_trip_ms: int) -> Fetch:
        with apart(round_trip_ms) as (there, here):
            async with (
                self._member({0: self._newcomer}, side=there) as provider,
                self._member({}, side=here) as newcomer,
            ):
                await _join(provider)
                pids = newcomer.process.pid, provider.process.pid
                before, start = [cpu_seconds(pid) for pid in pids], time.perf_counter()
                await _join(newcomer, provider.address)
                async with anyio.create_task_group() as tasks:
                    tasks.start_soon(self._call_meanwhile, newcomer)
                    await _synced(newcomer, self._newcomer)
                    tasks.cancel_scope.cancel()
                seconds = time.perf_counter() - start
                cpu_s = [cpu_seconds(pid) - was for pid, was in zip(pids, before, strict=True)]
                return Fetch(seconds, cpu_s[0], cpu_s[1], peak_rss_mb(pids[0]))

    async def _call_meanwhile(self, host: Sidecar) -> None:
        self._call_ms = []
        while True:
            start = time.perf_counter()
            await host.call("ping")
            self._call_ms.append(1000 * (time.perf_counter() - start))
            await anyio.sleep(2 * POLL_S)

    def _theirs(self, round_trip_ms: int) -> Fetch:
        with tempfile.TemporaryDirectory(dir=CACHE) as folder:
            return archive_hypercore.fetch(self._newcomer, Path(folder), round_trip_ms)

    async def far(self) -> list[Row]:
        """Let both newcomers fetch over longer round trips."""
        near, rows = self._near or await self._ours(0), []
        for ms in ROUND_TRIPS_MS:
            ours = await self._ours(ms)
            rows.append(time_row(f"A newcomer {ms} ms away: time (Hypercore)", ours, self._theirs(ms)))
        return [
            *rows,
            goal_row(
                f"A newcomer {ms} ms away, beside loopback", ours.seconds / near.seconds, 1.5, "times", 2
            ),
        ]

    async def newcomer(self) -> list[Row]:
        """Let a newcomer fetch a whole topic, and then Hypercore a log of the same length."""
        self._near = ours = await self._ours(0)
        theirs = self._theirs(0)
        cpu = [f"{one.newcomer_cpu_s:.1f} + {one.provider_cpu_s:.1f} s" for one in (ours, theirs)]
        return [
            time_row("A newcomer's 100,000: time (Hypercore)", ours, theirs, 0.8),
            goal_row("A call to the newcomer meanwhile: p99", quantile(self._call_ms, 0.99), 15, "ms", 1),
            Row(
                "CPU time of newcomer + provider (Hypercore)",
                f"{cpu[0]} ({cpu[1]})",
                "less",
                ours.newcomer_cpu_s + ours.provider_cpu_s < theirs.newcomer_cpu_s + theirs.provider_cpu_s,
            ),
            Row(
                "The newcomer's peak memory (Hypercore)",
                f"{ours.newcomer_peak_mb:.0f} MB ({theirs.newcomer_peak_mb:.0f} MB)",
                "a third",
                ours.newcomer_peak_mb <= theirs.newcomer_peak_mb / 3,
            ),
        ]

    async def differences(self) -> list[Row]:
        """Let two members meet, each of which lacks five messages that the other has."""
        stores = {0: self._stored}
        async with self._member(stores, "even") as one, self._member(stores, "odd") as other:
            for host in (one, other):
                await _join(host)
                alone = await host.call("topic.sync", topic_id=TOPIC_ID, timeout_ms=1)
                assert alone["messages"] == self._stored - DIFFERENCES // 2, alone
            await _join(other, one.address)
            up_ms = (await other.wait("topic.neighbor_up"))["ts_ms"]
            for host in (one, other):
                await _synced(host, self._stored)
            took_s = time.time() - up_ms / 1000
            await anyio.sleep(REST_S)  # Whatever follows the exchange counts too.
            gossip = (await one.call("metrics.get"))["gossip"]
        size_kb = (gossip["bytes_in"] + gossip["bytes_out"]) / 1000
        return [
            goal_row("Two stores of 1,000,000 that differ in 10: bytes", size_kb, 100, "kB", 0),
            goal_row("Two stores of 1,000,000 that differ in 10: time", took_s, 1, "s", 2),
        ]

    async def live(self) -> list[Row]:
        """Let the provider publish while a newcomer, whose host reads every message, catches up."""
        async with self._member({0: self._newcomer}) as provider, self._member({}) as newcomer:
            await newcomer.call("events.subscribe", types=["topic.message"])
            await _join(provider)
            await _join(newcomer, provider.address)
            await provider.wait("topic.neighbor_up")
            sent: list[int] = []
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(_talk, provider, sent)
                await _synced(newcomer, self._newcomer)
                tasks.cancel_scope.cancel()
            await anyio.sleep(REST_S)
        live = [one for one in newcomer.events if one.get("author") == provider.endpoint_id]
        delays_ms = [float(one["ts_ms"] - one["author_time_ms"]) for one in live]
        delays_ms += [float("inf")] * (len(sent) - len(live))
        return [goal_row("100 live messages a second meanwhile: p99", quantile(delays_ms, 0.99), 50, "ms", 0)]


PARTS = ("stored", "topics", "backup", "newest", "newcomer", "far", "differences", "live")


async def _join(host: Sidecar, *bootstrap: str, topic: int = 0) -> None:
    key_hex = keys_of(topic).secret.hex()
    await host.call("topic.join", key_hex=key_hex, bootstrap=bootstrap, history={"forever": True})


async def _synced(host: Sidecar, count: int) -> None:
    """Wait until the host has caught up and stores at least ``count`` messages."""
    with anyio.fail_after(PATIENCE_S):
        while True:
            result = await host.call("topic.sync", topic_id=TOPIC_ID, timeout_ms=10_000)
            if result["state"] == "synced" and result["messages"] >= count:
                return
            await anyio.sleep(POLL_S)


async def _read_all(host: Sidecar, topic_id: str, count: int) -> list[str | None]:
    """Read every page, check the number of messages, and return the ``before`` of each page."""
    places: list[str | None] = [None]
    while True:
        page = await host.call("topic.history", topic_id=topic_id, before=places[-1])
        count -= len(page["messages"])
        if page["before"] is None:
            assert count == 0, f"{count} messages are missing"
            return places
        places.append(page["before"])


async def _talk(author: Sidecar, sent: list[int]) -> None:
    start = anyio.current_time()
    while True:
        await author.publish(TOPIC_ID, os.urandom(PAYLOAD_BYTES), if_busy="wait")
        sent.append(len(sent))
        await anyio.sleep_until(start + len(sent) / LIVE_PER_S)


async def _at_rest_mb(host: Sidecar) -> float:
    await anyio.sleep(REST_S)
    return memory(host.process.pid).rss * 2**20 / 1e6


def _memory_rows(name: str, rest_mb: float, host: Sidecar) -> list[Row]:
    return [
        goal_row(f"{name}: memory at rest", rest_mb, 65, "MB", 0),
        goal_row(f"{name}: peak memory", peak_rss_mb(host.process.pid), 100, "MB", 0),
    ]


def goal_row(name: str, value: float, goal: float, unit: str, digits: int) -> Row:
    return Row(name, f"{value:.{digits}f} {unit}", f"{goal} {unit}", value <= goal)


def table_of(columns: dict[str, list[Row]]) -> str:
    lines = [["What", "Goal", *columns]]
    for rows in zip(*columns.values(), strict=True):
        cells = [f"**{row.value}**" if row.reached is False else row.value for row in rows]
        lines.append([rows[0].name, rows[0].target, *cells])
    head, *body = (f"| {' | '.join(line)} |\n" for line in lines)
    return "".join([head, "|---" * len(lines[0]) + "|\n", *body])


async def measure(options: Any) -> dict[str, list[Row]]:
    columns: dict[str, list[Row]] = {}
    sizes = (("A tenth", 10), ("Full size", 1))
    for name, divisor in sizes[:1] if options.tenth else sizes[1:] if options.full else sizes:
        print(f"{name}; load {os.getloadavg()[0]:.1f}", flush=True)
        bench, columns[name] = Bench(divisor, frozen=not options.sources), []
        for part in options.only:
            rows = await getattr(bench, part)()
            print(*rows, sep="\n", flush=True)
            columns[name] += rows
    return columns


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    size = parser.add_mutually_exclusive_group()
    size.add_argument("--tenth", action="store_true", help="leave out the full size")
    size.add_argument("--full", action="store_true", help="leave out the tenth")
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--sources", action="store_true", help="run the sources, not the frozen program")
    parser.add_argument("--accept", action="store_true", help="write the table into docs/performance.md")
    options = parser.parse_args()
    if options.accept and (options.tenth or options.full or options.sources or options.only != PARTS):
        parser.error("--accept needs a whole run of the frozen program")
    CACHE.mkdir(parents=True, exist_ok=True)
    table = table_of(anyio.run(measure, options))
    print(f"\n{table}")
    if options.accept:
        PAGE_OF_RESULTS.write_text(TABLE.sub(table, PAGE_OF_RESULTS.read_text("utf-8")), "utf-8")


if __name__ == "__main__":
    main()
