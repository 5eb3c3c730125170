"""Random lives of two friends with accounts, who link, retire, lose and restore computers as the guides say.

After each event they follow the advice of every note, and all that ``expectations`` has must come true.
``mishaps``, ``departures`` and ``defaults`` have further events. ``aftermath`` judges a leave, and a device's
word that all its changes are sent.
"""

import json
from asyncio import gather, sleep
from base64 import b64encode
from collections import Counter
from contextlib import asynccontextmanager
from copy import copy
from itertools import count
from tempfile import TemporaryDirectory
from traceback import format_exc

from kits.account_kit import get, members, standings, start_with_own_key
from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.rooms.backup.restoring import restore
from sim.town import expectations as expect
from sim.town.defaults import Defaults
from sim.town.departures import Departures
from sim.town.expectations import PAUSES_S, Broken, Person, Room, attempt, until_none
from sim.town.mishaps import Mishaps
from sim.town.power import Power
from sim.town.town import memory_disk, run

EVENTS = 5
CONFIG = {"enable_dht": False, "relay": {"mode": "disabled"}}  # The other stories are about finding a way.
MOST_DEVICES, MOST_ROOMS = 3, 4
MANY_NOTES = 140  # over two pages of a sync
ADVICE_AFTER_S = 8  # Most notes end by themselves, and an early unlock would hide those that do not.
GLANCES = 0.3  # After this share of its everyday writes, a random life asks whether all is sent.


