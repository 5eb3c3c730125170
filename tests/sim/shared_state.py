"""`make sim-state`: devices write shared state through partitions, kills, restored backups and wrong clocks.

The model is the list of all answered writes. It judges only what hosts see, and what is in their files.
"""

from __future__ import annotations

import argparse
import re
import shutil
import sys
import traceback
from collections import Counter
from dataclasses import dataclass, field
from pathlib import Path
from random import Random
from tempfile import TemporaryDirectory
from unittest.mock import patch

import anyio
from trio._core import _run as trio_run
from trio.testing import MockClock

from sim.devices import KEEPER, KEYS, Device
from sim.keepers import Village, simulated_village

YEAR_MS = 365 * 86_400_000
SKEWS_MS = (0, 0, 0, 40, -3_600_000, 600_000, -30 * YEAR_MS, YEAR_MS, 70 * YEAR_MS)
SHARED = [f"item/{number}" for number in range(10)] + ["item", "リスト/牛乳"]


@dataclass
class Written:
    changes: dict[str, bytes | None]
    author: str
    stamp: int
    may_be_lost: bool = False  # Its device has gone back to a backup that lacks it.


@dataclass(eq=False)
class Place:
    """One device through its runs."""

    number: int
    folder: Path
    is_keeper: bool
    device: Device | None = None
    view: dict[str, bytes] = field(default_factory=dict)  # the listing at the start, and the events since
    seen: dict[str, int] = field(default_factory=dict)  # the latest stamp of each key that this run has seen
    heard: int = 0
    written: list[Written] = field(default_factory=list)
    backup: tuple[Path, int] | None = None  # with the number of its writes by then


