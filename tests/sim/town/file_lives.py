"""Random lives of the files in two rooms, among members with each `free_files`, a mirror and a keeper.

They share, fetch, cancel, retract, name again, replace and forward files, while computers are off, are
killed, lose their power or have a full disk. ``file_judges`` says what must hold.
"""

import json
from asyncio import create_task, gather, sleep, wait
from base64 import b64decode, b64encode
from collections import Counter
from contextlib import ExitStack
from itertools import count
from traceback import format_exc

from kukuri_sidecar.errors import SidecarError
from sim.town.expectations import Broken, attempt, until_none
from sim.town.file_judges import File, Keeping, Reference, Shrinking, pinned_in
from sim.town.internet import UNLIMITED, Line
from sim.town.power import Power
from sim.town.stories import WAYS
from sim.town.system import full_disk
from sim.town.town import run

ROUNDS, EVENTS = 2, 30  # After each round all computers are on, and catch up.
POLICIES = (None, False, True, "expired")
STORE_BYTES = 250_000
FIRST_BYTES, STEP_BYTES = 20_000, 200  # Only a file above 16 KiB has partial data.
NARROW = Line(down_kbit=200, round_trip_s=0.04)
MOMENTS_S = (0, 0, 0.02, 0.1, 0.5, 1.5, 2.9, 3.2, 4.5, 12)  # around a commit, a flush and the 3 s of grace
REST_S = 12  # A room whose disk was full is looked at again after 10 s.
KEYS = ("logo", "cover")


