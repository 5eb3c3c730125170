"""Events that try "all changes sent" and a move: full disks, kills, retractions, unopened files."""

from asyncio import gather, sleep
from contextlib import asynccontextmanager

from sim.town import expectations as expect
from sim.town.aftermath import Aftermath
from sim.town.expectations import Broken, Person
from sim.town.system import full_disk

KINDS = ("message", "file", "file", "private message", "value", "retraction")
FULL_KEEPER_BYTES = 250  # two of the lives' files
MOMENTS_S = (0, 0.02, 0.05, 0.1, 0.5, 2.2, 4)  # around a round trip, a commit and an unasked comparison
PATIENCE_MS = 60_000


class Mishaps:
    """A part of ``Life``. Each event befalls the person's first computer."""

    def _mishaps(self, person):
        """Return weighted choices, as in ``Life._choices``."""
        rooms = [one for one in self._rooms_of(person) if len(one.devices) > 1]
        if not rooms:
            return []
        room = self.rng.choice(rooms)
        writing = {"room": room, "kind": self.rng.choice(KINDS), "at_keeper": self.rng.random() < 0.5}
        retracting = {
            "room": room,
            "author": self.rng.choice(self._authors(person, room)),
            "how": self.rng.choice(("online", "offline", "offline", "quitting")),
        }
        return [
            (3, self.meets_a_full_disk, writing),
            (2, self.meets_kills, writing),
            (2, self.meets_a_full_keeper, {"room": room}),
            (4, self.retracts, retracting),
            (2 * (len(room.ids) > 1), self.moves_with_unopened_files, {"room": room}),
        ]

    async def meets_a_full_disk(self, person, room, kind="message", at_keeper=False):
        async with self._one_receiver(person, room, kind, at_keeper) as (device, receiver, write):
            with full_disk(receiver):
                for _ in range(self.rng.randint(1, 3)):
                    await write()
                await self._asks(device, room, wait_ms=5_000)
                if is_killed := self.rng.random() < 0.5:
                    await receiver.kill()
            if is_killed:
                await receiver.start()

    async def meets_kills(self, person, room, kind="message", at_keeper=False):
        async with self._one_receiver(person, room, kind, at_keeper) as (device, receiver, write):
            for _ in range(2):
                await write()
                await self._glances(device, room)
                await (self.power.cut(receiver) if kind == "file" else receiver.kill())
                await self._asks(device, room)
                await receiver.start()
                await sleep(self.rng.choice(MOMENTS_S))

    async def meets_a_full_keeper(self, person, room):
        """Each further file displaces an earlier one, until the members are back."""
        device, keeper = person.devices[0], await self._get_room_keeper(room)
        await self._waits_until_sent(device, room, is_checked=False)
        await keeper.call("topic.join", topic_id=room.id, mirror={"max_bytes": FULL_KEEPER_BYTES})
        async with self._trouble(device, room, "only a keeper"):
            for _ in range(self.rng.randint(3, 4)):
                await self._share(device, room, self.rng.choice(("message", "value")), has_file=True)
                await self._glances(device, room)
                await sleep(0.01)
            self.counts["files that a keeper has dropped"] += not await self._asks(device, room, 8_000)
        await self._waits_until_sent(device, room)
        await keeper.call("topic.join", topic_id=room.id, mirror={})

    async def retracts(self, person, room, author, how):
        """``author`` is this computer, her other one, or a member's if she owns the group."""
        device = person.devices[0]
        text = await self._share(author, room, "message", has_file=self.rng.random() < 0.3)
        await self._settle()
        await self._waits_until_sent(device, room, is_checked=False)
        if how == "offline":
            await device.call("node.set_offline", offline=True)
        await self._retract(device, room, text)
        if how == "quitting":
            await device.quit()
            await sleep(1)
            self._destroy(device, room, "has quit among its neighbours")
            await device.start()
            return
        await self._glances(device, room)
        if how == "offline":
            await device.call("node.set_offline", offline=False)
        await self._waits_until_sent(device, room)

    async def moves_with_unopened_files(self, person, room):
        old, friend = person.devices[0], self._friend(person).devices[0]
        opened, *_ = [await self._share(friend, room, "message", has_file=True) for _ in range(3)]
        await self._settle()
        await expect.open_file(old, room, opened)
        async with self._friend_away(person, True):
            await self.moves(person)
            await expect.open_file(person.devices[-1], room, opened)

    # --- their steps ----------------------------------------------------------------------------------------

    def _authors(self, person, room):
        return room.devices if room.owner is person else person.devices

    async def _get_room_keeper(self, room):
        if not room.keeper:
            room.keeper, owner = await self._buy(Person("Keeper")), room.owner.devices[0]
            invitation = (await owner.call("topic.invite", topic_id=room.id, role="keeper"))["invitation"]
            await room.keeper.call("topic.join", invitation=invitation, remember=True, mirror={})
            await sleep(8)
        return room.keeper

    @asynccontextmanager
    async def _one_receiver(self, person, room, kind, at_keeper):
        """Switch all others off, as one sound copy would hide a false word of the receiver."""
        device = person.devices[0]
        if at_keeper:
            await self._get_room_keeper(room)
        authors = self.rng.choices(self._authors(person, room), k=3 * (kind == "retraction"))
        doomed = [await self._share(one, room, "message", has_file=False) for one in authors]
        await self._settle()

        async def write():
            if kind == "retraction":
                await self._retract(device, room, doomed.pop())
            elif kind == "private message":
                await self._write_privately(person, room, room.has_removed, device=device)
            else:
                await self._share(device, room, kind, has_file=kind == "file")

        others = [one for one in room.devices if one is not device]
        receiver = room.keeper if at_keeper else self.rng.choice(others)
        away = [one for one in (*others, room.keeper) if one and one is not receiver]
        await self._waits_until_sent(device, room, is_checked=False)  # A private file needs its receiver.
        await gather(*(one.quit() for one in away))
        await self._waits_until_sent(device, room, is_checked=False)
        yield device, receiver, write
        await self._waits_until_sent(device, room)
        await gather(*(one.start() for one in away))

    async def _retract(self, device, room, text):
        await device.call("topic.retract", topic_id=room.id, message_id=room.message_ids[text])
        room.retract(device, text)

    async def _glances(self, device, room):
        """Ask at a random moment, or wait until then for the first one at which all is sent."""
        moment_s = self.rng.choice(MOMENTS_S)
        if self.rng.random() < 0.5:
            await self._asks(device, room, wait_ms=int(1000 * moment_s))
        else:
            await sleep(moment_s)
            await self._asks(device, room)

    async def _waits_until_sent(self, device, room, is_checked=True):
        if await self._asks(device, room, PATIENCE_MS, is_checked):
            return
        # A friend may not hold a private file that somebody has sent to herself.
        unsent = (await device.call("topic.sync", topic_id=room.id, timeout_ms=0)).get("unsent_files", ())
        own = (one for person in self.people if device in person.devices for one in person.devices)
        has_other = any(one.is_online for one in own if one is not device)
        if has_other or not unsent or {one["hash"] for one in unsent} - room.own_files:
            raise Broken(f"{device.name} has unsent changes in {room.name}, although a neighbour has room")

    async def _asks(self, device, room, wait_ms=0, is_checked=True):
        """Return whether the device says that all is sent, and take it at its word."""
        result = await device.call("topic.sync", topic_id=room.id, sent=bool(wait_ms), timeout_ms=wait_ms)
        if is_checked and not result["unsent"]:
            self._destroy(device, room, "says that all is sent")
        return not result["unsent"]

    def _destroy(self, device, room, claim):
        has_reader = len(room.devices) > 1 or not room.keeper  # Only a member can show what a keeper holds.
        if room.writes[device] and has_reader:
            files = {text for text, author in room.new_files.items() if author is device}
            self.counts["files that were called sent"] += len(files)
            self.aftermaths.append(Aftermath.of(device, room, claim, files, self.power, self.folder))
            room.writes[device].clear()  # A second look at the same writes would cost as much again.