class Run:
    def __init__(self, village: Village, rng: Random, folder: Path) -> None:
        self.village, self.rng, self.folder = village, rng, folder
        self.is_private = rng.random() < 0.5
        count = rng.choice([2, 3, 3, 4, 7])
        self.places = [Place(n, folder / str(n), self.is_private and n == 2) for n in range(count)]
        self.writes: list[Written] = []
        self.by_value: dict[bytes, Written] = {}
        self.done: Counter[str] = Counter()

    @property
    def running(self) -> list[Place]:
        return [place for place in self.places if place.device]

    async def start(self, place: Place) -> None:
        member = await self.village.member(place.number, place.folder)
        member.clock_skew_ms = self.rng.choice(SKEWS_MS)
        keys = (KEEPER if place.is_keeper else KEYS) if self.is_private else None
        device = Device(member, keys)
        await device.enter(*(other.device for other in self.running))
        place.device, place.heard = device, len(device.changes)
        if not place.is_keeper:
            place.view = await device.map()
            place.seen = {one["key"]: one["time_ms"] for one in await device.entries()}

    def copy(self, place: Place) -> Path:
        """Return the files as a kill would leave them."""
        self.done["copies"] += 1
        return shutil.copytree(place.folder, self.folder / f"copy-{self.done['copies']}")

    async def kill(self, place: Place, files: Path | None = None) -> None:
        files = files or self.copy(place)
        if place.device:
            self.watch(place)
            await place.device.member.kill()
        shutil.rmtree(place.folder)
        place.device = None
        files.rename(place.folder)

    async def write(self, place: Place) -> None:
        rng, device = self.rng, place.device
        keys = rng.sample([*SHARED, device.mine + "a", device.mine + "b"], rng.choice([1, 1, 1, 2, 3, 6]))
        changes = {
            key: None
            if rng.random() < 0.25
            else b"<%d %d>" % (len(self.writes), at) * rng.choice([1, 1, 900])
            for at, key in enumerate(keys)
        }
        self.watch(place)
        before = max(place.seen.get(key, 0) for key in keys)
        written = Written(changes, device.member.id.hex(), (await device.set(changes))["time_ms"])
        assert written.stamp > before, "a write must win over what its device has seen"
        self.writes.append(written)
        place.written.append(written)
        self.by_value |= {value: written for value in changes.values() if value}

    def watch(self, place: Place) -> None:
        """Apply the new events, and check that each leaves every write whole."""
        events = place.device.changes
        for version, event in enumerate(events[place.heard :], place.heard + 1):
            assert (event.version, place.is_keeper) == (version, False)
            for one in event.entries:
                assert one.time_ms >= place.seen.get(one.key, 0), "a key went back"
                place.seen[one.key] = one.time_ms
                if one.value_b64 is None:
                    del place.view[one.key]
                else:
                    place.view[one.key], written = one.value_b64, self.by_value[one.value_b64]
                    assert (one.author, one.time_ms) == (written.author, written.stamp)
            for written in (self.by_value[value] for value in place.view.values()):
                for key, value in written.changes.items():
                    if key in place.view:
                        assert self.by_value[place.view[key]].stamp >= written.stamp, "half a write"
                    elif value is not None:
                        later = (one.changes for one in self.writes if one.stamp >= written.stamp)
                        assert any(one.get(key, b"") is None for one in later), "half a write"
        place.heard = len(events)

    async def step(self) -> None:
        rng, net, place = self.rng, self.village.net, self.rng.choice(self.places)
        what = rng.choices(
            ["write", "kill", "back up", "restore", "split", "heal", "clock"], [24, 3, 2, 2, 2, 2, 1]
        )[0]
        if place.device is None:
            if rng.random() < 0.4:
                await self.start(place)
        elif what == "write" and not place.is_keeper:
            for _ in range(rng.choice([1, 1, 2, 12])):
                await self.write(place)
        elif what == "kill":
            await self.kill(place)
        elif what == "back up":
            place.backup = (self.copy(place), len(place.written))
        elif what == "restore" and place.backup:
            (files, count), place.backup = place.backup, None
            for written in place.written[count:]:
                written.may_be_lost = True
            await self.kill(place, files)
            self.done["restores"] += 1
        elif what == "split":
            endpoints = [one.device.member.endpoint for one in self.running]
            net.partition([], rng.sample(endpoints, rng.randint(1, len(endpoints))))
        elif what == "heal":
            net.heal()
        elif what == "clock":
            place.device.member.clock_skew_ms = rng.choice(SKEWS_MS)
        await anyio.sleep(rng.choice([0, 0, 0.003, 0.05, 0.05, 1.5, 6]))

    async def meet(self) -> None:
        """Bring all together. Those that were apart start again, which saves waiting for back-offs."""
        self.village.net.heal()
        await anyio.sleep(self.rng.choice([0, 2]))
        for place in self.running[1:]:
            if not self.running[0].device.member.topics.knows(place.device.topic_id, place.device.member.id):
                await self.kill(place)
        for place in self.places:
            if place.device is None:
                await self.start(place)
        await anyio.sleep(60)

    async def judge(self) -> None:
        members = [place for place in self.places if not place.is_keeper]
        final = await members[0].device.map()
        for place in members:
            self.watch(place)
            assert await place.device.map() == place.view == final, f"device {place.number} differs"
            assert (await place.device.call("topic.sync", timeout_ms=0))["complete"]
        for key in {key for one in self.writes for key in one.changes}:
            writes = [one for one in self.writes if key in one.changes]
            least = max((one.stamp for one in writes if not one.may_be_lost), default=0)
            allowed = [one.changes[key] for one in writes if one.stamp >= least] + [None] * (not least)
            assert final.get(key) in allowed, f"{key} has not its latest value"
        files = b"".join(path.read_bytes() for one in self.places for path in one.folder.glob("state-*"))
        found = set(re.findall(rb"<\d+ \d>", files))
        kept = set() if self.is_private else {value[: value.index(b">") + 1] for value in final.values()}
        assert found <= kept, f"{found - kept} is on a disk"
        assert found or len(kept) < 2  # A page's end can cut a value in two.
        self.done["writes"] = len(self.writes)


async def run(seed: int, folder: Path) -> Counter[str]:
    """Play one seed, and return what has happened in it."""
    rng = Random(seed)
    async with simulated_village(rng) as village:
        one = Run(village, rng, folder)
        for place in one.places:
            await one.start(place)
        for _ in range(rng.choice([20, 40, 70])):
            await one.step()
        await one.meet()
        await one.judge()
    return one.done


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seeds", type=int, default=1000)
    parser.add_argument("--first", type=int, default=0)
    arguments, done, failed = parser.parse_args(), Counter(), []
    for seed in range(arguments.first, arguments.first + arguments.seeds):
        with (
            TemporaryDirectory() as folder,
            patch.object(trio_run, "_ALLOW_DETERMINISTIC_SCHEDULING", True),
            patch.object(trio_run, "_r", Random(seed)),
        ):
            try:
                options = {"clock": MockClock(autojump_threshold=0)}
                done += anyio.run(run, seed, Path(folder), backend="trio", backend_options=options)
            except Exception:
                traceback.print_exc(limit=-3)
                failed.append(seed)
    print(f"{arguments.seeds} seeds, {done['writes']} writes, {done['restores']} restores; failed: {failed}")
    return int(bool(failed))


if __name__ == "__main__":
    sys.exit(main())
