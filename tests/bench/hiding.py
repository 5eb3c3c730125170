"""Hiding half of a large history, and of one a tenth of its size (docs/performance.md).

    make bench-hiding [ARGS="--source --messages 10000"]

Linux. The first run signs and stores the messages below .cache/bench/archive. An index, a folded cursor and
a subscription are open. It fails on a wrong count, above 100 MB, or if the cost outgrows the work.
"""

from __future__ import annotations

import argparse
import hashlib
import json
import shutil
import sys
import tempfile
import time
from asyncio import sleep
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import NamedTuple

import anyio
from archive import PATIENCE_S, goal_row
from archive_messages import CACHE
from archive_stores import STORES, add_to_store
from host import cpu_seconds, peak_rss_mb
from rows import Row
from sixty_groups import device, set_clock

from kukuri_sidecar.rooms.history.files import file_name
from kukuri_sidecar.wire.envelope import FLAG_LOGGED
from kukuri_sidecar.wire.hashes import message_id
from peers.sidecar import LOOPBACK, Json, Sidecar, sidecar
from sim.town.laptop import Laptop
from sim.town.town import Town, run

CHANNELS, SESSION_MESSAGES, PAUSE_S = 20, 5_000, 0.02
GROWTH = 2  # The CPU time for each message may grow by this factor, as the trees get deeper.
_TEXT = "The roses by our old gate need more water than we gave them in June, so please come early"


def _messages(writers: list[Laptop], topic_id: str, count: int, town: Town) -> Iterator[bytes]:
    """A member and the spammer take turns. Every fifth of the spammer's is a reaction to the member's."""
    first_ms, post = int(town.unix_s * 1000) - 1_000 * count, ""
    for number in range(count):
        node, (session, seq) = writers[number % 2].sidecar.node, divmod(number // 2, SESSION_MESSAGES)
        data = {"channel": f"channel {number // 2 % CHANNELS}", "text": _TEXT}
        if number % 10 == 9:
            data = {"kind": "reaction", "target": post, "emoji": "+"}
        content = node.topics.find(bytes.fromhex(topic_id)).access.seal(
            *(node.context.secret, json.dumps(data).encode(), town.rng.getrandbits),
            ts_ms=first_ms + 1_000 * number,
            session=4 * (session + 1),
            seq=seq + 1,
            flags=FLAG_LOGGED,
        )
        post = message_id(content).hex()
        yield content


async def _found(town: Town, folder: Path, count: int) -> None:
    set_clock(town, 0)
    ada, ben, sam = [await device(town, folder, name).start() for name in ("admin", "ben", "sam")]
    await sleep(2)
    topic_id = (await ada.call("group.create", name="garden"))["topic_id"]
    for guest in (ben, sam):
        await guest.call("topic.join", **await ada.invite(topic_id))
        spammer = (await guest.call("group.wait", topic_id=topic_id))["person"]
    await sleep(2)
    await ada.quit()
    name = file_name(bytes.fromhex(topic_id), True)
    with ben._running():
        add_to_store(folder / "scratch", name, _messages([ben, sam], topic_id, count, town))
    for earlier in (folder / "admin").glob(name + "*"):
        earlier.unlink()
    (folder / "scratch" / name).rename(folder / "admin" / name)
    (folder / "admin" / "bench.json").write_text(json.dumps([topic_id, spammer]))


def cached_profile(count: int) -> Path:
    """Return the admin's profile. Use a copy of it."""
    version = hashlib.sha256(Path(__file__).read_bytes().split(b"def cached_profile")[0]).hexdigest()[:8]
    if not (folder := STORES / f"hiding-{version}-{count}").exists():
        STORES.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=CACHE) as scratch:
            run(_found, 1, Path(scratch), count)
            (Path(scratch) / "admin").rename(folder)
    return folder


class Figures(NamedTuple):
    seconds: float
    cpu_s: float
    slowest_s: float
    peak_mb: float
    wrong: list[str]


