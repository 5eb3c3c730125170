"""Random sequences of documented calls with default options, among absences, restarts and visitors.

Nobody waits until all is well: the users take every answer at its word. ``loss_judge`` says what may be lost,
and ``loss_leaves`` has the calls that can be refused. A seed has a theme, which weights the draws.
"""

import json
from asyncio import sleep
from base64 import b64encode
from collections import Counter
from itertools import count
from random import Random
from tempfile import TemporaryDirectory
from traceback import format_exc

from kukuri_sidecar.errors import SidecarError
from kukuri_sidecar.rooms.backup.restoring import restore
from sim.town.expectations import attempt
from sim.town.loss_calls import PLAIN, makes, plain_calls, schema
from sim.town.loss_census import Room, start
from sim.town.loss_judge import Judge
from sim.town.loss_leaves import Leaves
from sim.town.town import memory_disk, run

CONFIG = {"enable_dht": False, "relay": {"mode": "disabled"}, "rendezvous": {"pkarr": True}}
STORED = {"history": {}, "state": {}, "remember": True}
STEPS, MOST_DEVICES = 16, 6
PAUSES_S = (0.1, 0.5, 3, 3, 3, 8)
SAVED_S = 3  # A kill may cost what has come since the last commit.

EVERYDAY = {
    "writes": 6,
    "shares": 3,
    "whispers": 2,
    "leaves": 7,
    "goes": 4,
    "comes": 4,
    "calls": 4,
    "invites": 2,
    "fetches": 1,
    "changes": 1,
    "restarts": 1,
    "idles": 1,
}
RARE = dict.fromkeys(
    (
        *("founds", "visits", "adds_keeper", "removes_keeper", "links", "exports", "recovers", "removes"),
        *("adds_by_account", "moves", "leaves_account", "backs_up", "restores"),
        *("destroys", "loses", "rotates"),
    ),
    0.3,
)
# Each has the steps that make its cast, those that are likely to follow, and the weights that it changes.
THEMES = {
    "a group": ("founds_group invites invites", "founder_goes writes leaves leaves", {}),
    "visitors": ("founds invites visits", "founder_goes writes leaves visitor_quits", {"visits": 3}),
    "a private room": ("founds_private_room invites", "writes founder_leaves leaves", {"invites": 4}),
    "links": ("founds_group invites", "whispers links leaves", {"links": 3, "exports": 1, "recovers": 1}),
    "keepers": (
        "founds_group invites adds_keeper",
        "founder_goes shares leaves comes removes_keeper",
        {"removes_keeper": 4, "adds_keeper": 2, "shares": 6, "writes": 2},
    ),
    "accounts": (
        "founds_group invites",
        "whispers adds_by_account",
        {"adds_by_account": 2, "moves": 4, "leaves_account": 2, "whispers": 4, "removes": 1},
    ),
    "mishaps": (
        "founds invites invites",
        "writes backs_up",
        {"backs_up": 2, "restores": 3, "loses": 1, "removes": 2, "destroys": 2, "rotates": 1, "founds": 1},
    ),
}
# From this seed on, a life takes twice the steps and no likely ones, and rare steps are common.
WILD_FROM = 1_000
WILD = dict.fromkeys((*RARE, "leave_together", "decides", "adds_keeper_of_account"), 1) | {"calls": 2}
ASTRAY = 0.15  # So often, a drawn step comes before a likely one.


