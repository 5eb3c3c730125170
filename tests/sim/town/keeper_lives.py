"""Three users live through the mishaps of their app's two keepers, and each promise is checked on the way."""

import shutil
from asyncio import sleep
from collections import Counter
from dataclasses import dataclass, field
from unittest.mock import patch

from e2e.groups import bring, put, say
from kukuri_sidecar.assembly.servers.enrolled import Enrolled
from kukuri_sidecar.wire.enrolment import Step, decode_request
from sim.town.host import NO_SERVERS, Host
from sim.town.keeper import serve
from sim.town.loop import RUNNING
from sim.town.town import run

CONFIG = NO_SERVERS | {"net": {"bind_v4": "0.0.0.0:4433"}}
PAUSES_S = (5, 10, 15, 30, 60, 120, 240, 480, 480)  # Together more than the longest pause of enrolment.
CONTACT_S = 25  # A device has so long to learn from a connected keeper that the account is gone.
MISHAPS = ("wiped", "restored", "replaced", "full", "dead")
HABITS = ("away", "back", "removes", "unlocks", "creates", "freed", "drops the account's keeper")


def held(laptop, topic):
    """Return the positions of a group's messages and state, which a keeper has but cannot read."""
    node, found = laptop.sidecar.node, set()
    with laptop._running():
        for name, service in (("message", node.history), ("state", node.shared_states)):
            if copy := service.open.get(bytes.fromhex(topic)):
                found |= {(name, at) for at, _ in copy.store.sizes(0, b"", b"\xff" * 64, 1_000)}
    return found


async def erase(laptop):
    """Stop a keeper, and leave it only its key."""
    await laptop.kill()
    laptop.wipe()


async def first_complaints(complaints, pauses_s=PAUSES_S):
    """Return nothing as soon as there are no complaints, or else those that have outlasted the pauses."""
    for pause_s in pauses_s:
        await sleep(pause_s)
        if not (found := [one async for one in complaints()]):
            break
    return found


@dataclass(eq=False)
class Keeper:
    name: str
    laptop: object
    address: str = ""
    copy: object = None
    is_full: bool = False
    config: dict = field(default_factory=dict)
    expire: int | None = None

    async def start(self):
        """A full keeper has one place, which a room of its operator takes."""
        self.laptop.config = self.laptop.town.config(
            CONFIG | self.config | {"limits": {"topics": 1 if self.is_full else 99}}
        )
        expiry = {"expire": self.expire, "lower": self.expire and {"expire": self.expire}}
        served = await serve(self.laptop, enrol=True, topics=["own"] * self.is_full, **expiry)
        self.address = served.address


@dataclass(eq=False)
class User:
    name: str
    host: Host
    secret: str = ""
    home: str = ""
    witnesses: dict = field(
        default_factory=dict
    )  # The groups that were listed at each keeper's last contact.


@dataclass(eq=False)
class Group:
    name: str
    id: str
    members: list  # The first is the admin.