class FileLife:
    """``counts`` has what has really happened."""

    def __init__(self, town, power):
        self.town, self.rng, self.power = town, town.rng, power
        self.told, self.counts = [], Counter()
        self.files, self.named = [], {}  # The references that nobody has tried to end, as an ordered set.
        self.keeping = Keeping(self.counts)
        self.in_values = 0.35  # This share of the references are values.
        self._numbers, self._references = count(1), {}
        self._square = None  # The second room, if it is public.
        self._full, self._full_disk = None, ExitStack()

    async def begin(self, policies=None):
        """``policies`` has the `free_files` of each member. The first is the owner, the last a mirror."""
        policies = policies or [*self.rng.sample(POLICIES, len(POLICIES)), self.rng.choice(POLICIES)]
        names = (*("Ada", "Ben", "Cy", "Dee")[: len(policies) - 1], "Mirror")
        self.members = [await self._buy(name) for name in names]
        self.keeper, self.reader = await self._buy("Keeper"), await self._buy("Reader", spare_bytes=0)
        self.owner, self.holders = self.members[0], [*self.members, self.keeper]
        self.keeper.policy = None
        await sleep(2)
        self.rooms = [await self._found(is_group) for is_group in (True, self.rng.random() < 0.5)]
        for member, policy in zip(self.members, policies, strict=True):
            member.policy = policy
            options = {"free_files": policy, "mirror": {} if member.name == "Mirror" else None}
            for room in self.rooms:
                await member.join(**await self.owner.invite(room), presence=None, **options)
        for room in self.rooms:
            await self.reader.join(**await self.owner.invite(room), presence=None)
        link = await self.owner.call("topic.invite", topic_id=self.rooms[0], role="keeper")
        await self.keeper.join(invitation=link["invitation"], presence=None, mirror={})
        await sleep(5)
        self.shrinking = Shrinking(self.holders, self.counts)
        self.told.append(", ".join(f"{one.name}: {one.policy}" for one in self.members))

    async def live(self, rounds=ROUNDS):
        events = {
            self.shares: 5,
            self.fetches: 5,
            self.cancels_a_download: 2,
            self.names_again: 3,
            self.adds_again: 1,
            self.forwards_by_adding: 2,
            self.forwards_the_ticket: 2,
            self.retracts: 5,
            self.moderates: 2,
            self.deletes_a_value: 1,
            self.needs_space: 2,
            self.goes_or_comes: 2,
            self.crashes: 2,
            self.fills_or_frees_a_disk: 2,
        }
        for _ in range(rounds):
            await self.shares(self.rng.choice(self.members))  # Most events need a file.
            for event in self.rng.choices(list(events), list(events.values()), k=EVENTS):
                if online := [one for one in self.members if one.sidecar]:
                    await event(self.rng.choice(online))
                await sleep(self.rng.choice(MOMENTS_S))
                self.keeping.judge()
            await self.settle()

    async def end(self):
        """End the references one by one, as each may be what another's file has stayed for."""
        for reference in self.rng.sample(list(self.named), len(self.named)):
            is_moderated = reference.room in self._groups and self.rng.random() < 0.3
            await self.ends(self.owner if is_moderated else reference.author, reference)
            await sleep(self.rng.choice(MOMENTS_S))
            self.keeping.judge()
        await self.settle()
        assert not self.named, self.named
        for device in self.holders:
            await device.call("blob.clear", trash=True)
            await self.shrinking.judge_without_need(device, self.files)
        for member in (one for one in self.members if one.policy):
            await self.needs_space(member, until_refused=True)
        self.shrinking.judge_sizes()

    async def settle(self):
        """Bring all together, and hold them to the files that they have now."""
        self._free_the_disk()
        await gather(*(one.start() for one in self.holders if not one.sidecar))

        async def differences():
            views = [await self._shown(one) for one in (self.reader, *self.members)]
            self.named = views[0]
            for member, view in zip(self.members, views[1:], strict=True):
                if view.keys() != self.named.keys():
                    yield f"{member.name} and the reader differ in {view.keys() ^ self.named.keys()}"

        await sleep(REST_S)
        await until_none(differences)
        await sleep(REST_S)
        self.keeping.judge()
        self.shrinking.settle()
        for reference in self.named:
            for device in self.holders:
                if reference.room in pinned_in(device, reference.file):
                    self.keeping.expect(device, reference)
        await self.keeping.judge_serving(self.reader)
        self._note(self.reader, "finds all settled")

    # --- files ----------------------------------------------------------------------------------------------

    async def shares(self, member):
        file = File(self.rng.randbytes(FIRST_BYTES + STEP_BYTES * len(self.files)), len(self.files))
        self.files.append(file)
        await self._add_and_name(member, self.rng.choices(self.rooms, (3, 1))[0], file, "shares")

    async def adds_again(self, member):
        if file := self._some_file():
            await self._add_and_name(member, self.rng.choice(list(file.tickets)), file, "adds again")

    async def names_again(self, member):
        """The file may be in the trash, or gone."""
        if file := self._some_file():
            room = self.rng.choice(list(file.tickets))
            await self._name(member, room, file, room, "names again")

    async def forwards_by_adding(self, member):
        if reference := await self.fetches(member):
            await self._add_and_name(member, self._other(reference.room), reference.file, "forwards a copy")

    async def forwards_the_ticket(self, member, reference=None):
        held = [(room, one) for one in self.files for room in pinned_in(member, one) if room in one.tickets]
        if held:
            room, file = (reference.room, reference.file) if reference else self.rng.choice(held)
            await self._name(member, self._other(room), file, room, "forwards the ticket")

    async def fetches(self, member):
        if (reference := await self._seen_by(member)) and await self._get(member, reference):
            self._note(member, "fetches", reference)
            if reference in self.named:
                self.keeping.expect(member, reference)
            return reference
        return None

    async def cancels_a_download(self, member):
        if reference := await self._seen_by(member):
            member.router.set_line(NARROW)
            await wait([call := create_task(self._get(member, reference))], timeout=self.rng.uniform(0.3, 1))
            if call.cancel():
                await wait([call])
                self._note(member, "cancels", reference)
                self.counts["partial files"] += any(member._profile.glob("blobs/*.part"))
            member.router.set_line(UNLIMITED)

    async def retracts(self, member):
        if own := [one for one in self.named if one.author.sidecar and not one.key]:
            reference = self.rng.choice(own[-3:])
            await self.ends(reference.author, reference)

    async def moderates(self, member):
        others = [one for one in self.named if one.author is not self.owner and not one.key]
        if (others := [one for one in others if one.room in self._groups]) and self.owner.sidecar:
            await self.ends(self.owner, self.rng.choice(others))

    async def deletes_a_value(self, member):
        if values := [one for one in self.named if one.key]:
            await self.ends(member, self.rng.choice(values))

    async def needs_space(self, member, until_refused=False):
        """Add a file that is just too large, so that something has to give way."""
        while True:
            await attempt(member, "blob.usage")  # It loads the store, but leaves out the trees in the trash.
            size = STORE_BYTES - member.sidecar.node.blobs.transfers.store.used_bytes + 1
            if not (added := await attempt(member, "blob.add", data_b64=b64encode(bytes(size)).decode())):
                break
            await member.call("blob.remove", hash=added["hash"])
            self._note(member, "gets space")
            if not until_refused:
                break

    # --- computers ------------------------------------------------------------------------------------------

    async def goes_or_comes(self, _):
        if not (device := self.rng.choice(self.holders)).sidecar:
            self._note(device, "starts")
            await device.start()
        elif device is not self._full:
            self._note(device, "quits")
            await device.quit()

    async def crashes(self, member):
        device = self._full or self.rng.choice((member, member, self.keeper))
        if not device.sidecar:
            return
        is_cut = self.rng.random() < 0.5
        self._note(device, "loses its power" if is_cut else "is killed")
        self.keeping.judge()
        await (self.power.cut(device) if is_cut else device.kill())
        if is_cut:
            self.keeping.excuse_unflushed(device)
        self.shrinking.crashed(device)
        self._free_the_disk()
        if self.rng.random() < 0.7:
            await device.start()

    async def fills_or_frees_a_disk(self, member):
        if self._full:
            self._free_the_disk()
        elif (device := self.rng.choice((member, member, self.keeper))).sidecar:
            self._note(device, "has a full disk")
            self._full = device
            self._full_disk.enter_context(full_disk(device))

    def _free_the_disk(self):
        if self._full:
            self._note(self._full, "has room again")
        self._full = None
        self._full_disk.close()

    # --- their steps ----------------------------------------------------------------------------------------

    async def _buy(self, name, **limits):
        limits = {"limits": {"blob_store_bytes": STORE_BYTES, **limits}}
        laptop = self.town.laptop(WAYS["no DHT"] | WAYS["no relay"] | limits, router="none")
        laptop.name = name
        return await laptop.start()

    async def _found(self, is_group):
        if is_group:
            return (await self.owner.call("group.create", name="family"))["topic_id"]
        self._square = await self.owner.join(topic="square", history={}, state={}, presence=None)
        return self._square

    @property
    def _groups(self):
        return [one for one in self.rooms if one != self._square]

    def _other(self, room):
        return self.rooms[1 - self.rooms.index(room)]

    def _some_file(self):
        """Those that have just lost their last reference are the most at risk."""
        added = [one for one in self.files if one.tickets]
        unnamed = [one for one in added if all(one is not other.file for other in self.named)]
        return self.rng.choice(unnamed or added or [None])

    async def _seen_by(self, member):
        shown = list(await self._shown(member))
        lacking = [one for one in shown if not pinned_in(member, one.file)]
        return self.rng.choice(lacking or shown or [None])

    async def _get(self, member, reference):
        params = {"topic_id": reference.room, "ticket": reference.ticket, "timeout_ms": 5_000}
        return await attempt(member, "blob.get", **params)

    async def _add_and_name(self, member, room, file, what):
        self.shrinking.is_unnamed(member, file)
        if added := await attempt(member, "blob.add", topic_id=room, data_b64=b64encode(file.data).decode()):
            file.hash, file.tickets[room] = added["hash"], added["ticket"]
            await sleep(self.rng.choice((0, 0, 5)))  # The user writes a caption.
            if reference := await self._name(member, room, file, room, what):
                self.keeping.expect(member, reference)
                self.shrinking.is_unnamed(member, file, False)

    async def _name(self, member, room, file, source, what):
        """Write the ticket that the file has in the room ``source``."""
        key = self.rng.choice(KEYS) if self.rng.random() < self.in_values else None
        reference = Reference(next(self._numbers), room, file, file.tickets[source], member, key)
        self._references[reference.number] = reference
        data = b64encode(json.dumps({"number": reference.number, "file": reference.ticket}).encode()).decode()
        self.shrinking.named(reference)
        if key:
            self._forget(*(one for one in self.named if (one.room, one.key) == (room, key)))
            await sleep(0.002)  # The later of two writes wins.
            result = await attempt(member, "state.set", topic_id=room, key=key, value_b64=data)
        else:
            params = {"payload_b64": data, "if_isolated": "queue"}
            result = await attempt(member, "topic.publish", topic_id=room, **params)
        if result is None:
            return None
        self._note(member, what, reference)
        self.named[reference] = result.get("message_id")
        if source in pinned_in(member, file):
            self.keeping.expect(member, reference, is_served=source == room)
        return reference

    async def ends(self, member, reference):
        message_id, room = self.named[reference], reference.room
        self._forget(reference)
        await sleep(0.002)
        if reference.key:
            what, call = "deletes", attempt(member, "state.delete", topic_id=room, key=reference.key)
        else:
            what = "retracts" if member is reference.author else "retracts as an admin"
            call = attempt(member, "topic.retract", topic_id=room, message_id=message_id)
        if await call is not None:
            self._note(member, what, reference)

    def _forget(self, *references):
        for one in references:
            del self.named[one]
            self.keeping.ended(one)

    async def _shown(self, device):
        """Return the references that a device shows, each with the id of its message."""
        found = []
        for room in self.rooms:
            state = await attempt(device, "state.list", topic_id=room) or {"entries": []}
            page = await attempt(device, "topic.history", topic_id=room) or {"messages": []}
            found += [(one["value_b64"], None) for one in state["entries"]]
            found += [(one["payload_b64"], one["message_id"]) for one in page["messages"]]
        return {self._references[json.loads(b64decode(data))["number"]]: name for data, name in found}

    def _note(self, device, what, detail=""):
        self.counts[what] += 1
        where = f" in room {self.rooms.index(detail.room)}" if isinstance(detail, Reference) else ""
        self.told.append(f"{self.town.now:6.1f} s: {device.name} {what} {detail}{where}")


def tell(seed, script=FileLife.live, policies=None):
    """Return the events of this seed's life, the promise that it has broken or None, and its counts."""

    async def story(town):
        with Power() as power:
            lives.append(life := FileLife(town, power))
            try:
                await life.begin(policies)
                await script(life)
                await life.end()
            except (Broken, SidecarError) as error:
                return f"{type(error).__name__}: {error}"
            finally:
                life._free_the_disk()
        return None

    lives = []
    try:
        broken = run(story, seed)
    except Exception:  # A crash must not end the other lives, or hide its seed.
        broken = format_exc()
    return "\n".join(lives[0].told), broken, lives[0].counts
