"""Random lives of a moderated group. After each event all come to rest, and ``moderation_checks`` must hold.

The list of requests and the room for declines are tiny here, so that a few applicants are a flood.
"""

from asyncio import gather, sleep
from contextlib import asynccontextmanager, suppress
from itertools import combinations

import pytest

from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.rooms.backup.restoring import restore
from sim.town import moderation_checks as checks
from sim.town.moderated_group import PAUSES_S, WRITES, ModeratedGroup
from sim.town.system import OURS
from sim.town.town import run

PLACES = 2
SMALL = {
    "proto.group.holding.MAX_APPLICATIONS": PLACES,
    "proto.group.exchange.MAX_KNOCKS": PLACES,
    "proto.group.declining.MAX_DECLINE_BYTES": 3_000,  # two records
    "rooms.groups.hiding.STEP_ROWS": 1,  # So a kill can come in the middle of a sweep.
}
CLOCKS_S = (-7_200, -90, 0, 45)
EVENTS = ("decide_apart", "rule_apart", "hide", "leave_and_return", "flood")


class Life(ModeratedGroup):
    async def live(self, names, extras):
        """Have each of the named events once, and ``extras`` more."""
        await self.found()
        self.mishaps = []
        events = [getattr(self, name) for name in names]
        events += self.rng.choices([*events, self.rule_apart, self.rule_apart, self.unhide], k=extras)
        self.rng.shuffle(events)
        await self.chat(self.devices, 6)
        await self.rest()
        for event in (*events, self.end):
            self.tell(f"--- {event.__name__}")
            self.rng.choice(self.devices).laptop.ahead_s = self.rng.choice(CLOCKS_S)
            await event()
            await self.rest()
            await self.mark_read(self.rng.choice(self.devices))
        self._count_conflicts()

    async def rest(self):
        """Ada turns down whoever is in doubt, and those who are out switch off."""
        for pause_s in PAUSES_S:
            await sleep(pause_s)
            for doubt in await self.ada.get("in_doubt"):
                self.seen["in doubt"] += 1
                await self.remove(self.ada, doubt["person"], hides=False)
            view = self.view(self.ada)
            for device in [one for one in self.devices if view.of(one.who, "remove")]:
                self.devices.remove(device)
                await device.laptop.quit()
            if not (found := await checks.at_rest(self)):
                return
        raise AssertionError("; ".join(found))

    async def chat(self, devices, writes):
        for _ in range(writes):
            await self.write(device := self.rng.choice(devices), self.rng.choice(WRITES))
            await self.glance(device)
            await sleep(self.rng.choice((0, 0.01, 0.3)))

    # --- events ---------------------------------------------------------------------------------------------

    async def decide_apart(self):
        """Both admins decide on one request, and Ada may demote Ben meanwhile."""
        await self._reinstate_ben()
        await self._ask(eve := await self.newcomer("Eve"), self.ada, self.ben)
        async with self._apart():
            choices = self.rng.choice(["aa", "aa", "ad", "da", "dd"])
            for admin, choice in zip((self.ada, self.ben), choices, strict=True):
                with suppress(LimitReached):
                    await (self.approve if choice == "a" else self.decline)(admin, eve)
            if self.rng.random() < 0.2:
                await self.set_role(self.ben.who, "member")
        await self.rest()
        view = self.view(self.ada)
        if view.is_in(eve.asks_as):
            self.seen["approved twice"] += len(view.of(eve.asks_as, "approve")) == 2
            self.seen["an approval beats a decline"] += bool(view.of(eve.laptop.id, "decline"))
            await self.settle_in(eve)
        else:
            await self._ask_again(eve)
            await self._withdraw()  # The room for declines may have run out.
            await self._ask_again(eve)
            await self._withdraw()
            await self._turned_away(eve)

    async def rule_apart(self):
        """Both admins rule on the same few persons, while the members write."""
        await self._reinstate_ben()
        persons = [(await self._victim()).who, self.dee.who]
        async with self._apart():
            for _ in range(3):
                person, method = self.rng.choice(persons), self.rng.choice(("read_only", "admins_only"))
                await gather(*(self._rule(admin, method, person) for admin in (self.ada, self.ben)))
                await self.chat(self.devices, 3)
            if self.rng.random() < 0.4:
                await self.remove(self.ben, persons[0], hides=True)
            if self.view(self.ada).is_in(person := self.rng.choice([*persons, self.ben.who])):
                await self.set_role(person, "admin" if self._is_member(self.ada, person) else "member")
        await self.rest()
        for device in self.devices:
            await self.write(device, "post")
        await self.chat(self.devices, 4)

    async def hide(self):
        """A spammer writes until it hears of its removal."""
        sam = await self._victim()
        await self._let_write(sam)
        await self.rest()
        for kind in ("post", "file", "reaction", "letter"):
            await self.write(sam, kind)
        await self.rest()
        reader = self.rng.choice([one for one in self.devices if one is not sam])
        for ticket in self._tickets(sam.who)[-1:]:
            await self.open_file(reader, ticket)
            self.seen["a hidden file"] += 1
        await self.mark_read(reader)
        await self.write(sam, "post")
        await sleep(1)
        async with self._mishap(sam) as admin:
            await gather(self.remove(admin, sam.who, hides=True), self.chat([sam], 2))
        await self.rest()
        self.seen["hidden"] += sum(self.sent[one].person == sam.who for one in self.held)

    async def unhide(self):
        for person in sorted(self.view(self.ada).hidden)[:1]:
            async with self._mishap() as admin:
                await self.unhide_by(admin, person)
            self.seen["shown again"] += sum(self.sent[one].person == person for one in self.held)

    async def leave_and_return(self):
        cem = await self._victim()
        await self.set_read_only(self.ada, cem.who, True)
        await sleep(1)
        await self.chat([cem], 2)
        await sleep(1)
        await self.leave(cem)
        await self.rest()
        if self.rng.random() < 0.5:
            await self.remove(self.ada, cem.who, hides=True)
            await self.invite(cem)
        else:
            await self._ask(cem, self.ada)
            await self.approve(self.ada, cem)
            await self.settle_in(cem)
        await self.rest()
        self.seen["read-only is inherited"] += self.view(cem).is_read_only(cem.who)
        await self.chat([cem], 2)

    async def flood(self):
        """Only the keepers are there for the applicants and a guest, who is gone when Ada returns."""
        door, invitation = await self._door(), await self.ada.call("topic.invite")
        await sleep(1)
        await gather(*(one.go(offline=True) for one in self.devices))
        *crowd, guest = [await self.newcomer(name) for name in ["Bot"] * (PLACES + 1) + ["Gus"]]
        for one in crowd:
            await self.apply(one, door)
            await sleep(0.5)
        await sleep(3)
        assert [await one.get("request") for one in crowd] == ["held"] * PLACES + ["busy"]
        await self.keepers[0].laptop.kill()
        await self.start_keeper(self.keepers[0])
        await guest.laptop.call("topic.join", invitation=invitation["invitation"])
        await sleep(2)
        guest.topic_id = self.topic_id
        await guest.go(offline=True)
        await self.ada.go(offline=False)
        await self.until("7: the keeper has held the guest's request", lambda: self._is_listed(guest))
        await self.until("the list is full", lambda: self.ada.get("join_requests_full"))
        try:
            await self.decline(self.ada, *crowd[:PLACES])
            self.seen["a list is declined"] += 1
        except LimitReached:
            self.seen["no room for declines"] += 1
        await self._withdraw()
        await gather(*(one.go(offline=False) for one in (guest, *self.devices[1:])))
        await self.settle_in(guest)
        self.note_guest(guest, guest.who, invitation)
        await self._ask_again(crowd[0])
        await self._withdraw()
        await gather(*map(self._turned_away, crowd))
        self.seen["flood"] += 1

    async def end(self):
        """The account fetches hidden messages, all is shown again, and everybody hears a last removal."""
        fetched = await self.phone.laptop.call("account.fetch", endpoint_id=self.dee.laptop.id)
        assert fetched["fetched"] == [self.topic_id], f"5: {fetched['note']}"
        self.phone.files |= self.dee.files
        for person in sorted(self.view(self.ada).hidden):
            await self.unhide()
            await self.rest()
            assert person not in self.view(self.ada).hidden
        await self.remove(self.ada, self.dee.who, hides=True)

    # --- their parts ----------------------------------------------------------------------------------------

    def _is_member(self, device, person):
        view = self.view(device)
        return view.is_in(person) and view.role(person) == "member"

    def _tickets(self, person):
        return [
            one.data["ticket"] for one in self.sent.values() if one.person == person and "ticket" in one.data
        ]

    async def _victim(self):
        """Return a plain member whom the rest of the life can do without."""
        core = (self.ada, self.ben, self.dee, self.phone)
        if spare := [one for one in self.devices if one not in core]:
            await self.set_role((victim := self.rng.choice(spare)).who, "member")
        else:
            await self._ask(victim := await self.newcomer("Sam"), self.ada)
            await self.approve(self.ada, victim)
            await self.settle_in(victim)
        await sleep(1)
        return victim

    async def _reinstate_ben(self):
        await self.set_role(self.ben.who, "admin")
        await sleep(1)

    async def _let_write(self, device):
        await self.set_admins_only(self.ada, False)
        await self.set_read_only(self.ada, device.who, False)

    async def _rule(self, admin, method, person):
        """Mostly turn over what this admin sees, and sometimes back again."""
        for _ in range(self.rng.choice((0, 1, 1, 2))):
            view = self.view(admin)
            if method == "admins_only":
                await self.set_admins_only(admin, not view.admins_only)
            elif self._is_member(admin, person):
                await self.set_read_only(admin, person, not view.is_read_only(person))
            await self.glance(admin)

    async def _door(self):
        return (await self.open_door())["invitation"]

    async def _withdraw(self):
        await self.withdraw_door()
        assert await self.ada.get("join_requests") == []
        self.seen["withdrawn"] += 1

    async def _ask(self, device, *admins):
        async def is_listed():
            wanted = device.laptop.id, device.name
            lists = [await admin.get("join_requests") for admin in admins]
            return all(wanted in [(one["endpoint_id"], one["greeting"]) for one in its] for its in lists)

        await self.apply(device, await self._door())
        await self.until(f"the admins list {device}", is_listed)

    async def _ask_again(self, device):
        """Ada must list a device that has never been in, unless a decline or a removal binds."""
        door, view = await self._door(), self.view(self.ada)
        persons = [person for person, one in self.persons.items() if one is device]
        if not view.is_declined(device.laptop.id, persons):
            await self._ask(device, self.ada)
            self.seen["a decline has lapsed"] += bool(view.of(device.laptop.id, "decline"))
            return

        async def is_told():
            return await device.get("standing") == "declined"

        await self.apply(device, door)
        await self.until(f"1: {device} hears of its decline", is_told)
        assert device.laptop.id not in [one["endpoint_id"] for one in await self.ada.get("join_requests")]
        self.seen["a decline binds"] += 1

    async def _turned_away(self, device):
        async def is_told():
            return await device.get("standing") != "waiting"

        await device.call("topic.join")
        await self.until(f"{device} gets an answer", is_told)
        assert await device.get("standing") != "active", f"2: {device} is in"
        await device.laptop.quit()

    @asynccontextmanager
    async def _apart(self):
        await (away := self.rng.choice((self.ada, self.ben))).go(offline=True)
        self.tell(f"{away} is offline")
        yield
        await away.go(offline=False)

    @asynccontextmanager
    async def _mishap(self, spared=None):
        """Yield an admin, whose act meets another device in trouble. The troubles take turns."""
        is_ben_admin = self.view(self.ada).role(self.ben.who) == "admin"
        admin = self.rng.choice([self.ada, self.ben][: 1 + is_ben_admin])
        device = self.rng.choice([one for one in self.devices if one not in (admin, spared)])
        if not self.mishaps:
            self.mishaps = [self._killed, self._restored]
            self.rng.shuffle(self.mishaps)
        mishap = self.mishaps.pop()
        self.tell(f"{device} is{mishap.__name__.replace('_', ' ')}")
        async with mishap(device):
            yield admin

    @asynccontextmanager
    async def _killed(self, device):
        async def kill():
            history = device.laptop.sidecar.node.history.open[bytes.fromhex(self.topic_id)]
            for _ in range(2_000):
                await sleep(0.0005)
                if history.is_sweeping:
                    break
            await sleep(self.rng.random() * 0.01)
            self.seen["killed in a sweep"] += history.is_sweeping
            await device.laptop.kill()

        killing = self.town.loop.create_task(kill())
        yield
        await killing
        await device.laptop.start()
        await device.reader.follow()

    @asynccontextmanager
    async def _restored(self, device):
        """The backup is from before or after the act."""
        path, is_stale, laptop = self.town.new_folder() / "backup", self.rng.random() < 0.5, device.laptop
        if is_stale:
            await laptop.call("profile.backup", path=str(path), files=True, unencrypted=True)
        yield
        await sleep(self.rng.choice((0.05, 2)))
        if not is_stale:
            await laptop.call("profile.backup", path=str(path), files=True, unencrypted=True)
        await laptop.kill()
        laptop.wipe()
        restore(path, laptop._profile, None, lambda *_: None, new_device=False)
        await laptop.start()
        await self.read_anew(device)
        self.seen["restored"] += 1

    def _count_conflicts(self):
        view = self.view(self.ada)
        self.seen["a void act"] = sum(not view.counts(one) for one in self.acts)
        for first, second in combinations(self.acts, 2):
            if first.subject == second.subject and first not in second.past:
                kinds = {first.kind, second.kind}
                self.seen["rulings disagree"] += len(kinds) == 1 and first.is_on != second.is_on
                self.seen["a promotion meets a ruling"] += kinds == {"promote", "read_only"}


def tell(seed, extras=0, release=None, events=EVENTS):
    """Return what has happened in this seed's life. ``release`` adds a member and a keeper who run it."""

    async def story(town):
        life = Life(town, release)
        try:
            await life.live(events, extras)
        except Exception as error:
            error.add_note("\n".join(life.told))
            raise
        return +life.seen

    with pytest.MonkeyPatch.context() as patch:
        for name, value in SMALL.items():
            for program in filter(None, (OURS, release)):
                patch.setattr(program.path(name), value)
        return run(story, seed)
