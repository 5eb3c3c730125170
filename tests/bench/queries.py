"""Channels, jumps, badges and searches in a large history (docs/performance.md).

    make bench-queries [ARGS="--messages 10000 --sources --only answers"]

Linux. The first run signs and stores the messages below .cache/bench/archive. The ratios of search and
indexing are goals; the other targets are budgets.
"""

from __future__ import annotations

import argparse
import os
import shutil
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path
from random import Random
from typing import Any

import anyio
from archive import PAGE, PATIENCE_S, TOPIC_ID, goal_row, table_of
from archive_messages import AUTHORS, CACHE, keys_of
from host import cpu_seconds, peak_rss_mb
from kukuri_client import Kukuri
from query_stores import CHANNELS, QUIET, cached_store
from rows import Row, median

from peers.sidecar import LOOPBACK, Json, Sidecar, command, sidecar

INDEX = ["channel", "thread"]
SAMPLES, UNREAD, PAGED, FETCHED = 100, 100, 100_000, 200_000
PLAIN = "A plain page of 50"
# The ratios of 0.4.0, below a million messages and from there on.
RELEASED_SEARCH, RELEASED_INDEXING = (4.1, 5.4), (1.37, 1.66)
FOLDED_GOAL, RELEASED_FOLDED = 1.5, 2.3  # times the CPU time of a plain search; the second is of 0.10.0
SEARCHES = 3
PARTS = ("answers", "newcomer")


class Bench:
    """The scenarios for a history of ``count`` messages."""

    def __init__(self, count: int, *, frozen: bool) -> None:
        self._count, self._frozen, self._store = count, frozen, cached_store(count)
        self._is_large = count >= 1_000_000

    async def answers(self, folder: Path) -> list[Row]:
        """Index a history that is already stored, and ask it."""
        shutil.copytree(self._store, folder, dirs_exist_ok=True)
        async with self._member(folder) as host:
            start = time.perf_counter()
            await _join(host, index=INDEX, remember=True)
            await _find_quiet(host)
            rows = [Row("Indexing, up to the first answer", f"{time.perf_counter() - start:.1f} s")]
            rows += await _pages(host)
            search_s, page = await _timed(host, "topic.history", search="roses tulips")
            while page["before"] and not page["messages"]:
                more_s, page = await _timed(
                    host, "topic.history", search="roses tulips", before=page["before"]
                )
                search_s += more_s
            assert not page["messages"]
            rows.append(goal_row("Peak memory", peak_rss_mb(host.process.pid), 100, "MB", 0))
            rows.append(await _folded_search(host))
        paging_s = await anyio.to_thread.run_sync(self._paging_s, folder)
        value = f"{search_s:.2f} s ({paging_s:.2f} s): {paging_s / search_s:.1f} times faster"
        name, speed = "A search without a hit (paging in Python)", paging_s / search_s
        setback = RELEASED_SEARCH[self._is_large] / speed
        return [*rows, Row(name, value, "5 times", speed >= 5, beside_release=setback)]

    def _paging_s(self, folder: Path) -> float:
        """Return what the client takes to read everything, scaled up from at most ``PAGED`` messages."""
        with Kukuri.open("bench", command=command(self._frozen), config=LOOPBACK, data_dir=folder) as node:
            (room,) = node.remembered()
            room.history()
            start, before, count = time.perf_counter(), None, 0
            while count < min(PAGED, self._count):
                page = room.history(before=before, limit=64)
                assert not any("tulips" in one.data["text"].lower() for one in page.messages)
                before, count = page.before, count + len(page.messages)
            return (time.perf_counter() - start) * self._count / count

    async def newcomer(self, folder: Path) -> list[Row]:
        """Let newcomers without and with an index take turns. The time ends when the index answers."""
        shutil.copytree(self._store, folder / "provider")
        times, peak_mb = ([], []), 0.0
        async with self._member(folder / "provider") as provider:
            await _join(provider)
            for is_indexed in (False, True, True, False)[: 4 if self._count <= FETCHED else 2]:
                async with self._member(folder / "newcomer") as host:
                    start = time.perf_counter()
                    await _join(host, bootstrap=[provider.address], index=INDEX if is_indexed else [])
                    with anyio.fail_after(PATIENCE_S):
                        while (await _timed(host, "topic.sync"))[1]["messages"] < self._count:  # noqa: ASYNC110
                            await anyio.sleep(0.01)
                    if is_indexed:
                        await _find_quiet(host)
                    times[is_indexed].append(time.perf_counter() - start)
                    peak_mb = max(peak_mb, peak_rss_mb(host.process.pid))
                shutil.rmtree(folder / "newcomer")
        plain_s, indexed_s = map(min, times)
        value = f"{indexed_s:.1f} s ({plain_s:.1f} s): {indexed_s / plain_s:.2f} times"
        name, cost = "Catching up with an index (without)", indexed_s / plain_s
        return [
            Row(
                name,
                value,
                "1.25 times",
                cost <= 1.25,
                beside_release=cost / RELEASED_INDEXING[self._is_large],
            ),
            goal_row("The newcomer's peak memory", peak_mb, 100, "MB", 0),
        ]

    @asynccontextmanager
    async def _member(self, folder: Path) -> AsyncIterator[Sidecar]:
        os.sync()  # The sidecar's first write would otherwise wait for the copies.
        async with sidecar(frozen=self._frozen) as host:
            host.is_ours = False  # Noting the answers would add to every time.
            await host.call("initialize", api_version=1, data_dir=str(folder), config=LOOPBACK)
            host.info = await host.call("node.info")
            yield host