class Admin:
    """The admin's host. ``heard`` counts its events."""

    def __init__(self, host: Sidecar, topic_id: str) -> None:
        self.host, self.topic_id, self.heard, self.slowest_s = host, topic_id, Counter[str](), 0.0

    async def call(self, method: str, **params: object) -> Json:
        return await self.host.answer(
            await self.host.send(method, topic_id=self.topic_id, **params), PATIENCE_S
        )

    async def counts(self) -> list[int]:
        filters: list[Json] = [{}, {"unread": True, "folded": True}, {"where": {"channel": "channel 0"}}]
        return [(await self.call("topic.count", **one))["count"] for one in filters]

    def listen(self) -> Counter[str]:
        for event in self.host.events:
            self.heard["changed" if event.get("changed") else event.get("kind") or event["type"]] += 1
        self.host.events.clear()
        return self.heard

    async def keep_asking(self) -> None:
        while True:
            for method, params in (("topic.history", {"limit": 50}), ("group.members", {})):
                began = time.perf_counter()
                await self.call(method, **params)
                self.slowest_s = max(self.slowest_s, time.perf_counter() - began)
            self.listen()
            await anyio.sleep(PAUSE_S)


async def measure(folder: Path, count: int, frozen: bool) -> Figures:
    """The time ends when counts, events and the cursor have all followed."""
    topic_id, spammer = json.loads((folder / "bench.json").read_text())
    half, in_channel = count // 2, count // 2 // CHANNELS
    async with sidecar(frozen=frozen) as host:
        host.is_ours = False  # Noting the answers would add to every time.
        await host.call("initialize", api_version=1, data_dir=str(folder), config=LOOPBACK)
        await host.call("events.subscribe", types=["topic.entry", "topic.retracted"])
        admin, pid = Admin(host, topic_id), host.process.pid
        await admin.call("topic.join", index=["channel"])
        before = await admin.counts()
        await admin.call("topic.follow", folded=True)
        events = {"topic.retracted": half, "retraction": half, "changed": count // 10}
        began, cpu_s = time.perf_counter(), cpu_seconds(pid)
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(admin.keep_asking)
            await admin.call("group.remove", endpoint_id=spammer, hide_messages=True)
            after = await admin.counts()
            with anyio.move_on_after(60):
                while any(admin.listen()[kind] < number for kind, number in events.items()):  # noqa: ASYNC110
                    await anyio.sleep(PAUSE_S)
            tasks.cancel_scope.cancel()
        seconds, cpu_s = time.perf_counter() - began, cpu_seconds(pid) - cpu_s
        comparisons = [
            (before, [count, count - count // 10, 2 * in_channel]),
            (after, [half, half, in_channel]),
            ({kind: min(admin.heard[kind], number) for kind, number in events.items()}, events),
        ]
        wrong = [f"{found} instead of {due}" for found, due in comparisons if found != due]
        return Figures(seconds, cpu_s, admin.slowest_s, peak_rss_mb(pid), wrong)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--messages", type=int, default=100_000, help="a multiple of 2,000")
    parser.add_argument("--source", action="store_true", help="run the sources, not the frozen program")
    options, rows, costs = parser.parse_args(), [], []
    for count in (options.messages // 10, options.messages):
        profile = cached_profile(count)
        with tempfile.TemporaryDirectory(dir=CACHE) as folder:
            shutil.copytree(profile, folder, dirs_exist_ok=True)
            found = anyio.run(measure, Path(folder), count, not options.source)
        costs.append(found.cpu_s / count)
        rows += [
            Row(
                f"Hiding {count // 2:,} of {count:,}",
                f"{found.seconds:.1f} s; {found.cpu_s:.1f} s of CPU time",
            ),
            Row("The slowest answer meanwhile", f"{1000 * found.slowest_s:.0f} ms"),
            Row("Counts and events", "; ".join(found.wrong) or "right", "right", not found.wrong),
            goal_row("Peak memory", found.peak_mb, 100, "MB", 0),
        ]
    rows.append(
        goal_row(
            "CPU time for each message, beside the small history", costs[1] / costs[0], GROWTH, "times", 1
        )
    )
    print(*rows, sep="\n")
    return any(row.reached is False for row in rows)


if __name__ == "__main__":
    sys.exit(main())