class Life:
    def __init__(self, town, copies):
        self.town, self.rng, self.copies = town, town.rng, copies
        self.keepers, self.current, self.users, self.groups = [], [], [], []
        self.allowed = {}  # The keepers that may still hear of a group that has opted out or removed one.
        self.banned = set()  # Pairs of a group and a keeper that it has removed.
        self.listed = {}  # The keepers that a group's log has had.
        self.pauses_s = PAUSES_S
        self.told, self.broken, self.seen = [], [], Counter()

    @property
    def config(self):
        former = [one.address for one in self.keepers if one not in self.current]
        fields = {"keepers": [one.address for one in self.current], "former_keepers": former}
        return {name: value for name, value in fields.items() if value} | (
            {"keeper_copies": self.copies} if self.copies > 1 else {}
        )

    @property
    def living(self):
        return [one for one in self.keepers if one.laptop.sidecar]

    def note(self, what, detail=""):
        self.seen[what] += 1
        self.told.append(f"{self.town.now:6.0f} s: {what} {detail}")

    def hears(self, keeper_id, request):
        (keeper,), topic = [one for one in self.keepers if one.laptop.id == keeper_id], request.group_id.hex()
        self.seen[request.step.name] += 1
        if keeper not in self.allowed.get(topic, self.keepers) or (topic, keeper) in self.banned:
            self.broken.append(f"unwanted: {keeper.name} gets {request.step.name} for {self._name(topic)}")
        elif keeper not in self.current + self.listed.get(topic, self.keepers) and request.step is Step.OFFER:
            self.broken.append(f"unwanted: the former {keeper.name} is offered {self._name(topic)}")

    # --- the story -----------------------------------------------------------------------------------------

    async def begin(self):
        self.current = [await self._new_keeper() for _ in range(2)]
        for name in ("Ada", "Ben", "Cem"):
            self.users.append(user := User(name, await self._new_computer()))
            user.secret = (await user.host.call("account.create"))["recovery"]
            await user.host.call("account.lock")
            groups = user.host.laptop.sidecar.node.groups.open
            (user.home,) = [key.hex() for key, one in groups.items() if one.topic.settings.account]
        ada, ben, cem = self.users
        for members in ([ada, ben], [ben, cem], [cem, ada]):
            await self._create(members)
        await self._create([ada, cem], keeper=False)
        await self.check(reads_notes=False)
        for keeper in self.keepers:
            await self._back_up(keeper)

    async def live(self, extras, mishaps=MISHAPS):
        events = [*mishaps, "away", "removes", *self.rng.choices(MISHAPS[:-1] + HABITS, k=extras)]
        self.rng.shuffle(events)
        for event in events:
            await self.write()
            await self.happen(event)
            await self.check(reads_notes=event in MISHAPS)

    async def happen(self, event, victim=None):
        choice, online = self.rng.choice, self._online(self.users)
        keeper = victim or choice(self.living)
        if event in ("wiped", "restored", "full"):
            await erase(keeper.laptop)
            if event == "restored":
                shutil.copytree(keeper.copy, keeper.laptop._profile, dirs_exist_ok=True)
            keeper.is_full = event == "full"  # Only a loss makes a full keeper refuse what it had.
            await keeper.start()
        elif event == "dead":
            await keeper.laptop.kill()
        elif event == "replaced":
            dead = [one for one in self.current if one not in self.living]
            await self._replace(victim or choice(dead or self.current))
        elif event == "freed":
            for one in [one for one in self.living if one.is_full]:
                await one.laptop.quit()
                one.is_full = False
                await one.start()
        elif event == "away" and len(online) > 1:
            await (user := choice(online)).host.laptop.quit()
            return self.note(event, user.name)
        elif event == "back":
            await self._return(self.users)
        elif event == "unlocks":
            await self._unlock(choice(online))
        elif event == "creates":
            await self._create(self.rng.sample(online, len(online)), keeper=self.rng.random() < 0.7)
        elif event == "removes":
            return await self._remove_from_group()
        elif event == "drops the account's keeper":
            return await self._remove_from_account(choice(online))
        if event in ("wiped", "restored", "full", "dead"):
            for user in self.users:
                user.witnesses.pop(keeper, None)
        return self.note(event, keeper.name if event in MISHAPS and event != "replaced" else "")

    async def write(self):
        for group in self.groups:
            if online := self._online(group.members):
                host, text = self.rng.choice(online).host, self.rng.randbytes(8)
                await say(host, group.id, text)
                await put(host, group.id, **{text.hex(): text})

    async def end(self):
        """Everybody loses their computer: mostly after repairs, and at times before a further update."""
        if self.rng.random() < 0.7:
            await self.happen("freed")
            if not {*self.current} <= {*self.living}:
                await self.happen("replaced")
            await self._return(self.users)
            for user in self.users:
                await self._unlock(user)
            await self.check()
        await self.recover(is_updated=self.rng.random() < 0.5)

    async def recover(self, *, is_updated=False):
        for user in self._online(self.users):
            await user.host.laptop.kill()
        if is_updated:
            await self.happen("replaced")
        self._judge()
        for user in self.users:
            if user.witnesses:
                await self._recover(user)

    async def _new_keeper(self):
        keeper = Keeper(f"K{len(self.keepers) + 1}", self.town.laptop(CONFIG, router="none"))
        self.keepers.append(keeper)
        await keeper.start()
        return keeper

    async def _new_computer(self):
        host = Host(self.town.laptop(CONFIG | self.config, router="none"))
        await host.laptop.start()
        host.info = await host.call("node.info")
        return host

    async def _back_up(self, keeper):
        await keeper.laptop.quit()
        keeper.copy = shutil.copytree(keeper.laptop._profile, self.town.new_folder(), dirs_exist_ok=True)
        await keeper.start()

    async def _create(self, members, **options):
        admin = members[0].host
        topic = (await admin.laptop.call("group.create", name="club", **options))["topic_id"]
        self.groups.append(Group(f"G{len(self.groups) + 1}", topic, members))
        if not options.get("keeper", True):
            self.allowed[topic] = []
        for user in members[1:]:
            await bring(admin, topic, user.host)

    async def _replace(self, old):
        """An update of the app restarts it, and reaches those who are away when they return."""
        online = self._online(self.users)
        for user in online:
            await user.host.laptop.quit()
        await self._back_up(new := await self._new_keeper())
        self.current[self.current.index(old)] = new
        for topic, staying in self.allowed.items():
            if {*staying} & {*self.current} and not any((topic, one) in self.banned for one in self.current):
                self.allowed[topic] = self.keepers  # What it has removed is now a former keeper.
        await self._return(online)
        self.told.append(f"          {new.name} takes the place of {old.name}")

    async def _return(self, users):
        for laptop in [one.host.laptop for one in users if not one.host.laptop.sidecar]:
            laptop.config = self.town.config(CONFIG | self.config)
            await laptop.start()

    async def _unlock(self, user):
        await user.host.call("account.unlock", recovery=user.secret)
        await user.host.call("account.lock")

    async def _remove_from_group(self):
        """All members are online, as one who has not heard of a removal cannot respect it."""
        group = self.rng.choice([one for one in self.groups if one.id not in self.allowed] or self.groups)
        await self._return(group.members)
        await self.check(reads_notes=False)
        if not (listed := await self._keepers_of(group.members[0], group)):
            return
        gone = self.rng.choice(listed)
        await group.members[0].host.call("group.remove", topic_id=group.id, endpoint_id=gone.laptop.id)

        async def complaints():
            for user in group.members:
                if gone in await self._keepers_of(user, group):
                    yield f"{user.name} does not hear of the removal"

        self.broken += await first_complaints(complaints)
        self._removed(group.id, gone, listed)
        self.note("removes", f"{gone.name} from {group.name}")

    async def _remove_from_account(self, user):
        if listed := self._named((await user.host.call("account.get"))["keepers"]):
            gone = self.rng.choice(listed)
            await user.host.call("account.unlock", recovery=user.secret)
            await user.host.call("account.remove", endpoint_id=gone.laptop.id)
            await user.host.call("account.lock")
            await sleep(1)
            self._removed(
                user.home, gone, [gone, *self._named((await user.host.call("account.get"))["keepers"])]
            )
            user.witnesses.clear()
            self.note("drops the account's keeper", f"{gone.name} of {user.name}")

    def _removed(self, topic, gone, listed):
        staying = [one for one in listed if one is not gone]
        self.banned.add((topic, gone))
        if gone in self.current or not set(staying) & set(self.current):
            self.allowed[topic] = staying

    # --- the promises --------------------------------------------------------------------------------------

    async def check(self, *, reads_notes=True):
        self.broken += await first_complaints(self._lacking, self.pauses_s)
        if reads_notes:
            await self._read_notes()
        self._judge()

    def _judge(self):
        assert not self.broken, "\n".join([*dict.fromkeys(self.broken), *self.told])

    async def _read_notes(self):
        before = {user: self._contacts(user) for user in self._online(self.users)}
        await sleep(CONTACT_S)
        for user, contacts in before.items():
            account = await user.host.call("account.get")
            self.seen["a note" if account["note"] else "no note"] += 1
            if account["note"]:
                user.witnesses.clear()
                continue
            for keeper in self._named(account["keepers"]):
                if keeper in contacts and keeper in self._contacts(user):
                    user.witnesses[keeper] = {one["topic_id"] for one in account["rooms"]}

    async def _lacking(self):
        ready = [one for one in self.current if one in self.living and not one.is_full]
        for group in self.groups:
            for user in self._online(group.members):
                listed, is_admin = await self._keepers_of(user, group), user is group.members[0]
                self.listed[group.id] = list({*self.listed.get(group.id, ()), *listed})
                current = {one for one in listed if one in self.current}
                usable = {one for one in ready if (group.id, one) not in self.banned}
                if is_admin and group.id not in self.allowed:
                    self.seen["copies counted"] += 1
                    if len(current) < min(self.copies, len(current | usable)):
                        yield f"too few: {group.name} has only {[one.name for one in listed]}"
                ours = held(user.host.laptop, group.id)
                for keeper in [one for one in ready if one in listed]:
                    if lost := ours - held(keeper.laptop, group.id):
                        yield f"lost: {keeper.name} lacks {len(lost)} of {user.name}'s in {group.name}"
                    else:
                        self.seen.update({f"{kind} compared" for kind, _ in ours})
                        self.seen["kept without an admin"] += not self._online(group.members[:1])

    async def _recover(self, user):
        host, wanted = await self._new_computer(), set.intersection(*user.witnesses.values())
        await host.call("account.join", secret=user.secret)

        async def complaints():
            if lost := wanted - {one["topic_id"] for one in (await host.call("account.get"))["rooms"]}:
                at = [one.name for one in user.witnesses]
                yield f"secret: {user.name} lacks {sorted(map(self._name, lost))}, despite {at}"

        self.broken += await first_complaints(complaints, PAUSES_S[:5])
        await host.laptop.kill()
        self.note("recovers", user.name)
        self.seen["recovers from a former keeper"] += not user.witnesses.keys() & self.current
        self._judge()

    def _contacts(self, user):
        peers = user.host.laptop.sidecar.node.peers
        return [one for one in self.living if peers.connection(bytes.fromhex(one.laptop.id))]

    async def _keepers_of(self, user, group):
        return self._named((await user.host.call("group.members", topic_id=group.id))["keepers"])

    def _named(self, ids):
        return [one for one in self.keepers if one.laptop.id in ids]

    def _name(self, topic):
        names = {one.id: one.name for one in self.groups} | {one.home: one.name for one in self.users}
        return names.get(topic, topic)

    @staticmethod
    def _online(users):
        return [one for one in users if one.host.laptop.sidecar]


def tell(seed, extras=0, script=None):
    """Live a life with every mishap and so many further events, and return the counts of what it had."""

    async def story(town):
        life, answer = Life(town, copies=1 + seed % 2), Enrolled.answer

        def overhear(desk, peer, payload, done):
            life.hears(RUNNING.get().laptop.id, decode_request(payload))
            return answer(desk, peer, payload, done)

        with patch.object(Enrolled, "answer", overhear):
            await life.begin()
            await (script(life) if script else life.live(extras))
            await life.end()
        return +life.seen

    return run(story, seed)
