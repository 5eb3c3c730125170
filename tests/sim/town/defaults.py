"""Plain calls that must destroy nothing: a join with lower limits, and a newcomer's default for a key."""

import json
from asyncio import gather, sleep
from base64 import b64encode

from kukuri_sidecar.errors import NotCaughtUp
from sim.town import expectations as expect
from sim.town.expectations import Broken, Person, some, until_none
from sim.town.internet import UNLIMITED, Line

LINES = {
    "fast": UNLIMITED,
    "slow": Line(down_kbit=4_000, round_trip_s=0.04),
    "crawling": Line(down_kbit=200, round_trip_s=0.3),
}
PADDING_KEYS, PADDING_BYTES = "abcd", 50_000  # Newer values arrive first, and so hold up an older one.
SHARES = (0.1, 0.5, 0.95, 1.0, 1.05, 1.3)  # of what is stored, as the limit may or may not delete
UPSETS = ("none", "none", "kill", "suppliers go", "another newcomer")  # right after the admission


class Defaults:
    """A part of ``Life``."""

    def _defaults(self, person):
        """Return weighted choices, as in ``Life._choices``."""
        if not (rooms := self._rooms_of(person)):
            return []
        room = self.rng.choice(rooms)
        lowering = {
            "share": self.rng.choice(SHARES),
            "at_keeper": self.rng.random() < 0.3,
            "then": self.rng.choice(("none", "quit", "kill", "pause")),
        }
        welcome = {"line": self.rng.choice([*LINES]), "upset": self.rng.choice(UPSETS)}
        return [
            (5, self.lowers_limits, {"room": room} | lowering),
            (5, self.welcomes, {"room": room} | welcome),
        ]

    async def lowers_limits(self, person, room, share, at_keeper=False, then="none"):
        device = await self._get_room_keeper(room) if at_keeper else person.devices[0]
        former = await device.call("topic.join", topic_id=room.id)
        store, shown = _history(device, room), await expect.read(device, room)
        stored, lower = len(store), {"max_bytes": max(1, int(share * store.size_bytes))}
        if at_keeper and self.rng.random() < 0.5:  # Only a keeper may keep less than for ever.
            lower = {"max_messages": max(1, int(share * stored))}
        await self._interrupt(device, room, then)
        joined = await device.call("topic.join", topic_id=room.id, history=lower)
        self.counts["lowerings"] += 1
        self.counts["lowerings that were held back"] += joined["history"] == former["history"]
        # It is offline, as the others would soon give back what it has deleted.
        async with self._trouble(device, room, "outage"):
            await sleep(3)
            await self._interrupt(device, room, self.rng.choice(("none", "quit", "kill")))
            lost = shown - await expect.read(device, room)
            if lost or len(_history(device, room)) < stored:
                raise Broken(f"{lower} has cost {device.name} {some(lost) or 'messages'} in {room.name}")
            limits = former["history"]
            named = ("forever", "max_bytes") if limits["forever"] else limits
            await device.call("topic.join", topic_id=room.id, history={name: limits[name] for name in named})

    async def welcomes(self, person, room, line, upset="none"):
        """A newcomer's app gives a default to one key that all members have, and to one that is new."""
        old = await self._share(person.devices[0], room, "value", has_file=False)
        padding = b64encode(json.dumps({"text": old, "padding": "x" * PADDING_BYTES}).encode()).decode()
        for key in PADDING_KEYS:
            await sleep(0.01)
            await person.devices[0].call("state.set", topic_id=room.id, key=key, value_b64=padding)
        await self._settle()
        count = 1 + (upset == "another newcomer")
        guests = await gather(*(self._guest(room, LINES[line]) for _ in range(count)))
        guest, are_away = guests[-1], upset in ("suppliers go", "another newcomer")
        self.counts["newcomers"] += 1
        away = [one for one in (*room.devices, room.keeper) if one and are_away]
        await gather(*(one.kill() for one in away))
        if upset == "kill":
            await guest.kill()
            await guest.start()
        await sleep(self.rng.choice((0, 20)) if away else 0)
        await self._set_default(guest, room, old, is_new=False)
        await gather(*(one.start() for one in away))

        async def complaints():
            for key in (old, f"setting of {guest.name}"):
                if not await self._set_default(guest, room, key, is_new=key != old):
                    yield f"{guest.name} cannot read {key} in {room.name}"

        await until_none(complaints)
        for key in PADDING_KEYS:
            await person.devices[0].call("state.delete", topic_id=room.id, key=key)
        for one in guests:
            await self._leave(one, room)
            await self._send_off(one, room)

    # --- their steps ----------------------------------------------------------------------------------------

    async def _set_default(self, device, room, key, is_new):
        """Return whether the read was answered."""
        try:
            found = await device.call("state.get", topic_id=room.id, key=key)
        except NotCaughtUp:
            self.counts["reads that were too early"] += 1
            return False
        if found["value_b64"] is None:
            await self._share(device, room, "value", has_file=False, key=key)
            if not is_new:
                raise Broken(f"{device.name} has written its default over {key} in {room.name}")
        return True

    async def _guest(self, room, line=UNLIMITED):
        """Return a new member at the moment of its admission."""
        guest = await self._buy(Person("Guest"))
        guest.router.set_line(line)
        await guest.call("topic.join", **await room.owner.devices[0].invite(room.id))
        guest.person_id = (await guest.call("group.wait", topic_id=room.id))["person"]
        room.guests.append(guest)
        return guest

    async def _dismiss(self, guest, room):
        await self._unlock(room.owner, owner := room.owner.devices[-1])
        await owner.call("group.remove", topic_id=room.id, endpoint_id=guest.person_id)

    async def _send_off(self, guest, room):
        """The group has not heard of a leave that was made offline, so the owner removes such a guest."""
        await guest.quit()

        async def complaints():
            owner = room.owner.devices[-1]  # The first one may have left with the guest.
            lists = await expect.attempt(owner, "group.members", topic_id=room.id)
            if not lists or lists["standing"] != "active":
                yield f"{owner.name} is not in {room.name}"
            elif lacking := room.shared - await expect.read(owner, room):
                yield f"{owner.name} cannot read {some(lacking)} in {room.name}"
            elif any(one["person"] == guest.person_id for one in lists["people"]):
                await self._dismiss(guest, room)

        await until_none(complaints)


def _history(device, room):
    """No call lists what a keeper stores."""
    return device.sidecar.node.history.open[bytes.fromhex(room.id)].exchange.store
