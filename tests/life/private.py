"""A random life of private messages, beside three members and a keeper of the last release.

- `read`: a device reads exactly those of its person that were written while it was in, were handed over or
  open by the person's key, and are not retracted. That also holds if only a release has carried them, and
  for `dan`, who is upgraded at the end while alone.
- `quiet`: no host hears of one without asking, nor of a gap or an invalid message.
- `warned`: a sender who is connected to the receiver gets no warning.
- `sealed`: every device stores all of them, and the keys in its profile open only those that it has read.
"""

from __future__ import annotations

from base64 import b64decode
from collections import Counter
from contextlib import AsyncExitStack
from dataclasses import dataclass, field
from pathlib import Path
from random import Random

import anyio

from e2e.groups import enter, invite, pause, say, texts
from e2e.hosts import until
from life.key_search import search
from peers import released
from peers.sidecar import Json, RpcError, Sidecar, node
from sim.devices import b64

SAVED_S = 1.0  # A history is promised to be on disk after this.


@dataclass(eq=False)
class Device:
    name: str
    is_released: bool = False
    hosts: list[Sidecar] = field(default_factory=list)
    person: str | None = None  # A keeper has none.
    is_online: bool = True

    @property
    def host(self) -> Sidecar:
        return self.hosts[-1]


@dataclass(eq=False)
class Letter:
    id: str
    text: bytes
    sender: Device
    from_person: str
    to_person: str
    readers: list[Device]
    former_readers: list[Device] = field(default_factory=list)
    is_retracted: bool = False