async def _pages(host: Sidecar) -> list[Row]:
    """Time the kinds of query in turns, so that a change in the machine's speed affects all alike."""
    rng, times = Random(0), defaultdict(list)
    busy, usual = ({"channel": name, "thread": None} for name in (CHANNELS[0], CHANNELS[-1]))
    posts = await _all(host, usual)
    marks = [_read_marks(one) for one in (posts, await _all(host, busy, 1_000))]
    for _ in range(SAMPLES):
        one, other = (post["message_id"] for post in rng.sample(posts[PAGE:-PAGE], 2))
        for name, params, due in (
            (PLAIN, {}, PAGE),
            ("A channel's page", {"where": usual | {"channel": rng.choice(CHANNELS[-20:])}}, PAGE),
            ("A quiet channel's one post", {"where": usual | {"channel": QUIET}}, 1),
            ("A jump", {"around": one}, PAGE),
            ("A jump within a channel", {"around": other, "where": usual}, PAGE),
        ):
            seconds, page = await _timed(host, "topic.history", limit=PAGE, **params)
            assert len(page["messages"]) == due, name
            times[name].append(seconds)
        for name, where, read in zip(
            ("A channel's", "The busiest channel's"), (usual, busy), marks, strict=True
        ):
            seconds, badge = await _timed(host, "topic.count", where=where, read=read, others_only=True)
            assert badge["count"] == UNREAD, badge
            times[f"{name} badge of {UNREAD}"].append(seconds)
    medians = {name: 1000 * median(seconds) for name, seconds in times.items()}
    plain = medians.pop(PLAIN)
    rows = [
        Row(name, f"{ms:.2f} ms: {ms / plain:.1f} times", "3 times", ms <= 3 * plain)
        for name, ms in medians.items()
    ]
    return [Row(PLAIN, f"{plain:.2f} ms"), *rows]


async def _folded_search(host: Sidecar) -> Row:
    """Call this last, as it rebuilds the index in its larger form."""
    await _timed(host, "topic.history", folded=True)
    cpu_s = {False: 0.0, True: 0.0}
    for folded in (False, True) * SEARCHES:
        before_s = cpu_seconds(host.process.pid)
        _, page = await _timed(host, "topic.history", search="roses tulips", folded=folded)
        assert (page["messages"], page["before"]) == ([], None)
        cpu_s[folded] += (cpu_seconds(host.process.pid) - before_s) / SEARCHES
    cost = cpu_s[True] / cpu_s[False]
    name, value = (
        "A folded search (a plain one)",
        f"{cpu_s[True]:.2f} s ({cpu_s[False]:.2f} s): {cost:.2f} times",
    )
    return Row(
        name, value, f"{FOLDED_GOAL} times", cost <= FOLDED_GOAL, beside_release=cost / RELEASED_FOLDED
    )


def _read_marks(posts: list[Json]) -> dict[str, int]:
    """Return the marks of a reader who has seen all but the newest posts."""
    read = {one["author"]: one["author_time_ms"] for one in reversed(posts[UNREAD:])}
    assert len(read) == AUTHORS or len(posts) < 1_000
    return read


async def _all(host: Sidecar, where: Json, enough: int = sys.maxsize) -> list[Json]:
    messages, before = [], None
    while True:
        _, page = await _timed(host, "topic.history", where=where, before=before)
        messages += page["messages"]
        if (before := page["before"]) is None or len(messages) >= enough:
            return messages


async def _find_quiet(host: Sidecar) -> None:
    """Count the oldest message, which waits until the index has everything."""
    _, result = await _timed(host, "topic.count", where={"channel": QUIET})
    assert result["count"] == 1, result


async def _join(host: Sidecar, **options: Any) -> None:
    await host.call("topic.join", key_hex=keys_of(0).secret.hex(), history={"forever": True}, **options)


async def _timed(host: Sidecar, method: str, **params: Any) -> tuple[float, Json]:
    start = time.perf_counter()
    result = await host.answer(await host.send(method, topic_id=TOPIC_ID, **params), PATIENCE_S)
    return time.perf_counter() - start, result


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument(
        "--messages", type=int, nargs="+", default=[100_000, 1_000_000], help="10,000 or more"
    )
    parser.add_argument("--only", nargs="+", choices=PARTS, default=PARTS)
    parser.add_argument("--sources", action="store_true", help="run the sources, not the frozen program")
    options, columns = parser.parse_args(), defaultdict(list)
    for count in options.messages:
        print(f"{count:,} messages; load {os.getloadavg()[0]:.1f}", flush=True)
        bench = Bench(count, frozen=not options.sources)
        for part in options.only:
            with tempfile.TemporaryDirectory(dir=CACHE) as folder:
                rows = anyio.run(getattr(bench, part), Path(folder))
            print(*rows, sep="\n", flush=True)
            columns[f"{count:,}"] += rows
    print(f"\n{table_of(columns)}")
    return any(row.fails for rows in columns.values() for row in rows)


if __name__ == "__main__":
    sys.exit(main())