class LossLife(Leaves):
    """A step does nothing if nobody can take it. ``counts`` has what has really happened."""

    def __init__(self, town, seed, folder):
        self.town, self.seed, self.rng = town, seed, Random(seed)  # The nodes draw from the town's.
        self.counts, self.devices, self.rooms, self.endless = Counter(), [], [], []
        self.refused = None  # the seat of the last leave that was refused
        self.is_likely = False
        self.judge = Judge(folder, self.counts)
        self._numbers, self._keys, self._hashes = count(1), set(), {}

    async def live(self, steps=STEPS):
        cast, likely, changes = list(THEMES.values())[self.seed % len(THEMES)]
        weights, likely = EVERYDAY | RARE | changes, likely.split()
        if self.seed >= WILD_FROM:
            weights, likely, steps = EVERYDAY | WILD | changes, [], 2 * steps
        for name in cast.split():
            await self.take(name)
        draws = self.rng.choices(list(weights), list(weights.values()), k=10 * STEPS)
        for _ in range(steps):
            self.is_likely = bool(likely) and self.rng.random() >= ASTRAY
            if self.is_likely and await self.take(likely.pop(0)):
                continue
            self.is_likely = False
            while draws and not await self.take(draws.pop()):
                pass

    async def take(self, name, *arguments, **options):
        """Return whether anybody could take the step."""
        lines = len(self.judge.told)
        await getattr(self, name)(*arguments, **options)
        if has_happened := len(self.judge.told) > lines:
            await sleep(self.rng.choice(PAUSES_S))
            await self.look()
        return has_happened

    async def end(self):
        for device in self.running():
            await self.goes(device, "quits")
        self.note(None, "the end")

    # --- rooms and their devices ----------------------------------------------------------------------------

    async def founds(self):
        await self.rng.choice((self.founds_group, self.founds_private_room))()

    @makes("group.create")
    async def founds_group(self):
        device = self.pick(self.users()) or await self.buy()
        self.note(device, "founds a group")
        made = await self.call(device, "group.create", name="club")
        self.rooms.append(Room(f"group {len(self.rooms) + 1}", made["topic_id"], owner=made["person"]))

    async def founds_private_room(self):
        device, key_hex = self.pick(self.users()) or await self.buy(), self.rng.randbytes(32).hex()
        self.note(device, "founds a private room")
        made = await self.call(device, "topic.join", key_hex=key_hex, **STORED)
        self.rooms.append(Room(f"private room {len(self.rooms) + 1}", made["topic_id"], key_hex))

    @makes("topic.invite", "topic.join", "group.wait")
    async def invites(self, seat=None, guest=None):
        """The guest is new, or has been in the room before."""
        if seat := seat or self.seat(self.may_invite):
            guest = guest or self.pick([one for one in self.users() if seat[1] not in one.seats] + [None])
            await self._brings(*seat, guest or await self.buy(), "invites")

    @makes("group.approve", "group.decline")
    async def decides(self):
        if seat := self.seat(lambda device, room: not room.key_hex and self.may_invite(device, room)):
            (admin, room), method = seat, self.rng.choices(("group.approve", "group.decline"), (3, 1))[0]
            await self._brings(admin, room, guest := await self.buy(), "publicly invites", approval=True)
            self.note(admin, f"calls {method} on {guest.name} in", room)
            await self.call(admin, method, topic_id=room.id, endpoint_id=guest.id)

    async def visits(self):
        if seat := self.seat(self.may_invite):
            await self._brings(*seat, await self.buy("Visitor"), "invites")

    async def adds_keeper(self):
        if seat := self.seat(self.may_invite):
            (host, room), keeper = seat, self._laptop("Keeper")
            self.note(host, f"adds {keeper.name} to", room)
            if made := await self.call(host, "topic.invite", topic_id=room.id, role="keeper"):
                keeper.invitation = made["invitation"]
                self.devices.append(await self.start(keeper))

    async def links(self, seat=None, **options):
        if seat := seat or self.seat(lambda device, room: device._profile and device.seats[room].has_key):
            options = options or ({"private_messages": True} if self.rng.random() < 0.3 else {})
            what = f"links{' with private messages' * bool(options)}"
            await self._brings(*seat, await self.buy(), what, role="device", **options)

    @makes("group.export")
    async def exports(self, seat=None):
        if seat := seat or self.seat(lambda device, room: device.seats[room].has_key):
            device, room = seat
            self.note(device, "exports its key of", room)
            if result := await self.call(device, "group.export", topic_id=room.id):
                room.exports[device.seats[room].person] = result["recovery"]

    async def recovers(self):
        if room := self.pick([one for one in self.rooms if one.exports]):
            self.note(device := await self.buy(), "joins with a recovery key", room)
            await self._enters(device, room, invitation=self.pick(list(room.exports.values())))

    async def _brings(self, host, room, guest, what, **options):
        self.note(host, f"{what} {guest.name} to", room)
        if made := await self.call(host, "topic.invite", topic_id=room.id, **options):
            await self._enters(guest, room, invitation=made["invitation"])

    async def _enters(self, device, room, **params):
        is_in = await self.call(device, "topic.join", **params, **(STORED if room.key_hex else {}))
        if is_in and not room.key_hex:
            result = await self.call(device, "group.wait", topic_id=room.id, timeout_ms=5_000)
            if result and result["standing"] == "active":
                room.removed.discard(device.id)

    # --- writing and reading --------------------------------------------------------------------------------

    @makes("topic.publish", "state.set")
    async def writes(self, seat=None, has_file=False):
        if not (seat := seat or self.seat(self.may_write)):
            return
        (device, room), kind = seat, self.rng.choice(("message", "value"))
        text, ticket, data = await self._compose(device, room, kind, has_file)
        if kind == "value":
            result = await self.call(device, "state.set", topic_id=room.id, key=text, value_b64=data)
        else:  # The clients queue by default.
            params = {"payload_b64": data, "if_isolated": "queue"}
            result = await self.call(device, "topic.publish", topic_id=room.id, **params)
        if result is not None:
            item = self.judge.accepted(kind, room, result.get("message_id", data), text, device)
            if ticket:
                self.judge.accepted("file", room, ticket, text, device, part_of=item)

    async def shares(self, seat=None):
        await self.writes(seat, has_file=True)

    @makes("group.send_private")
    async def whispers(self):
        if not (seat := self.seat(lambda device, room: device.seats[room].others)):
            return
        device, room = seat
        to, has_file = self.pick(device.seats[room].others), self.rng.random() < 0.25
        text, ticket, data = await self._compose(device, room, "private message", has_file, for_person=to)
        if sent := await self.call(
            device, "group.send_private", topic_id=room.id, person=to, payload_b64=data
        ):
            for side, person in (("sender", device.seats[room].person), ("receiver", to)):
                name = f"{text}, for its {side}"
                item = self.judge.accepted(
                    "private message", room, sent["message_id"], name, device, person=person
                )
            if ticket:
                self.judge.accepted("file", room, ticket, text, device, person=to, part_of=item)

    @makes("blob.add", "blob.begin", "blob.write")
    async def _compose(self, device, room, kind, has_file, **options):
        text, file = f"no. {next(self._numbers)} of {device.name}", None
        self.note(device, f"writes the {kind} {text}{' with a file' * has_file} in", room)
        if has_file:
            source = {"data_b64": _b64(text)}
            if self.rng.random() < 0.2:
                draft = (await self.call(device, "blob.begin", size=len(text)))["draft"]
                await self.call(device, "blob.write", draft=draft, offset=0, **source)
                source = {"draft": draft}
            if file := await self.call(device, "blob.add", topic_id=room.id, **source, **options):
                self._hashes[file["ticket"]] = file["hash"]
        ticket = file and file["ticket"]
        return text, ticket, _b64(json.dumps({"text": text, "file": ticket}))

    @makes("topic.edit", "topic.retract", "state.delete")
    async def changes(self):
        seats = self.seats()
        items = [one for one in self.judge.items if (one.author, one.room) in seats and not one.part_of]
        if not (item := self.pick([one for one in items if one.kind in ("message", "value")])):
            return
        device, room, is_kept = item.author, item.room, self.rng.random() < 0.5
        self.note(device, f"{'changes' if is_kept else 'erases'} {item} in", room)
        if item.kind == "message" and is_kept:
            params = {"message_id": item.name, "fields": {"seen": True}}
            if edit := await self.call(device, "topic.edit", topic_id=room.id, **params):
                self.judge.accepted("edit", room, edit["message_id"], item.text, device, part_of=item)
            return
        data = _b64(f"{next(self._numbers)}")
        method, params = ("topic.retract", {"message_id": item.name})
        if item.kind == "value":
            method, params = "state.delete", {"key": item.text}
            if is_kept:
                method, params = "state.set", params | {"value_b64": data}
        if await self.call(device, method, topic_id=room.id, **params) is not None:
            self.judge.ended(room, item.name)
            if is_kept:
                self.judge.accepted("value", room, data, item.text, device)

    @makes("blob.get")
    async def fetches(self, seat=None, files=None):
        if seat := seat or self.seat():
            device, room = seat
            for file in files or filter(None, [self.pick(self.items(room, "file"))]):
                self.note(device, f"fetches {file} in", room)
                await self.call(device, "blob.get", topic_id=room.id, ticket=file.name, timeout_ms=5_000)

    @makes("blob.remove", "blob.clear")
    async def destroys(self):
        if not (seat := self.seat()):
            return
        device, room = seat
        if self.rng.random() < 0.5:
            await self.leaves(seat, discard=True)
        elif (file := self.pick(self.items(room, "file"))) and self.rng.random() < 0.7:
            self.note(device, f"removes {file} in", room)
            if await self.call(device, "blob.remove", hash=self._hashes[file.name]):
                self.judge.lost(device, lambda item: item is file)
        else:
            self.note(device, "clears the files of", room)
            if await self.call(device, "blob.clear", topic_id=room.id):
                self.judge.lost(device, lambda item: item.room is room and item.kind == "file")

    async def calls(self):
        """Make three of the calls that accept nothing and have no destroying word."""
        if not (seat := self.seat()):
            return
        (device, room), calls = seat, plain_calls(schema())
        rng = Random(self.rng.random())  # So a new method leaves the other steps of a seed as they are.
        other = rng.choice([one for one in self.devices if room in one.seats])
        message = rng.choice([one.name for one in self.items(room, "message")] or ["00" * 32])
        ticket, hash_ = rng.choice(list(self._hashes.items()) or [("none", "00" * 32)])
        invitations = await attempt(device, "group.invitations", topic_id=room.id) or {"invitations": []}
        invitation = rng.choice([one["invitation_id"] for one in invitations["invitations"]] or ["00" * 32])
        drawn = {"topic_id": room.id, "endpoint_id": other.id, "peer": other.id, "message_id": message}
        values = PLAIN | drawn | {"ticket": ticket, "hash": hash_, "invitation_id": invitation}
        for method in rng.sample(sorted(calls), 3):
            whom = f" on {other.name}" * bool({"endpoint_id", "peer"} & {*calls[method]})
            self.note(device, f"calls {method}{whom} in", room)
            await self.call(device, method, **{name: values[name] for name in calls[method]})

    # --- accounts and backups -------------------------------------------------------------------------------

    @makes("account.create", "account.unlock", "account.link", "account.join")
    async def adds_by_account(self, old=None):
        if not (old := old or self.pick([one for one in self.users() if one.seats])):
            return
        self.note(old, f"adds {(new := await self.buy()).name} to its account")
        if made := await self.call(old, "account.create") if not old.has_account else None:
            old.secret, old.has_account = made["recovery"], True
        await self.call(old, "account.unlock", recovery=old.secret)
        link = await self.call(old, "account.link") if self.rng.random() < 0.7 else {"link": old.secret}
        if link and await self.call(new, "account.join", secret=link["link"], bootstrap=[old.id]):
            new.secret, new.has_account = old.secret, True
            await sleep(SAVED_S)

    async def adds_keeper_of_account(self):
        if device := self.pick([one for one in self.users() if one.has_account]):
            self.note(device, f"adds {(keeper := self._laptop('Keeper')).name} to its account")
            await self.call(device, "account.unlock", recovery=device.secret)
            if made := await self.call(device, "account.link", role="keeper"):
                keeper.invitation = made["link"]
                self.devices.append(await self.start(keeper))

    @makes("profile.backup")
    async def backs_up(self):
        if device := self.pick([one for one in self.users() if one.seats]):
            self.note(device, "makes a backup")
            path = self.town.new_folder() / "backup"
            if await self.call(device, "profile.backup", path=str(path), unencrypted=True):
                device.backup = path, device.secret, device.has_account

    @makes("profile.restore")
    async def restores(self):
        if not (old := self.pick([one for one in self.devices if one.backup])):
            return
        await self.loses(old)
        is_new = self.rng.random() < 0.3
        new = self._laptop("Device")
        self.note(new, f"is restored from {old.name}{' as a new device' * is_new}")
        path, new.secret, new.has_account = old.backup
        restore(path, new._profile, None, lambda *_: None, new_device=is_new)
        self.counts["profile.restore"] += 1
        await self.start(new)
        self.devices.append(new)

    @makes("identity.rotate")
    async def rotates(self):
        """The call is refused in a group or an account."""
        users = [one for one in self.users() if one.seats and not one.has_account]
        if device := self.pick([one for one in users if all(room.key_hex for room in one.seats)]):
            self.note(device, "takes a new key")
            self.counts["identity.rotate"] += 1
            await device.rotate()

    # --- computers ------------------------------------------------------------------------------------------

    @makes("node.set_offline")
    async def goes(self, device=None, how=None):
        if not (device := device or self.pick([one for one in self.running() if one.seats])):
            return
        if device.is_keeper:
            how = how or "quits"
        how = how or self.rng.choices(("quits", "is killed", "goes offline", "pauses"), (6, 1, 2, 1))[0]
        if how == "is killed":
            await sleep(SAVED_S)
        self.note(device, how)
        device.is_away = True
        if how == "goes offline":
            await self.call(device, "node.set_offline", offline=True)
        elif how == "pauses":
            for room in device.seats:
                await self.call(device, "topic.leave", topic_id=room.id, forget=False)
        else:
            await (device.kill() if how == "is killed" else device.quit())
            if not device._profile:
                self.devices.remove(device)
                self.judge.lost(device, lambda item: item.room in device.seats and not item.author._profile)

    async def founder_goes(self):
        """The others then depend on each other, and can leave without handing over an office."""
        if (founder := self.town.laptops[0]).sidecar:
            await self.goes(founder)

    async def founder_leaves(self):
        await self.leaves(self.seat(lambda device, room: device is self.town.laptops[0]))

    async def visitor_quits(self):
        if visitor := self.pick([one for one in self.running() if not one._profile]):
            await self.goes(visitor, "quits")

    async def comes(self, device=None):
        if device := device or self.pick([one for one in self.devices if one.is_away]):
            self.note(device, "comes back")
            if not device.sidecar:
                await self.start(device)
            device.is_away = False
            await self.call(device, "node.set_offline", offline=False)
            for topic in (await device.call("topic.list"))["topics"]:
                if topic["state"] == "paused":
                    await self.call(device, "topic.join", topic_id=topic["topic_id"])

    async def restarts(self):
        if device := self.pick([one for one in self.running() if one._profile]):
            await self.goes(device, self.rng.choice(("quits", "is killed")))
            await self.comes(device)

    async def idles(self):
        """A receipt for a file ages within an hour."""
        self.note(None, "two hours pass")
        self.town.skip_days(2 / 24)

    async def loses(self, device=None):
        if device := device or self.pick([one for one in self.devices if one._profile and one.seats]):
            await sleep(SAVED_S)
            self.note(device, "is lost")
            self.judge.lost_device(device)
            self.devices.remove(device)
            if device.sidecar:
                await device.kill()

    async def buy(self, kind="Device"):
        self.devices.append(device := self._laptop(kind))
        return await self.start(device)

    async def start(self, device):
        await start(device, device.invitation)
        device.id, device.runs = device.sidecar.node.endpoint_id.hex(), device.runs + 1
        return device

    def _laptop(self, kind):
        device = self.town.laptop(CONFIG, router="none")
        device.name, device._seed = f"{kind[0]}{len(self.town.laptops)}", None
        device.is_keeper, device.is_away, device.has_account = kind == "Keeper", False, False
        device.secret = device.backup = device.invitation = None
        device.seats, device.persons, device.runs = {}, set(), 0
        if kind == "Visitor":
            device._profile = None
        return device

    # --- what the steps share -------------------------------------------------------------------------------

    async def call(self, device, method, **params):
        """Return the result, or None if the call fails."""
        self.counts[method] += 1
        try:
            return await device.call(method, **params)
        except SidecarError as error:
            self.judge.told[-1] += f" [{method}: {error.kind}]"
            return None

    def note(self, device, what, room=None):
        text = " ".join(filter(None, (device and device.name, what, room and room.name)))
        self.judge.note(self.town, text, self.devices, self.rooms)

    async def look(self):
        """Learn the rooms of each running device, as an account enters some by itself."""
        for device in self.running():
            listed = {one["topic_id"] for one in (await device.call("topic.list"))["topics"]}
            device.seats = {one: await Seat.of(device, one) for one in self.rooms if one.id in listed}
            for room, seat in device.seats.items():
                device.persons.add(seat.person)
                if seat.has_key and seat.is_active and seat.person not in self._keys:
                    self._keys.add(seat.person)
                    self.judge.accepted("key", room, seat.person, device.name, device, person=seat.person)

    def pick(self, choices):
        return self.rng.choice(choices) if choices else None

    def running(self):
        return [one for one in self.devices if one.sidecar]

    def users(self):
        return [one for one in self.running() if one._profile and not one.is_keeper]

    def seats(self, fits=lambda device, room: True):
        members = (one for one in self.running() if not one.is_keeper)
        return [(device, room) for device in members for room in device.seats if fits(device, room)]

    def seat(self, fits=lambda device, room: True):
        """Draw a running device and one of its rooms. A likely step falls to the first guest who fits."""
        seats = self.seats(fits)
        guests = [one for one in seats if one[0] is not self.town.laptops[0]]
        return guests[0] if guests and self.is_likely else self.pick(seats)

    def may_write(self, device, room):
        return device.seats[room].is_active

    def may_invite(self, device, room):
        is_crowded = len(self.devices) >= MOST_DEVICES
        return not (device.is_away or is_crowded) and (room.key_hex or device.seats[room].is_admin)

    def items(self, room, kind):
        return [one for one in self.judge.items if one.room is room and one.kind == kind]