class Life(Mishaps, Departures, Defaults):
    def __init__(self, town, folder, power):
        self.town, self.rng, self.power = town, town.rng, power
        self.people = self.ada, self.ben = Person("Ada"), Person("Ben")
        self.rooms, self.told, self.counts = [], [], Counter()
        self.aftermaths, self.folder = [], folder  # The folder outlasts the town.
        self._is_random = False
        self._keychain = copy(town.rng)  # So sealing does not change which life a seed tells.
        self._numbers = count(1)
        self._outsiders = []  # Removed computers, which run on in other hands until the next event.
        self._pending = []  # The removals that the user has been told to check again.

    async def begin(self):
        self.ada.devices, self.ben.devices = ([one] for one in await gather(*map(self._buy, self.people)))
        self.diary = await self.founds(self.ada, "diary", is_shared=False)
        self.club = await self.founds(self.ben, "club", is_shared=True)
        await self._write_everywhere()

    async def live(self):
        self._is_random = True
        for _ in range(EVENTS):
            person = self.rng.choices(self.people, (4, 1))[0]
            self.rng.shuffle(person.devices)
            event, options = self.rng.choice(self._choices(person))
            await self.happen(event, person, **options)

    async def end(self):
        for person in self.people:
            await self.opens_files(person)

    async def happen(self, event, person, **options):
        details = [
            value if isinstance(value, str) else getattr(value, "name", name)
            for name, value in options.items()
            if value
        ]
        devices = ", ".join(one.name for one in person.devices)
        self.told.append(
            f"{self.town.now:4.0f} s: {person.name} ({devices}) {event.__name__} {' '.join(details)}"
        )
        if not person.secret:
            person.secret = (await person.devices[0].call("account.create"))["recovery"]
            await person.devices[0].call("account.lock")
        self._forget_writes()
        await event(person, **options)
        self._forget_writes()
        await self._settle()
        await self._check_removals()
        for device in (one for each in self.people if each.secret for one in each.devices):
            await device.call("account.lock")
        await self._write_everywhere()
        while self._outsiders:
            await self._outsiders.pop().kill()

    def _forget_writes(self):
        """A device does not notice if another later loses its copy, as it may in any event."""
        for room in self.rooms:
            room.writes.clear()
            room.new_files.clear()

    def _choices(self, person):
        def maybe(*names):
            return {name: self.rng.random() < 0.4 for name in names}

        room = self.rng.choice([one for one in self.rooms if one.owner is not person] or [None])
        own = self.rng.choice(self._rooms_of(person) or [None])
        devices, is_in = len(person.devices), room and person in room.ids
        weighted = [
            (4 * (devices < MOST_DEVICES), self.links, maybe("unheard")),
            (2 * (devices < MOST_DEVICES), self.joins_by_secret, {}),
            (3, self.moves, maybe("unheard") | {"many_notes": self.rng.random() < 0.15}),
            (1, self.replaces_in_haste, maybe("many_notes")),
            (3 * (devices > 1), self.retires, maybe("unheard")),
            (2 * (devices > 1), self.loses_one, maybe("unheard")),
            (2 * (devices > 1), self.loses_one, {"paused": own}),
            (1, self.loses_all, {}),
            (3, self.restores, maybe("same_device")),
            (1, self.rejoins_account, {}),
            (2 * bool(devices > 1 and own), self.steps_out, {"room": own}),
            (2 * bool(is_in), self.leaves, {"room": room}),
            (2 * bool(is_in), self.is_removed_and_invited, {"room": room}),
            (5 * bool(room and person in room.former_ids), self.returns, {"room": room}),
            (2 * (len(self.rooms) < MOST_ROOMS), self.founds, {"is_shared": True}),
            (1, self.crashes, {}),
            (1, self.opens_files, {}),
            *self._mishaps(person),
            *self._departures(person),
            *self._defaults(person),
        ]
        return [(event, options) for weight, event, options in weighted for _ in range(weight)]

    # --- computers: an event befalls the person's first one -------------------------------------------------

    async def links(self, person, unheard=False):
        async with self._friend_away(person, unheard):
            self._expect_handover(person, await self._link(person))

    async def joins_by_secret(self, person):
        """The other computers are off, so the keeper and the friend let the new one in."""
        await self._get_keeper(person)
        others = list(person.devices)
        await gather(*(one.quit() for one in others))
        new = await self._recover(person)
        await gather(*(one.start() for one in others))
        await self._release(person, new)
        self._expect_handover(person, new)

    async def moves(self, person, unheard=False, many_notes=False):
        await self._write_notes(person, many_notes)
        async with self._friend_away(person, unheard):
            await self._link(person)
            await self.retires(person)

    async def retires(self, person, unheard=False):
        old, new = person.devices[0], person.devices[-1]
        async with self._friend_away(person, unheard):
            await self._fetch(person, old, new)
            for room in self._rooms_of(person):
                room.inherit(old, new)
                await self._leave(old, room)
            await old.call("account.leave")
            await person.devices.pop(0).quit()

    async def replaces_in_haste(self, person, many_notes=False):
        await self._write_notes(person, many_notes)
        new = await self._link(person)
        self._outsiders.append(old := person.devices.pop(0))
        incomplete = (await self._remove(person, new, old)).get("incomplete", ())
        for room in self._rooms_of(person):
            if room.id in incomplete:
                room.by_key[person] &= set().union(*(room.seen[one] for one in room.devices))
                room.erase(person, old)
            else:
                room.inherit(old, new)

    async def loses_one(self, person, unheard=False, paused=None):
        async with self._friend_away(person, unheard):
            lost, device = await self._lose(person), person.devices[0]
            if paused:
                await device.call("topic.leave", topic_id=paused.id, forget=False)
            await self._remove(person, device, lost)
        if paused:
            await sleep(5)
            for other in (one for one in paused.devices if one is not device):
                is_listed = any(
                    lost.id in one["devices"] for one in await members(other, paused.id, "people")
                )
                if is_listed and paused.id not in await expect.notes(device):
                    raise Broken(f"{lost.name} is still in {paused.name}, and no note says so")
            await device.call("topic.join", topic_id=paused.id)
        self._outsiders.append(await lost.start())

    async def loses_all(self, person):
        await self._get_keeper(person)
        lost = [await self._lose(person) for _ in list(person.devices)]
        gone = [one for one in self._rooms_of(person) if not one.devices]  # Only a backup brings these back.
        self.rooms = [one for one in self.rooms if one not in gone]
        new = await self._recover(person)
        for room in gone:
            await attempt(new, "topic.leave", topic_id=room.id)
        for one in lost:
            await self._remove(person, new, one)
        self._outsiders.append(await lost[0].start())

    async def restores(self, person, same_device=False):
        old, path = person.devices.pop(0), self.town.new_folder() / "backup"
        password = "correct horse battery" if "storage_key" in old.options else None
        await old.call("profile.backup", path=str(path), files=True, password=password, unencrypted=True)
        await old.kill()
        person.devices.append(new := await self._buy(person, path, password, new_device=not same_device))
        new.never_in = old.never_in
        for room in self._rooms_of(person):
            room.inherit(old, new)
        if not same_device:
            await self._unlock(person, new)
            await self._enters(new, self._rooms_of(person))
            await self._release(person, new)
            await self._remove(person, new, old)
            self._outsiders.append(await old.start())

    async def rejoins_account(self, person):
        await self._get_keeper(person)
        await (device := person.devices[0]).call("account.leave")
        await device.call(
            "account.join", secret=person.secret, bootstrap=[person.keeper.id], same_device=True
        )
        await self._enters(device, [])
        await self._release(person, device)
        for room in self._rooms_of(person):
            await device.call("account.add", topic_id=room.id)

    async def crashes(self, person):
        await person.devices[0].kill()
        self._maybe_seal(person.devices[0])
        await person.devices[0].start()

    async def opens_files(self, person):
        for room in self._rooms_of(person):
            await expect.open_files(person, room)

    # --- groups ---------------------------------------------------------------------------------------------

    async def founds(self, person, name=None, *, is_shared):
        name = name or f"group {next(self._numbers)}"
        made = await person.devices[0].call("group.create", name=name)
        self.rooms.append(room := Room(name, made["topic_id"], person, {person: made["person"]}))
        if is_shared:
            await self._invite(self._friend(person), room)
        return room

    async def steps_out(self, person, room):
        await self._leave(device := person.devices[0], room)
        room.leave(person, device)
        await sleep(self.rng.choice((0, 5)))
        await device.call("account.add", topic_id=room.id)

    async def leaves(self, person, room):
        room.former_ids[person] = room.ids.pop(person)
        room.by_key[person].clear()
        for device in person.devices:
            await self._leave(device, room)
            room.leave(person, device)
            await sleep(self.rng.choice((0, 2)))

    async def returns(self, person, room):
        """She tries without an invitation, which must work exactly if the owner's lists still show her."""
        former, device = room.former_ids.pop(person), person.devices[0]
        if await expect.is_listed(room, former) and self.rng.random() < 0.4:
            await self._unlock(room.owner, owner := room.owner.devices[0])
            await owner.call("group.remove", topic_id=room.id, endpoint_id=former)
            await sleep(2)
        is_listed = await expect.is_listed(room, former)
        await self._unlock(person, device)
        await attempt(device, "account.add", topic_id=room.id)
        if is_listed:
            room.ids[person] = former
        else:
            await sleep(25)
            await expect.refuse_leaks(room)
            await self._invite(person, room)
        await self._follow(person, room)

    async def is_removed_and_invited(self, person, room):
        await self._unlock(room.owner, owner := room.owner.devices[0])
        await owner.call("group.remove", topic_id=room.id, endpoint_id=room.ids.pop(person))
        room.by_key[person].clear()
        await self._settle()
        await self._write(room.owner, room)
        await sleep(3)
        await expect.refuse_leaks(room)
        await self._invite(person, room)
        await self._follow(person, room)

    # --- the steps of the guides ----------------------------------------------------------------------------

    def _friend(self, person):
        return self.ben if person is self.ada else self.ada

    def _rooms_of(self, person):
        return [one for one in self.rooms if person in one.ids]

    async def _buy(self, person, backup=None, password=None, **options):
        device = self.town.laptop(CONFIG, router="none")
        device.name = f"{person.name[0]}{len(self.town.laptops)}"
        device.never_in = {one.id for one in self.rooms if person not in one.ids}
        self._maybe_seal(device)
        if backup:
            restore(backup, device._profile, password, lambda *_: None, **options, **device.options)
        await start_with_own_key(device)
        return device

    def _maybe_seal(self, device):
        if self._keychain.random() < 0.5:
            device.options.setdefault("storage_key", self._keychain.randbytes(32))

    async def _unlock(self, person, device):
        if person.secret:
            await device.call("account.unlock", recovery=person.secret)

    async def _link(self, person):
        new = await self._buy(person)
        await self._unlock(person, old := person.devices[0])
        await new.call("account.join", secret=(await old.call("account.link"))["link"])
        person.devices.append(new)
        await self._enters(new, self._rooms_of(person))
        return new

    async def _fetch(self, person, old, new):
        """Every group must become whole, whatever files the old computer has never opened."""
        result = await new.call("account.fetch", endpoint_id=old.id)
        if "unlock" in (result["note"] or ""):
            await self._unlock(person, new)
            result = await new.call("account.fetch", endpoint_id=old.id)
        for room in self._rooms_of(person):
            if room.id not in result["fetched"]:
                raise Broken(f"{new.name} cannot fetch {room.name} from {old.name}: {result['note']}")

    def _expect_handover(self, person, new):
        """Any of the others may be the one that hands over."""
        for room in self._rooms_of(person):
            room.seen[new] |= set.intersection(*(room.seen[one] for one in person.devices if one is not new))

    async def _get_keeper(self, person):
        if not person.keeper:
            person.keeper, device = await self._buy(Person("Keeper")), person.devices[0]
            await self._unlock(person, device)
            link = (await device.call("account.link", role="keeper"))["link"]
            await person.keeper.call("topic.join", invitation=link)
            await sleep(8)
            await device.call("account.lock")

    async def _recover(self, person):
        person.devices.append(new := await self._buy(person))
        await new.call("account.join", secret=person.secret, bootstrap=[person.keeper.id])
        await self._enters(new, [one for one in self._rooms_of(person) if len(one.ids) > 1])
        return new

    async def _release(self, person, device):
        shown = await standings(device)
        for other in (one for one in person.devices if shown.get(one.id) == "held"):
            await device.call("account.add", endpoint_id=other.id)

    async def _lose(self, person):
        await (lost := person.devices.pop(0)).kill()
        for room in self._rooms_of(person):
            room.erase(person, lost)
        return lost

    async def _remove(self, person, device, lost):
        await self._unlock(person, device)
        result = await device.call("account.remove", endpoint_id=lost.id)
        for room in self._rooms_of(person):
            room.has_removed.add(room.ids[person])
        if result["pending"]:
            self._pending.append((person, device, lost))
        return result

    async def _invite(self, person, room):
        owner, device = room.owner.devices[0], person.devices[0]
        await device.call("topic.join", **await owner.invite(room.id), same_device=True)
        room.ids[person] = (await device.call("group.wait", topic_id=room.id))["person"]
        if self.rng.random() < 0.5:
            await self._unlock(room.owner, owner)
            await sleep(1)
            await owner.call("group.set_role", topic_id=room.id, endpoint_id=device.id, role="admin")

    async def _follow(self, person, room):
        await sleep(3)
        for device in person.devices:
            room.barred.pop(device, None)
            device.never_in.discard(room.id)
        for device in person.devices[1:]:
            await self._unlock(person, device)
            await device.call("account.add", topic_id=room.id, same_device=True)

    @asynccontextmanager
    async def _friend_away(self, person, is_away):
        """The friend misses what happens, and writes before he hears of it."""
        if not is_away:
            yield
            return
        friend, before = self._friend(person), list(person.devices)
        known = {room: set(room.has_removed) for room in self.rooms}
        for device in friend.devices:
            await device.quit()
        yield
        for device in friend.devices:
            device.router.is_up = False
            await device.start()
        has_moved = not any(one in before for one in person.devices)
        for room in (one for one in self._rooms_of(friend) if person in one.ids):
            text = await self._write_privately(friend, room, known[room])
            if has_moved and text not in room.by_key[person]:
                room.private[person].remove(text)  # The guide says that the key opens none after a removal.
        for device in friend.devices:
            device.router.is_up = True
        if has_moved:
            await sleep(self.rng.choice((0, 20)))
            await self._unlock(person, person.devices[0])

    # --- writing --------------------------------------------------------------------------------------------

    async def _write_everywhere(self):
        for room in self.rooms:
            await self._write(self.rng.choice(list(room.ids)), room)
        await self._settle()
        await sleep(3 if self._outsiders else 0)
        for room in self.rooms:
            await expect.refuse_leaks(room)

    async def _write(self, person, room):
        device = self.rng.choice(person.devices)
        with_file = self.rng.choice(("message", "value"))
        for kind in ("message", "value"):
            await self._share(device, room, kind, has_file=kind == with_file)
        await self._write_privately(person, room, room.has_removed, has_file=self.rng.random() < 0.3)
        if self._is_random and self.rng.random() < GLANCES:
            await self._glances(device, room)

    async def _write_notes(self, person, are_many):
        for room in self._rooms_of(person)[:1] if are_many else ():
            kind = self.rng.choice(("message", "value"))
            for _ in range(MANY_NOTES):
                await self._share(person.devices[0], room, kind, has_file=False)
            await self._settle()

    async def _share(self, device, room, kind, has_file, key=None):
        text, data = await self._compose(device, room, kind, has_file)
        if kind == "value":
            await device.call("state.set", topic_id=room.id, key=key or text, value_b64=data)
        else:
            published = await device.call(
                "topic.publish", topic_id=room.id, payload_b64=data, if_isolated="queue", if_busy="wait"
            )
            room.message_ids[text] = published["message_id"]
        room.shared.add(text)
        room.writes[device].add(text)
        return text

    async def _write_privately(self, person, room, known_removals, has_file=False, device=None):
        device, friend = device or self.rng.choice(person.devices), self._friend(person)
        to = room.ids.get(friend, room.ids[person])
        text, data = await self._compose(device, room, "private message", has_file, for_person=to)
        await device.call("group.send_private", topic_id=room.id, person=to, payload_b64=data)
        room.writes[device].add(text)
        room.parties[text] = list(room.ids.values())
        for reader, name in room.ids.items():
            room.private[reader].add(text)
            if name not in known_removals:
                room.by_key[reader].add(text)
        return text

    async def _compose(self, device, room, kind, has_file, **options):
        text = f"{kind} {next(self._numbers)} of {device.name}"
        if has_file:
            file = await device.call("blob.add", topic_id=room.id, data_b64=_b64(text), **options)
            room.tickets[text] = file["ticket"]
            room.files[device].add(text)
            room.new_files[text] = device
            if any(device in one.devices and room.ids[one] == options.get("for_person") for one in room.ids):
                room.own_files.add(file["hash"])
        for other in (*self._outsiders, *self.ada.devices, *self.ben.devices):
            if other not in room.devices:
                room.barred[other].add(text)
        return text, _b64(json.dumps({"text": text, "file": room.tickets.get(text)}))

    # --- waiting --------------------------------------------------------------------------------------------

    async def _enters(self, device, rooms):
        async def complaints():
            if (standing := await get(device, "standing")) != "active":
                yield f"{device.name} is {standing} in the account"
            shown = {one["topic_id"]: one for one in await get(device, "rooms")}
            for room in rooms:
                if (entry := shown.get(room.id, {})).get("status") != "in":
                    yield f"{device.name} is {entry.get('status')} in {room.name}: {entry.get('note')}"

        await until_none(complaints, (0.25,) * 8 + PAUSES_S)

    async def _settle(self):
        advice_at = self.town.now + ADVICE_AFTER_S

        async def complaints():
            for room in self.rooms:
                for check in (expect.wrong_members, expect.losses):
                    async for complaint in check(room):
                        yield complaint
            for person in self.people:
                for device in person.devices:
                    for topic_id, note in (await expect.notes(device)).items():
                        room = next((one for one in self.rooms if one.id == topic_id), None)
                        # Two cures are not at hand: a backup of a lost group, and a friend's invitation.
                        if topic_id is None or (room and (person in room.ids or "invitation" not in note)):
                            yield f"{device.name} notes on {room.name if room else 'the account'}: {note}"
                            if "unlock" in note and self.town.now >= advice_at:
                                await self._unlock(person, device)
                                if "invited you again" in note:
                                    await device.call("account.add", topic_id=topic_id)

        await until_none(complaints)

    async def _check_removals(self):
        async def complaints():
            for person, device, lost in self._pending:
                pending = (await device.call("account.remove", endpoint_id=lost.id))["pending"]
                for room in self.rooms:
                    if room.id in pending and (person in room.ids or room.id in lost.never_in):
                        yield f"the removal of {lost.name} stays pending in {room.name}"

        if self._pending:
            await until_none(complaints)
            self._pending.clear()


def _b64(text):
    return b64encode(text.encode()).decode()


def tell(seed, script=Life.live):
    """Return the events of this seed's life, the promise that it has broken or None, and its counts."""

    async def story(town, folder):
        with Power() as power:
            life, broken = Life(town, folder, power), None
            try:
                await life.begin()
                await script(life)
                await life.end()
            except (Broken, SidecarError) as error:
                broken = f"{type(error).__name__}: {error}"
        return life, broken

    try:
        with TemporaryDirectory(dir=memory_disk()) as folder:
            life, broken = run(story, seed, folder)
            losses = (one.loss(seed) for one in life.aftermaths)
            return "\n".join(life.told), next(filter(None, losses), broken), life.counts
    except Exception:  # A crash must not end the other lives, or hide its seed.
        return "", format_exc(), Counter()
