"""A random life of a group of honest people, few of whom are online at a time, with frequent removals.

- `listed`: nobody is out unless somebody has named them, or they are listed as in doubt.
- `kept`: what a staying member once held ends up at every staying member. No key is written twice.
- `secret`: a removed device never reads what its remover has written since, unless the removal was undone.
"""

from __future__ import annotations

from contextlib import AsyncExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import anyio

from e2e.groups import entries, invite, pause, put, say, texts
from peers import released
from peers.sidecar import RpcError, Sidecar, node

MEETINGS, MEETING_S, HEALING_S = 10, 1.0, 90.0
# What an honest device is told when it has missed some news.
REFUSALS = ("removed", "in_doubt", "not_admitted", "not_permitted", "unknown_member", "invitation_")


@dataclass(eq=False)
class Device:
    name: str
    is_old: bool
    host: Sidecar = None
    folder: str | None = None
    person: str | None = None
    is_keeper: bool = False
    has_joined: bool = False
    was_in: bool = False
    is_online: bool = False
    is_recalled: bool = False
    held: set = field(default_factory=set)
    barred: set = field(default_factory=set)
    removed: set = field(default_factory=set)
    backup: tuple[str, set, set] | None = None  # The file, and `held` and `removed` when it was made.


class RemovalLife:
    """``old_share`` of the devices run the last release."""

    def __init__(self, seed: int, folder: Path, old_share: float = 0.0) -> None:
        self.seed, self.steps, self.faults, self.meetings = seed, [], {}, []
        self._rng = rng = Random(seed)
        self._folder = folder
        self._devices = [Device(f"d{at}", rng.random() < old_share) for at in range(rng.randint(7, 9))]
        self._owner = self._devices[0]
        self._named: set[str] = set()
        self._stack = AsyncExitStack()

    def __str__(self) -> str:
        return "\n  ".join([f"seed {self.seed}: {self.faults}", *self.steps])

    async def live(self) -> RemovalLife:
        async with self._stack:
            await self._found()
            for number in range(MEETINGS):
                await self._meet(has_admin=number % 2 == 1)
            await self._judge()
        return self

    # --- living --------------------------------------------------------------------------------------------

    async def _found(self) -> None:
        owner = self._owner
        await self._start(owner)
        self._topic = (await owner.host.call("group.create", name="life"))["topic_id"]
        owner.has_joined = owner.is_online = True
        self._standing = await invite(owner.host, self._topic, uses=50)
        for device in self._devices[1:4]:
            await self._join(device, self._standing, owner, wait_ms=9_000)
        await self._call(owner, "group.set_role", endpoint_id=self._devices[1].host.endpoint_id, role="admin")
        await self._observe()

    async def _meet(self, *, has_admin: bool) -> None:
        rng = self._rng
        for device in self._joined:
            if device.is_online:
                await pause(device.host, self._topic)
                device.is_online = False
        if rng.random() < 0.1:
            await self._start(rng.choice(self._joined))
        # The first admins miss every other meeting, so they act on old news.
        admins = [one for one in self._devices[:2] if one.has_joined]
        others = [one for one in self._joined if one not in admins]
        present = [rng.choice(admins)] * has_admin + rng.sample(others, min(len(others), 2))
        self.steps.append(f"online: {[one.name for one in present]}")
        for device in present:
            if rng.random() < 0.6:  # before it has heard the news
                await self._try(self._remove, device)
        await self._connect(present)
        await self._observe()
        for device in present:
            acts = [self._bring, self._appoint, self._confirm, self._remove, self._leave, self._restore]
            if not device.backup:
                await self._try(self._back_up, device)
            for act in (self._write, *rng.choices(acts, [8, 3, 2, 1, 1, 2])):
                await self._try(act, device)
        await self._observe()

    async def _try(self, act, device: Device) -> None:
        try:
            if not device.is_keeper:
                await act(device, await self._call(device, "group.members"))
        except RpcError as error:
            if not error.kind.startswith(REFUSALS):
                raise

    async def _write(self, device: Device, _) -> None:
        self.steps.append(f"{device.name} writes {(word := f'{device.name}_{len(self.steps)}')}")
        await put(device.host, self._topic, **{word: b"x"})
        device.held.add(word)
        for other in device.removed:
            other.barred.add(word)
        if device.is_online:
            await say(device.host, self._topic, word.encode())

    async def _bring(self, device: Device, members) -> None:
        if new := next((one for one in self._devices if one.host is None), None):
            way = self._rng.choice(["standing"] * 3 + ["member", "device", "device", "keeper"])
            text = self._standing if way == "standing" else await invite(device.host, self._topic, role=way)
            self.steps.append(f"{device.name} brings {new.name} ({way})")
            new.is_keeper = way == "keeper"
            await self._join(new, text, device)
            await self._try(self._write, new)

    async def _remove(self, device: Device, members) -> None:
        spared = (device.host.endpoint_id, self._owner.host.endpoint_id)
        others = [(one, id_) for one in members["people"] for id_ in one["devices"] if id_ not in spared]
        if len(others) >= 2:
            person, id_ = self._rng.choice(sorted(others, key=lambda one: self._by_id(one[1]).name))
            is_lost = person["role"] == "owner" or person["person"] == members["person"]
            await self._call(device, "group.remove", endpoint_id=id_, device_only=is_lost)
            self.steps.append(f"{device.name} removes {self._by_id(id_).name}")
            self._named.add(id_ if is_lost else person["person"])
            device.removed.update(map(self._by_id, [id_] if is_lost else person["devices"]))
            await self._write(device, members)
            if self._rng.random() < 0.5:
                self._standing = await invite(device.host, self._topic, uses=50)

    async def _appoint(self, device: Device, _) -> None:
        other = self._rng.choice(self._joined)
        await self._call(device, "group.set_role", endpoint_id=other.host.endpoint_id, role="admin")
        self.steps.append(f"{device.name} appoints {other.name}")

    async def _confirm(self, device: Device, members) -> None:
        for doubt in (one for one in members.get("in_doubt", ()) if not one["confirmed"]):
            await self._call(device, "group.confirm", endpoint_id=doubt["endpoint_id"])
            for other in map(self._by_id, doubt["devices"]):
                self.steps.append(f"{device.name} confirms {other.name} ({doubt['reason']})")
                other.is_recalled |= doubt["reason"] == "remover_removed"

    async def _leave(self, device: Device, members) -> None:
        if device is not self._owner:
            self.steps.append(f"{device.name} leaves")
            await self._call(device, "topic.leave", discard=True)
            device.has_joined = device.is_online = False

    async def _back_up(self, device: Device, members) -> None:
        if members["standing"] == "active":
            path = str(self._folder / f"{len(self.steps)}.backup")
            self.steps.append(f"{device.name} makes a backup")
            device.backup = path, set(device.held), set(device.removed)
            await device.host.call("profile.backup", path=path, unencrypted=True)

    async def _restore(self, device: Device, _) -> None:
        """What only this device has held since its backup is lost with it."""
        if device.backup:
            self.steps.append(f"{device.name} loses its machine, and restores its last backup")
            (path, device.held, device.removed), device.backup = device.backup, None
            device.folder = path + ".restored"
            await device.host.call("profile.restore", path=path, data_dir=device.folder)
            await self._start(device)

    # --- judging -------------------------------------------------------------------------------------------

    async def _judge(self) -> None:
        self.steps.append("all are online")
        for rule, check in (("listed", self._unlisted), ("kept", self._lacking)):
            deadline = anyio.current_time() + HEALING_S
            while True:
                await self._connect(self._joined)
                await self._observe()
                fault = await check(await self._call(self._owner, "group.members"))
                if not fault or anyio.current_time() > deadline:
                    break
                await anyio.sleep(MEETING_S)
            self.faults |= {rule: fault} if fault else {}
        if read := {one.name for one in self._devices if one.held & one.barred and not one.is_recalled}:
            self.faults["secret"] = read

    async def _unlisted(self, members) -> list[str]:
        listed = {id_ for one in (*members["people"], *members.get("in_doubt", ())) for id_ in one["devices"]}
        listed.update(members["keepers"])
        return [one.name for one in self._unnamed if one.host.endpoint_id not in listed]

    async def _lacking(self, members) -> dict[str, set]:
        """The owner confirms everybody, so all who were not named are to stay."""
        await self._confirm(self._owner, members)
        active = {id_ for one in members["people"] for id_ in one["devices"]}
        staying = [one for one in self._judged if one.host.endpoint_id in active or one in self._unnamed]
        due = set().union(*(one.held for one in staying))
        lacks = {one.name: due - await self._holds(one) for one in staying if not one.is_keeper}
        return {name: words for name, words in lacks.items() if words}

    @property
    def _judged(self) -> list[Device]:
        return [one for one in self._joined if one.was_in]

    @property
    def _unnamed(self) -> list[Device]:
        return [one for one in self._judged if self._named.isdisjoint([one.host.endpoint_id, one.person])]

    async def _observe(self) -> None:
        online = [one for one in self._joined if one.is_online]
        deadline = anyio.current_time() + MEETING_S + 2.5 * any(one.is_keeper for one in self._joined)
        for device in online:
            if (await self._call(device, "group.members"))["standing"] == "active":
                wait_ms = max(0, round(1000 * (deadline - anyio.current_time())))
                await self._call(device, "topic.sync", timeout_ms=wait_ms)
        for device in online:
            members = await self._call(device, "group.members")
            device.was_in |= members["standing"] == "active"
            device.person = members["person"] or device.person
            device.held |= await self._holds(device)

    async def _holds(self, device: Device) -> set:
        if device.is_keeper:
            return set()
        return {*await texts(device.host, self._topic), *await entries(device.host, self._topic)}

    # --- processes -----------------------------------------------------------------------------------------

    @property
    def _joined(self) -> list[Device]:
        return [one for one in self._devices if one.has_joined]

    def _by_id(self, endpoint_id: str) -> Device:
        return next(one for one in self._devices if one.host and one.host.endpoint_id == endpoint_id)

    async def _call(self, device: Device, method: str, **params):
        return await device.host.call(method, topic_id=self._topic, **params)

    async def _start(self, device: Device) -> None:
        if device.host:
            self.steps.append(f"{device.name} is killed")
            await anyio.sleep(MEETING_S)  # A message that a neighbour was sent is saved a little later.
            device.host.process.kill()
            await device.host.process.wait()
        folder = device.folder or str(self._folder / device.name)
        run = (released.node if device.is_old else node)(data_dir=folder)
        device.host = await self._stack.enter_async_context(run)

    async def _join(self, device: Device, invitation: str, member: Device, wait_ms: int = 2_000) -> None:
        await self._start(device)
        await device.host.call(
            "topic.join", invitation=invitation, bootstrap=[member.host.address], remember=True
        )
        device.has_joined = device.is_online = True
        with suppress(RpcError):
            await self._call(device, "group.wait", timeout_ms=wait_ms)

    async def _connect(self, devices: list[Device]) -> None:
        for at, device in enumerate(devices):
            await self._call(device, "topic.join", bootstrap=[one.host.address for one in devices[:at]])
            device.is_online = True