class PrivateLife:
    """``seen`` counts what has really happened."""

    def __init__(self, seed: int, folder: Path) -> None:
        self.seed, self.steps, self.faults, self.meetings, self.seen = seed, [], {}, [], Counter()
        self._rng, self._folder, self._stack = Random(seed), folder, AsyncExitStack()
        self._new = [Device(name) for name in ("ada", "ben", "cem")]
        self._old = [Device(name, is_released=True) for name in ("dan", "eve", "fay", "keeper")]
        self._handovers = 0
        self._devices: list[Device] = []
        self._letters: list[Letter] = []
        self._posts: list[bytes] = []

    def __str__(self) -> str:
        return "\n  ".join([f"seed {self.seed}, private messages: {self.faults}", *self.steps])

    async def live(self) -> PrivateLife:
        acts = [(self._carry, one) for one in self._old] + [(self._talk, one) for one in self._old[::2]]
        acts += [(act, self._rng.choice(self._new)) for act in (self._move, self._link, self._kill)]
        self._rng.shuffle(acts)
        async with self._stack:
            try:
                await self._found()
                for act, device in [*acts, (self._upgrade, self._old[0])]:
                    self.steps.append(f"{act.__name__[1:]}: {device.name}")
                    await act(device)
            except (AssertionError, RpcError) as error:
                self.faults["read"] = str(error)
        for device in () if "read" in self.faults else self._devices:
            self._judge_events(device)
            self._judge_profile(device)
        return self

    # --- living --------------------------------------------------------------------------------------------

    async def _found(self) -> None:
        owner = self._new[0]
        await self._start(owner)
        self._topic = (await owner.host.call("group.create", name="life"))["topic_id"]
        owner.person = (await self._call(owner, "group.members"))["person"]
        self._devices.append(owner)
        for device in self._new[1:] + self._old:
            await self._bring(owner, device, "keeper" if device.name == "keeper" else "member")
        for device in self._new + self._old[:3]:
            await self._listen(device)

    async def _bring(self, inviter: Device, device: Device, role: str, **options) -> None:
        if not device.hosts:
            await self._start(device)
        members = await enter(
            device.host, await invite(inviter.host, self._topic, role=role, **options), remember=True
        )
        device.person = members["person"]
        self._devices.append(device)
        await self._news_of(device)

    async def _news_of(self, device: Device) -> None:
        """Wait until all know whether a device is in the group."""

        async def all_know() -> bool:
            lists = [str(await self._call(one, "group.members")) for one in self._devices]
            return all((device.host.endpoint_id in one) == (device in self._devices) for one in lists)

        await until(all_know, f"news of {device.name}")

    async def _carry(self, carrier: Device) -> None:
        """The sender and the receiver do not meet."""
        sender = self._rng.choice(self._new)
        receiver = self._rng.choice([one for one in self._new if one.person != sender.person])
        await self._fetch(sender)
        await self._meet(sender, *[carrier] * self._rng.randrange(2))
        await self._write(sender, receiver)
        await self._meet(sender, carrier)
        await self._meet(carrier, receiver)

    async def _talk(self, receiver: Device) -> None:
        sender = self._rng.choice([one for one in self._new if one.person != receiver.person])
        await self._fetch(sender)
        await self._meet(sender, receiver)
        await self._meet(*self._devices)
        warnings = await self._write(sender, receiver)
        if warnings:
            self.faults["warned"] = f"{sender.name} to {receiver.name}: {warnings}"
        await self._meet(*self._devices)

    async def _link(self, device: Device) -> None:
        await self._talk(device)
        self._new.append(phone := Device(f"{device.name}2"))
        hands_over = self._rng.random() < 0.7
        await self._bring(device, phone, "device", private_messages=hands_over)
        self._handovers += hands_over
        for letter in self._kept if hands_over else ():
            letter.readers += [phone] * (device in letter.readers)
        await self._meet(*self._devices)
        await self._talk(device)
        if self._rng.random() < 0.5:
            await self._hand_on(phone, next(one for one in self._new if one.person != phone.person))

    async def _hand_on(self, phone: Device, other: Device) -> None:
        self.steps.append(f"{phone.name} leaves, and {other.name} links it")
        await self._call(phone, "group.remove", endpoint_id=phone.host.endpoint_id, device_only=True)
        self._devices.remove(phone)
        for letter in self._letters:
            if phone in letter.readers:
                letter.readers.remove(phone)
                is_shared = other.person in (letter.from_person, letter.to_person)
                (letter.readers if is_shared else letter.former_readers).append(phone)
        await self._news_of(phone)
        await self._bring(other, phone, "device")
        await self._talk(phone)

    async def _move(self, device: Device) -> None:
        """A laptop joins with the recovery key, and a sender who has not heard of it writes."""
        sender = self._rng.choice([one for one in self._new if one.person != device.person])
        await self._meet(*self._devices)
        await self._meet(device)
        await self._start(laptop := Device(f"{device.name}3", person=device.person))
        await enter(laptop.host, (await self._call(device, "group.export"))["recovery"], remember=True)
        self._devices.append(laptop)
        for letter in self._kept:
            letter.readers += [laptop] * (device.person in (letter.from_person, letter.to_person))
        await self._meet(device, laptop)
        await self._meet(sender)
        await self._write(sender, device)
        await self._meet(*self._devices)
        await self._call(laptop, "group.export", forget=True)
        await self._news_of(laptop)

    async def _kill(self, device: Device) -> None:
        """It dies just after writing, with the only copies."""
        await self._fetch(device)
        await self._meet(device)
        await anyio.sleep(SAVED_S)
        await self._write(device, self._rng.choice(self._old[:2]))
        device.host.process.kill()
        await self._start(device)
        await self._meet(device)

    async def _upgrade(self, device: Device) -> None:
        await self._meet(*self._devices)
        await self._meet(device)
        await device.host.process.stdin.aclose()
        device.is_released = False
        await self._start(device)
        await self._meet(device)

    async def _write(self, sender: Device, receiver: Device) -> list:
        """Write letters between posts, retract one, and return the last one's warnings."""
        self.steps.append(f"{sender.name} writes to {receiver.name}")
        readers = [one for one in self._devices if one.person in (sender.person, receiver.person)]
        for number in range(self._rng.randint(2, 3)):
            text = f'{{"text":"letter {self._rng.randbytes(8).hex()}"}}'.encode()
            sent = await self._call(
                sender, "group.send_private", person=receiver.person, payload_b64=b64(text)
            )
            self._letters.append(
                Letter(sent["message_id"], text, sender, sender.person, receiver.person, readers[:])
            )
            if number == 0:
                letter = self._rng.choice(
                    [one for one in self._kept if one.sender is sender and one.from_person == sender.person]
                )
                await self._call(sender, "topic.retract", message_id=letter.id)
                letter.is_retracted = True
            self._posts.append(b"post %d" % len(self._posts))
            await say(sender.host, self._topic, self._posts[-1])
        return sent["warnings"]

    async def _fetch(self, device: Device) -> None:
        if not device.is_online:
            await self._meet(next(one for one in self._devices if one.is_online), device)

    async def _meet(self, *devices: Device) -> None:
        """Have exactly these online, of which one holds everything, until all do."""
        self.steps.append(f"online: {[one.name for one in devices]}")
        for device in self._devices:
            if device.is_online and device not in devices:
                await pause(device.host, self._topic)
            device.is_online = device in devices
        for at, device in enumerate(devices):
            await self._call(device, "topic.join", bootstrap=[one.host.address for one in devices[:at]])
        for device in devices:
            await self._catch_up(device, is_alone=len(devices) == 1)

    # --- judging -------------------------------------------------------------------------------------------

    @property
    def _kept(self) -> list[Letter]:
        return [one for one in self._letters if not one.is_retracted]

    async def _catch_up(self, device: Device, *, is_alone: bool) -> None:
        faults = []

        async def is_right() -> bool:
            faults[:] = [await self._misread(device, is_alone)]
            return not faults[0]

        try:
            await until(is_right, "agreement", 90)
        except AssertionError as error:
            raise AssertionError(f"{device.name}: {faults or error}") from None

    async def _misread(self, device: Device, is_alone: bool) -> str | None:
        sync, total = await self._call(device, "topic.sync", timeout_ms=0), len(self._posts + self._kept)
        total += self._handovers
        if sync["messages"] != total or not (is_alone or sync["state"] == "synced"):
            return f"{sync}, of {total} messages"
        if device.person and (posts := await texts(device.host, self._topic)) != sorted(self._posts):
            return f"the plain history is {posts}"
        others = sorted({one.person for one in self._devices} - {None, device.person})
        for asked in () if not device.person else (True, *others):
            due = sorted(
                (one.text, one.from_person, one.to_person)
                for one in self._kept
                if device in one.readers and asked in (True, one.from_person, one.to_person)
            )
            page = (await self._call(device, "topic.history", with_person=asked))["messages"]
            came = sorted((b64decode(one["payload_b64"]), one["person"], one["to_person"]) for one in page)
            count = (await self._call(device, "topic.count", with_person=asked))["count"]
            if (came, count) != (due, len(due)):
                return f"with {asked} it counts {count} of {len(due)}, and differs in {set(came) ^ set(due)}"
        return None

    def _judge_events(self, device: Device) -> None:
        ids = {one.id for one in self._letters}
        for host in device.hosts:
            for event in host.events:
                is_shown = event.get("message_id") in ids and event.get("payload_b64")
                if is_shown or event["type"] in ("topic.gap", "topic.invalid"):
                    self.faults["quiet"] = f"{device.name}: {event}"

    def _judge_profile(self, device: Device) -> None:
        """That the readers' profiles open shows that the search works."""
        folder = self._folder / device.name
        raw = b"".join(path.read_bytes() for path in folder.rglob("*") if path.is_file())
        raw += "".join(line for host in device.hosts for line in host.log).encode()
        found = search(folder, self._topic)
        for letter in self._letters:
            layers, is_reader = found.get(letter.id), device in letter.readers + letter.former_readers
            came = None if layers is None else [letter.text in one for one in layers]
            due = None if letter.is_retracted else [False] * bool(device.person) + [True] * is_reader
            if came != due or letter.text in raw or b64(letter.text).encode() in raw:
                self.faults["sealed"] = (
                    f"{device.name}, {letter.text}: layers with the text {came}, not {due}"
                )
            elif not letter.is_retracted:
                self.seen["opened by a reader's keys" if is_reader else "closed to another's keys"] += 1

    # --- processes -----------------------------------------------------------------------------------------

    async def _call(self, device: Device, method: str, **params) -> Json:
        return await device.host.call(method, topic_id=self._topic, **params)

    async def _start(self, device: Device) -> None:
        if device.hosts:
            await device.host.process.wait()
        folder = str(self._folder / device.name)
        run = (released.node if device.is_released else node)(data_dir=folder)
        device.hosts.append(await self._stack.enter_async_context(run))
        if device in self._devices:
            await self._listen(device)

    async def _listen(self, device: Device) -> None:
        """A cursor without a filter must pass no letter either."""
        await device.host.call("events.subscribe", types=["topic.entry"])
        await self._call(device, "topic.follow", past=True)