class Seat:
    """What a device has last shown of its place in a room."""

    person, is_active, has_key, is_admin, is_last_admin = None, True, False, False, False
    others = devices = ()  # the ids of the group's other persons, and of all its devices

    @classmethod
    async def of(cls, device, room):
        seat = cls()
        if not room.key_hex and not device.is_keeper:
            lists = await device.call("group.members", topic_id=room.id)
            seat.person, seat.has_key = lists["person"], lists["has_person_key"]
            seat.is_active, seat.is_last_admin = lists["standing"] == "active", lists["is_last_admin"]
            seat.is_admin = seat.is_active and lists["role"] in ("owner", "admin")
            people = lists["people"] if seat.is_active else ()
            seat.others = [one["person"] for one in people if one["person"] != seat.person]
            seat.devices = [device for one in people for device in one["devices"]]
        return seat


def _b64(text):
    return b64encode(text.encode()).decode()


def tell(seed, script=LossLife.live):
    """Return the events of this seed's life, the promise that it has broken or None, and its counts."""

    async def story(town, folder):
        lives.append(life := LossLife(town, seed, folder))
        await script(life)
        await life.end()

    lives = []
    with TemporaryDirectory(dir=memory_disk()) as folder:
        try:
            run(story, seed, folder)
            broken = "; ".join(lives[0].endless + lives[0].judge.losses()) or None
        except Exception:  # A crash must not end the other lives, or hide its seed.
            broken = format_exc()
    return "\n".join(lives[0].judge.told), broken, +lives[0].counts
