"""Leaves with default options, at bad moments, and their judges.

- When a leave without ``discard`` succeeds, an ``Aftermath`` must find all of the leaver's writes,
  and all files of the event.
- A refusal takes nothing away, and the device goes on writing.
- Once a member that stays shows everything, the next leave works, unless nobody can confirm a private file.
"""

from asyncio import gather, sleep
from contextlib import asynccontextmanager

from kukuri_sidecar.errors import LastCopy
from sim.town import expectations as expect
from sim.town.aftermath import Aftermath
from sim.town.expectations import Broken, some, until_none
from sim.town.mishaps import MOMENTS_S
from sim.town.system import full_disk

TROUBLES = ("none", "offline", "outage", "alone", "others killed", "only a keeper", "full disk")
BREAKS = ("none", "none", "quit", "kill", "pause")  # between the last write and the leave
KINDS = ("message", "value", "file", "retraction", "private message")
SAVED_S = 3  # A kill before the commit would lose a message whether its author leaves or not.


class Departures:
    """A part of ``Life``. A guest has no account, and is gone by the end of the event."""

    def _departures(self, person):
        """Return weighted choices, as in ``Life._choices``."""
        if not (rooms := self._rooms_of(person)):
            return []
        who = {"room": self.rng.choice(rooms), "as_guest": self.rng.random() < 0.5}
        how = {
            "trouble": self.rng.choice(TROUBLES),
            "then": self.rng.choice(BREAKS),
            "kind": self.rng.choice(KINDS[:4] if who["as_guest"] else KINDS),
            "discard": self.rng.random() < 0.15,
        }
        return [
            (10, self.leaves_in_trouble, who | how),
            (4, self.leaves_with_a_guest, who | {"are_alone": self.rng.random() < 0.7}),
            (1, self.removes_a_writing_guest, {"room": who["room"]}),
        ]

    async def leaves_in_trouble(self, person, room, trouble, then, kind, as_guest=True, discard=False):
        device = await self._leaver(person, room, as_guest)
        if trouble == "only a keeper":
            await self._get_room_keeper(room)
        doomed = await self._share(device, room, "message", has_file=False)
        await self._waits_until_shown(device, room)
        async with self._trouble(device, room, trouble):
            if discard or kind in KINDS[:3]:
                await self._writes(device, room, kind if kind in KINDS[:3] else "message")
            elif kind == "retraction":
                await self._retract(device, room, doomed)
            else:
                await self._write_privately(person, room, room.has_removed, device=device)
            await self._interrupt(device, room, then)
            has_left = await self._tries_to_leave(device, room, discard=discard)
            if not has_left:
                await self._goes_on(device, room, is_paused=then == "pause")
        if not has_left:
            await self._leaves_at_last(device, room)
        await self._after_leaving(person, device, room)

    async def leaves_with_a_guest(self, person, room, as_guest=True, are_alone=True):
        """Neither may count on the other, so the judge looks only at those who stay."""
        pair = await self._leaver(person, room, as_guest), await self._guest(room)
        away = [one for one in (*room.devices, room.keeper) if are_alone and one and one not in pair]
        await gather(*(one.quit() for one in away))

        async def complaints():
            if away and pair[1].id not in pair[0].neighbors(room.id):
                yield f"{pair[0].name} does not meet {pair[1].name} in {room.name}"

        await until_none(complaints)
        for device in pair:
            await self._writes(device, room)
        await sleep(self.rng.choice(MOMENTS_S))
        have_left = await gather(*(self._asks_to_leave(one, room) for one in pair))
        gone = [one for one, has_left in zip(pair, have_left, strict=True) if has_left]
        staying = [one for one in pair if one not in gone]
        # A file that a refused device has only just added may not survive its own power cut.
        refused = {
            text: room.new_files.pop(text) for text, one in [*room.new_files.items()] if one in staying
        }
        for device in gone:
            self._has_left(device, room, gone)
        room.new_files |= refused
        for device in staying:
            await self._goes_on(device, room)
        await gather(*(one.start() for one in away))
        for device in staying:
            await self._leaves_at_last(device, room, gone)
            gone.append(device)
        for device in pair:
            await self._after_leaving(person, device, room)

    async def removes_a_writing_guest(self, person, room):
        """This refusal alone cannot end, as the group takes nothing more from the guest."""
        guest = await self._guest(room)
        async with self._trouble(guest, room, "offline"):
            await self._writes(guest, room)
            await self._dismiss(guest, room)
            await sleep(5)
        await sleep(self.rng.choice((0, 20)))
        if not await self._tries_to_leave(guest, room):
            await self._tries_to_leave(guest, room, discard=True)
        await self._after_leaving(person, guest, room)

    # --- their steps ----------------------------------------------------------------------------------------

    async def _writes(self, device, room, kind=None):
        kind = kind or self.rng.choice(KINDS[:3])
        await self._share(device, room, kind, has_file=kind == "file")

    async def _leaver(self, person, room, as_guest):
        """Her own computer can come back only if another of hers stays."""
        if as_guest:
            return await self._guest(room)
        if len(person.devices) < 2:
            await self.links(person)
            await self._settle()
        return person.devices[0]

    @asynccontextmanager
    async def _trouble(self, device, room, trouble):
        members = [one for one in room.devices if one is not device]
        others = [*members, *filter(None, [room.keeper])]
        if trouble == "none":
            yield
        elif trouble == "offline":
            await device.call("node.set_offline", offline=True)
            yield
            await device.call("node.set_offline", offline=False)
        elif trouble == "outage":
            device.router.is_up = False
            yield
            device.router.is_up = True
        elif trouble == "full disk":
            await gather(*(one.quit() for one in others[1:]))
            with full_disk(others[0]):
                yield
            await gather(*(one.start() for one in others[1:]))
        else:
            away = members if trouble == "only a keeper" else others
            await sleep(SAVED_S)
            await gather(*(one.kill() if trouble == "others killed" else one.quit() for one in away))
            yield
            await gather(*(one.start() for one in away))

    async def _interrupt(self, device, room, how):
        if how == "pause":
            await device.call("topic.leave", topic_id=room.id, forget=False)
        elif how != "none":
            await sleep(SAVED_S if how == "kill" else 0)
            await getattr(device, how)()
            await device.start()
        await sleep(self.rng.choice((0, *MOMENTS_S)))

    async def _leave(self, device, room):
        """Leave among members who are online, perhaps right after a write."""
        if self._is_random and self.rng.random() < 0.4:
            await self._writes(device, room)
        if not await self._tries_to_leave(device, room):
            await self._leaves_at_last(device, room)

    async def _tries_to_leave(self, device, room, discard=False, gone=()):
        if has_left := await self._asks_to_leave(device, room, discard):
            self._has_left(device, room, [device, *gone], discard)
        return has_left

    async def _asks_to_leave(self, device, room, discard=False):
        shown = await expect.read(device, room, partial=True)
        try:
            await device.call(
                "topic.leave", topic_id=room.id, remove_blobs=True, **({"discard": True} if discard else {})
            )
        except LastCopy as error:
            if discard or not {"unsent", "files"}.issuperset(error.details["reasons"]):
                raise Broken(f"{device.name} cannot leave {room.name}: {error}") from error
            if lost := shown - room.retracted - await expect.read(device, room, partial=True):
                raise Broken(f"a refused leave has cost {device.name} {some(lost)} in {room.name}") from error
            self.counts["refusals"] += 1
            self.counts["refusals for files"] += "files" in error.details["reasons"]
            return False
        self.counts["leaves with discard" if discard else "leaves"] += 1
        return True

    def _has_left(self, device, room, gone, discard=False):
        """This does not yield, so the aftermath shows the moment of the answer."""
        room.guests = [one for one in room.guests if one not in gone]
        if discard:
            room.shared -= room.writes[device]
            room.new_files.clear()
        elif room.writes[device] or room.new_files:
            files = set(room.new_files)
            self.counts["files after a leave"] += len(files)
            self.aftermaths.append(
                Aftermath.of(device, room, "has left", files, self.power, self.folder, gone)
            )
        room.writes[device].clear()

    async def _goes_on(self, device, room, is_paused=False):
        if is_paused:
            await device.call("topic.join", topic_id=room.id)
        if (standing := (await device.call("group.members", topic_id=room.id))["standing"]) != "active":
            raise Broken(f"a refused leave has made {device.name} {standing} in {room.name}")
        await self._writes(device, room)

    async def _leaves_at_last(self, device, room, gone=()):
        await self._waits_until_shown(device, room)
        if await self._tries_to_leave(device, room, gone=gone):
            return
        # The other side of a private file confirms it only to a device that the removed person has had.
        persons = {*room.ids.values(), *room.former_ids.values()}
        has_orphan = any(room.tickets.get(text) and {*ids} - persons for text, ids in room.parties.items())
        dry = await device.call("topic.leave", topic_id=room.id, dry_run=True)
        if device in room.guests or not has_orphan or list(dry["reasons"]) != ["files"]:
            raise Broken(f"{device.name} cannot leave {room.name}, although a member has everything")
        await self._tries_to_leave(device, room, discard=True, gone=gone)

    async def _waits_until_shown(self, device, room):
        """Wait until the device has a neighbour, and one other member shows all that it has to give."""

        async def complaints():
            held = room.shared & await expect.read(device, room, partial=True)
            for member in (one for one in room.devices if one is not device and one.is_online):
                shown = await expect.read(member, room, partial=True)
                if held <= shown and not shown & room.retracted and device.neighbors(room.id):
                    return
            yield f"no member gets all that {device.name} has in {room.name}"

        await until_none(complaints)

    async def _after_leaving(self, person, device, room):
        if device in person.devices:
            room.leave(person, device)
            await device.call("account.add", topic_id=room.id)
        else:
            await self._send_off(device, room)
