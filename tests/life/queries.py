"""A random life of a history, in which every query must equal a filter over the plain pages.

Of three devices, `d1` never has an index. In a group, `d0` and `d2` are one person's.
"""

from __future__ import annotations

import sqlite3
from collections import Counter
from contextlib import AsyncExitStack, closing
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import anyio

from e2e.groups import enter, invite, pause, say
from kits.room_secrets import KEY_HEX
from life import query_oracle as oracle
from peers.sidecar import DEADLINE_S, Json, RpcError, Sidecar, node
from sim.devices import b64

ROOMS = ("public", "private", "group", "group with private messages")
QUERIES, MEETING_MS, GROUP_BYTES = 4, 1_000, 400_000


@dataclass(eq=False)
class Device:
    name: str
    host: Sidecar = None
    person: str | None = None
    is_online: bool = True
    held: dict[str, Json] = field(default_factory=dict)  # Its history at the last check.


class QueryLife:
    """The seed also chooses one of ``ROOMS``. ``seen`` counts what has really happened."""

    def __init__(self, seed: int, folder: Path) -> None:
        self.seed, self.steps, self.faults, self.meetings, self.seen = seed, [], {}, [], Counter()
        self._rng, self._folder, self._room = Random(seed), folder, ROOMS[seed % len(ROOMS)]
        self._has_private = self._room == ROOMS[-1]
        self._devices = [Device(f"d{at}") for at in range(3)]
        self._retracted: set[str] = set()
        self._stack = AsyncExitStack()

    def __str__(self) -> str:
        return "\n  ".join([f"seed {self.seed}, queries, {self._room}: {self.faults}", *self.steps])

    async def live(self) -> QueryLife:
        acts = [self._write, self._retract, self._write_apart, self._evict, self._kill, self._reindex] * 2
        acts += [self._lose_index]
        self._rng.shuffle(acts)
        async with self._stack:
            try:
                await self._found()
                for act in acts:
                    device = self._rng.choice(self._devices[::2])
                    self.steps.append(f"{device.name}: {act.__name__[1:]}")
                    await act(device)
                    await self._check(device)
                    await self._connect(self._devices)
                    for one in self._devices:
                        await self._check(one)
            except (AssertionError, RpcError) as error:
                self.faults["queries"] = str(error)
        return self

    # --- living --------------------------------------------------------------------------------------------

    async def _found(self) -> None:
        first, rng = self._devices[0], self._rng
        for device in self._devices:
            await self._start(device)
            options = {} if device.name == "d1" else {"index": oracle.index(rng)}
            self.steps.append(f"{device.name} joins with {options}")
            if not self._room.startswith("group"):
                options |= {"key_hex": KEY_HEX} if self._room == "private" else {"topic": "life"}
                joined = await device.host.call(
                    "topic.join", mode="signed", history={}, remember=True, **options
                )
                self._topic = joined["topic_id"]
                continue
            if device is first:
                self._topic = (await first.host.call("group.create", name="life", **options))["topic_id"]
            else:
                text = await invite(first.host, self._topic, role="device" if options else "member")
                await enter(device.host, text, remember=True, **options)
            device.person = (await self._call(device, "group.members"))["person"]
        await self._connect(self._devices)
        for device in self._devices:
            await self._write(device)

    async def _write(self, device: Device) -> None:
        for _ in range(12):
            await say(device.host, self._topic, oracle.payload(self._rng))
        if self._has_private:
            person = next(one.person for one in self._devices if one.person != device.person)
            for _ in range(4):
                text = b64(oracle.payload(self._rng))
                await self._call(device, "group.send_private", person=person, payload_b64=text)

    async def _retract(self, device: Device) -> None:
        await self._write(device)
        if self._rng.random() < 0.7:
            await self._call(device, "topic.count")  # The index takes in new messages only when asked.
        own = [one for one in await self._plain(device) if one["author"] == device.host.endpoint_id]
        for message in Random(self._rng.random()).sample(own[:10], 3):
            await self._call(device, "topic.retract", message_id=message["message_id"])
            self._retracted.add(message["message_id"])
        await self._check(device, message)

    async def _write_apart(self, device: Device) -> None:
        """What `d1` writes here arrives after the newer messages of the device."""
        for one in (self._devices[1], device):
            await self._connect([one])
            await self._retract(one)

    async def _evict(self, device: Device) -> None:
        """A group limits only its bytes, and evicts within the last tenth of them."""
        limit = {"max_messages": self._rng.randint(70, 110)}
        if device.person:
            limit = {"max_bytes": GROUP_BYTES}
            if not self.seen["evicted"]:
                await self._pad(device, 9, GROUP_BYTES // 10)
        for one in (device, self._devices[1]):
            await self._call(one, "topic.join", history=limit, discard=True)
            await self._write(one)
            await self._check(one)
            await self._pad(one, 12, 3_500)

    async def _pad(self, device: Device, count: int, size_bytes: int) -> None:
        for _ in range(count):
            await say(device.host, self._topic, b"{}".ljust(size_bytes))

    async def _kill(self, device: Device) -> None:
        await self._retract(self._devices[1])
        await self._write(device)
        await anyio.sleep(self._rng.choice([0, 0.01, 0.03]))
        await self._start(device)

    async def _reindex(self, device: Device) -> None:
        for index in (self._rng.choice([[], oracle.index(self._rng)]), oracle.index(self._rng)):
            await self._retract(device)
            self.steps.append(f"{device.name} indexes {index}")
            await self._call(device, "topic.join", index=index)

    async def _lose_index(self, device: Device) -> None:
        await self._stop(device)
        (path,) = (self._folder / device.name).glob("history-*.sqlite2")
        with closing(sqlite3.connect(path)) as sql:
            parts = sql.execute("SELECT type, name FROM sqlite_master WHERE name GLOB 'terms*'").fetchall()
            assert parts, f"{device.name} has no index"
            for kind, name in self._rng.choice([parts, [self._rng.choice(parts)]]):
                self.steps.append(f"{device.name} loses {name}")
                sql.execute(f"DROP {kind} IF EXISTS {name}")
        self.seen["lost indexes"] += 1
        await self._start(device)

    # --- judging -------------------------------------------------------------------------------------------

    async def _check(self, device: Device, retracted: Json | None = None) -> None:
        """Messages may arrive meanwhile, so a wrong answer counts if the plain history has not changed."""
        seed, plain = self._rng.random(), await self._plain(device)
        for number in range(QUERIES // 4 if retracted else QUERIES):
            rng = Random(seed + number)
            query = oracle.filters(rng)
            if self._has_private and rng.random() < 0.3:
                query["with_person"] = rng.choice([True, self._devices[device.name != "d1"].person])
            try:
                await self._ask(device, query, plain, rng, retracted)
            except (AssertionError, RpcError) as error:
                was, plain = plain, await self._plain(device)
                if _ids(was) == _ids(plain):
                    raise AssertionError(f"{device.name}, {query}: {error}") from error
                self.seen["overtaken"] += 1
        now, newest = (
            dict(zip(_ids(plain), plain, strict=True)),
            max(map(oracle.order, device.held.values()), default=()),
        )
        self.seen["late"] += sum(oracle.order(now[one]) < newest for one in now.keys() - device.held)
        self.seen["evicted"] += len(device.held.keys() - now - self._retracted)
        device.held = now

    async def _ask(
        self, device: Device, query: Json, plain: list[Json], rng: Random, retracted: Json | None
    ) -> None:
        due = [one for one in plain if oracle.matches(one, query, device.person)]
        paged = query | {"limit": rng.choice([1, 2, 5] if len(due) < 12 else [9, 20, 64])}
        _compare("pages", await self._walk(device, paged, "before"), due)
        await self._count(device, query, due, rng)
        peers = [one for one in plain if bool(one["to_person"]) == ("with_person" in query)]
        if retracted or peers:
            await self._jump(device, paged, due, retracted or rng.choice(rng.choice([due or peers, peers])))
        if device.is_online and rng.random() < 0.25:
            await self._follow(device, query, due)
        self.seen["queries"] += 1
        self.seen["selective"] += 0 < len(due) < len(peers)

    async def _count(self, device: Device, query: Json, due: list[Json], rng: Random) -> None:
        read = {
            one["author"]: one["author_time_ms"] - rng.randrange(2)
            for one in rng.sample(due, min(len(due), 2))
        }
        badge = {"read": read, "others_only": rng.random() < 0.5}
        key, me = ("person", device.person) if device.person else ("author", device.host.endpoint_id)
        unread = [one for one in due if one["author_time_ms"] > read.get(one["author"], 0)]
        unread = [one for one in unread if not badge["others_only"] or one[key] != me]
        for more, wanted in (({}, due), (badge, unread)):
            count = (await self._call(device, "topic.count", **query, **more))["count"]
            assert count == len(wanted), f"the count with {more} is {count}, not {len(wanted)}"

    async def _jump(self, device: Device, query: Json, due: list[Json], target: Json) -> None:
        page = await self._call(device, "topic.history", around=target["message_id"], **query)
        newer = await self._walk(device, query, "after", page["after"]) if page["after"] else []
        older = await self._walk(device, query, "before", page["before"]) if page["before"] else []
        what, place = f"{query['limit']} around {target['message_id']}", oracle.order(target)
        _compare(what, newer + page["messages"] + older, due)
        assert bool(due) <= len(page["messages"]) <= query["limit"], f"{what}: {len(page['messages'])} came"
        assert all(oracle.order(one) > place for one in newer), f"{what}: the page is too old"
        assert all(oracle.order(one) < place for one in older), f"{what}: the page is too new"

    async def _follow(self, device: Device, query: Json, due: list[Json]) -> None:
        events, start = device.host.events, len(device.host.events)
        cursor = (await self._call(device, "topic.follow", past=True, **query))["cursor"]

        def came() -> list[Json]:
            return [one for one in events[start:] if one.get("cursor") == cursor and one["kind"] == "message"]

        with anyio.move_on_after(DEADLINE_S):
            while len(came()) < len(due):
                await anyio.sleep(0.02)
                if {*_ids(due)} - {*_ids(await self._plain(device))}:
                    break
        await device.host.call("topic.unfollow", cursor=cursor)
        _compare("a cursor", sorted(came(), key=oracle.order, reverse=True), due)

    async def _plain(self, device: Device) -> list[Json]:
        messages = await self._walk(device, {}, "before")
        if self._has_private:
            messages += await self._walk(device, {"with_person": True}, "before")
        return sorted(messages, key=oracle.order, reverse=True)

    async def _walk(self, device: Device, query: Json, way: str, cursor: str | None = None) -> list[Json]:
        messages, passed = [], set()
        while True:
            page = await self._call(device, "topic.history", **query, **{way: cursor})
            messages = messages + page["messages"] if way == "before" else page["messages"] + messages
            if (cursor := page[way]) is None:
                return messages
            assert cursor not in passed, f"`{way}` goes in a circle"
            passed.add(cursor)

    # --- processes -----------------------------------------------------------------------------------------

    async def _call(self, device: Device, method: str, **params) -> Json:
        return await device.host.call(method, topic_id=self._topic, **params)

    async def _stop(self, device: Device) -> None:
        if device.host.process.returncode is None:
            device.host.process.kill()
            await device.host.process.wait()

    async def _start(self, device: Device) -> None:
        if device.host:
            await self._stop(device)
        folder = str(self._folder / device.name)
        device.host = await self._stack.enter_async_context(node(data_dir=folder))
        await device.host.call("events.subscribe", types=["topic.entry"])

    async def _connect(self, devices: list[Device]) -> None:
        """Have exactly these online."""
        for device in self._devices:
            if device.is_online and device not in devices:
                await pause(device.host, self._topic)
            device.is_online = device in devices
        for at, device in enumerate(devices):
            await self._call(device, "topic.join", bootstrap=[one.host.address for one in devices[:at]])
        for device in devices if len(devices) > 1 else ():
            await self._call(device, "topic.sync", timeout_ms=MEETING_MS)


def _ids(messages: list[Json]) -> list[str]:
    return [one["message_id"] for one in messages]


def _compare(what: str, came: list[Json], due: list[Json]) -> None:
    got, wanted = ([(one["message_id"], one["payload_b64"]) for one in side] for side in (came, due))
    assert got == wanted, (
        f"{what}: {len(got)} came, {len(wanted)} are due; "
        f"missing {sorted({*wanted} - {*got})[:2]}, wrong {sorted({*got} - {*wanted})[:2]}"
    )
