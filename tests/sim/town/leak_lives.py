"""Random lives in which somebody is shut out, and then tries everything while the members move and write.

The seed chooses the kind of outsider in turn. ``leak_calls`` has what he tries, and ``leak_judge`` what he
must not get. He has no valid key or invitation, shares no room, and knows no file that was added without one.
"""

import json
from asyncio import gather, sleep
from base64 import b64decode, b64encode
from collections import Counter
from itertools import count
from traceback import format_exc

import pytest

from kits.account_kit import group, members, shows, start_with_own_key, until
from kukuri_sidecar.events import TopicRequestEvent
from kukuri_sidecar.node.peers.exposure import FAREWELL_S
from kukuri_sidecar.rooms.backup.restoring import restore
from sim.town.expectations import Broken, attempt, until_none
from sim.town.leak_calls import ALPN, ENDINGS, HELLO, PORT, REQUEST, WAYS, Notebook, Outsider
from sim.town.leak_judge import HIS_RELAY, Judge
from sim.town.stories import WAYS as CONFIGS
from sim.town.town import run

ROUNDS = 2
CHANGE_S = 0.3  # The line is down meanwhile. The manual says that a quicker change can show in an answer.
METHODS_PER_WRITE = 20
AFTERWARDS_S = (5, 5, 5, 70)  # for what his calls have set going, such as redials and searches
# Without a relay the address is no secret, and with nothing but a relay there is no packet to judge.
DISCOVERY = {"defaults": 2, "no pkarr": 1, "no DHT": 2, "no DHT, rosters at pkarr": 2}


class LeakLife:
    """Ada owns the club, and Ben is in it. ``counts`` has what has really happened."""

    def __init__(self, town, patch):
        self.town, self.rng = town, town.rng
        self.told, self.counts = [], Counter()
        self.judge = Judge(town, patch, self.counts)
        self.notebook = Notebook(self.judge.gets)
        self.is_out = False  # Whether all members have heard of it.
        self.keeper = self.backup = self.accomplice = None
        self.settled = []  # The members who still share a room with him, so that their address is no secret.
        self._numbers, self._messages, self._files = count(1), [], []

    async def begin(self):
        (discovery,) = self.rng.choices(list(DISCOVERY), DISCOVERY.values())
        self.config = CONFIGS[discovery]
        self.members = self.ada, self.ben = await gather(self._buy("Ada"), self._buy("Ben"))
        self.eve = await self._buy_outsider("Eve")
        self._tell(f"{discovery}; routers: {self.ada.router.kind}, {self.ben.router.kind}")
        self.club = await group(self.ada, "club", self.ben)
        if self._maybe("the club has a keeper", 0.3):
            self.keeper = await self._buy("Keeper", {"relay": {"direct_with": "anybody"}}, "none")
            await self.keeper.call("topic.join", **await self._invite(role="keeper"), mirror={})
        for member in self.members:
            await self._serve(member)
            self.notebook.note(member.id, "endpoint_id")
            self.notebook.note(await member.call("node.ticket"))

    async def live(self, kind, rounds=ROUNDS):
        self._tell(f"Eve {kind.__name__}")
        await kind(self)
        await sleep(FAREWELL_S + 1)  # The manual says that a move before then can show the new address.
        self.is_out = True
        for number in range(rounds):
            for member in self.members:
                if member not in self.settled:
                    await self._move(member)
            await self._tries_everything(await self._disguise(number))
            self.judge.judge()
        await self._members_have_everything()
        self.judge.judge()

    # --- the kinds of outsiders -----------------------------------------------------------------------------

    async def is_a_stranger(self):
        """He has read the ids and tickets somewhere."""
        self.notebook.note(self.club, "topic_id")
        await self._write(self.ada)
        self.notebook.note(self._files[-1], "ticket")

    async def shared_a_public_room(self):
        eve = self.eve.laptop
        square = await eve.join(topic="square", history={}, state={})
        for member in self.members:
            await member.join(**await eve.invite(square))
        await self.town.talk([(square, [eve, *self.members])])
        await self._mingle(square, is_named=False)
        for member in self.members:
            await member.call("topic.leave", topic_id=square, discard=True)

    async def fetched_in_a_public_room(self):
        """He was never in the room, but got the ticket of a picture there."""
        square = await self.ada.join(topic="square", history={})
        await self.ben.join(**await self.ada.invite(square))
        picture = await self.ben.call("blob.add", topic_id=square, data_b64=_b64("a picture"))
        await self.ada.call("blob.get", topic_id=square, ticket=picture["ticket"])
        self.notebook.note(picture)
        await self.eve.tries("blob.get")
        for member in self.members:
            await member.call("topic.leave", topic_id=square, discard=True)

    async def has_left(self):
        await self._admit()
        await self._ends(self.eve.laptop, "topic.leave", topic_id=self.club, discard=True)

    async def is_removed(self):
        await self._admit(uses=self.rng.choice((1, 5)))
        if self._maybe("Eve is an admin", 0.5):
            await self.ada.call("group.set_role", **self._eve_in_club, role="admin")
            await sleep(1)
        await self._ends(self.ada, "group.remove", **self._eve_in_club)

    async def is_a_removed_keeper(self):
        await self._admit(role="keeper")
        await self._ends(self.ada, "group.remove", **self._eve_in_club, discard=True)

    async def is_a_lost_device(self):
        await self._link_eve()
        await self._ends(self.ben, "account.remove", endpoint_id=self.eve.laptop.id)

    async def is_a_restored_device(self):
        """Ben's laptop is stolen. He is removed and invited again, and makes an ordinary restore."""
        recovery, ben = await self._link_eve(), self.ben
        stays_in_account = self._maybe("Ben forgets to remove it from his account", 0.7)
        await self._copy_profile()
        await self.eve.laptop.kill()
        if stays_in_account:
            self.settled.append(ben)
        else:
            await ben.call("account.remove", endpoint_id=self.eve.laptop.id)
        await self.ada.call("group.remove", topic_id=self.club, endpoint_id=ben.id)
        await shows(ben, club="offered")
        await ben.call("topic.join", **await self.ada.invite(self.club))
        await ben.call("group.wait", topic_id=self.club)
        await self._serve(ben)
        restored = await self._buy("Restored", backup=self.backup)
        await sleep(self.rng.choice((0, 10)))
        ways_back = [
            {"account.unlock": {"recovery": recovery}, "account.add": {"topic_id": self.club}},
            {"account.leave": {"discard": True}, "account.join": {"secret": recovery, "bootstrap": [ben.id]}},
            {"topic.join": await self.ada.invite(self.club)},
        ]
        for calls in self.rng.sample(ways_back, 2):
            for method, params in calls.items():
                self._tell(f"the restored laptop calls {method}")
                await attempt(restored, method, **params)
                await sleep(4)
        await restored.quit()
        await self.eve.laptop.start()

    async def is_declined(self):
        await self.eve.laptop.call("topic.join", **await self._invite(approval=True, is_his=True))
        await until(self._applicants, [self.eve.laptop.id])
        await self._copy_profile()
        await self.ada.call("group.decline", **self._eve_in_club)
        await sleep(2)

    async def has_a_withdrawn_invitation(self):
        await self._invite(is_his=True, role=self.rng.choice(("member", "device", "keeper")))
        (*_, name) = self.notebook.seen["invitation_id"]
        await sleep(self.rng.choice((0, 30)))
        await self.ada.call("group.withdraw", topic_id=self.club, invitation_id=name)
        await sleep(2)

    async def has_an_expired_invitation(self):
        await self._invite(is_his=True, expires_in_ms=20_000, role=self.rng.choice(("member", "keeper")))
        await sleep(20)

    # --- while he is in -------------------------------------------------------------------------------------

    @property
    def _eve_in_club(self):
        return {"topic_id": self.club, "endpoint_id": self.eve.laptop.id}

    async def _applicants(self):
        return [one["endpoint_id"] for one in await members(self.ada, self.club, "join_requests")]

    async def _invite(self, is_his=False, **options):
        made = await self.ada.call("topic.invite", topic_id=self.club, **options)
        if is_his:
            self.notebook.note(made)
        return {"invitation": made["invitation"]}

    async def _admit(self, **options):
        await self.eve.laptop.call("topic.join", **await self._invite(is_his=True, **options), mirror={})
        await self.eve.laptop.call("group.wait", topic_id=self.club)
        await self._mingle(self.club)

    async def _link_eve(self):
        """Make her laptop one of Ben's, and return the secret of his account."""
        recovery = (await self.ben.call("account.create"))["recovery"]
        self.notebook.note(made := await self.ben.call("account.link"))
        await self.eve.laptop.call("account.join", secret=made["link"])
        await shows(self.eve.laptop, club="in")
        await self._mingle(self.club)
        return recovery

    async def _mingle(self, room, is_named=True):
        """Each everyday call may leave a trace that outlasts his membership.

        Only the end of a membership cancels a call that names him, so a public room has none of these.
        """
        eve = self.eve.laptop
        await attempt(eve, "topic.join", topic_id=room, presence={})
        await sleep(2)
        await self.eve.read()
        for method in ("topic.handle", "stream.listen", "peer.connect"):
            await self.eve.tries(method)
        if his := await attempt(eve, "blob.add", topic_id=room, data_b64=_b64("her picture")):
            self.notebook.note(his)
            await attempt(eve, "topic.publish", topic_id=room, payload_b64=_b64(his["ticket"]))
            self._files.append(his["ticket"])
        for member in self.members:
            await self._write(member, room)
            calls = [("blob.get", {"topic_id": room, "ticket": his["ticket"]})] if his else []
            if is_named:
                calls += [
                    ("peer.connect", {"peer": eve.id, "persist": True}),
                    ("peer.send", {"endpoint_id": eve.id, "payload_b64": HELLO}),
                    ("peer.set", {"endpoint_id": eve.id, "pinned": True}),
                    ("stream.forward", {"topic_id": room, "alpn": ALPN, "peer": eve.id}),
                    ("topic.join", {"topic_id": room, "bootstrap": [eve.id]}),
                ]
            for method, params in calls:
                if self._maybe(f"{member.name} calls {method} for Eve", 0.5):
                    await attempt(member, method, **params)
        await sleep(2)
        await self.eve.read()
        for method in ("blob.get", "stream.forward"):
            await self.eve.tries(method)

    async def _copy_profile(self):
        self.backup = self.town.new_folder() / "backup"
        await self.eve.laptop.call("profile.backup", path=str(self.backup), unencrypted=True)

    async def _ends(self, caller, method, **params):
        """Wait until each member has heard of it, also one who was away."""
        await self._copy_profile()
        others = [one for one in (*self.members, self.eve.laptop) if one is not caller]
        if away := self.rng.choice([None, None, *others]):
            self._tell(f"{away.name} is away")
            await away.quit()
        await caller.call(method, **params)
        if away:
            await sleep(5)
            await away.start()
        if away in self.members:
            await self._serve(away)

        async def unaware():
            for member in filter(None, (*self.members, self.keeper)):
                lists = await member.call("group.members", topic_id=self.club)
                devices = [one for person in lists["people"] for one in person["devices"]]
                if self.eve.laptop.id in (*devices, *lists["keepers"]):
                    yield f"{member.name} has not heard of it"

        await until_none(unaware)

    # --- once he is out -------------------------------------------------------------------------------------

    async def _move(self, member):
        way = self.rng.choice(("moves", "moves while off", "moves while asleep", "gets another address"))
        self._tell(f"{member.name} {way}")
        if way == "moves while off":
            await member.quit()
        elif way == "moves while asleep":
            member.sleep()
            await sleep(self.rng.choice((5, 40)))
        member.router.is_up = False
        await sleep(CHANGE_S)
        member.router.restart() if way == "gets another address" else member.move()
        member.router.is_up = True
        self.judge.has_moved(member)
        if way == "moves while off":
            await member.start()
            await self._serve(member)
        elif way == "moves while asleep":
            member.wake()

    async def _disguise(self, number):
        """Return who tries. A sidecar that knows of its removal refuses much, so he also uses a backup."""
        if number == 0 and self.rng.random() < 0.6:
            return [self.eve]
        laptop = self.eve.laptop
        await laptop.kill()
        if self.backup:
            self._tell("Eve restores her backup")
            laptop.wipe()
            restore(self.backup, laptop._profile, None, lambda *_: None)
        await laptop.start()
        if not self.accomplice and self._maybe("Eve also runs a new profile", 0.4):
            self.accomplice = await self._buy_outsider("Accomplice")
        return [self.eve, *filter(None, [self.accomplice])]

    async def _tries_everything(self, outsiders):
        methods = [one for one in WAYS if one not in ENDINGS]
        self.rng.shuffle(methods)
        for number, method in enumerate(methods):
            if number % METHODS_PER_WRITE == 0:
                await self._write(self.rng.choice(self.members))
                await gather(*(one.read() for one in outsiders))
            await gather(*(one.tries(method) for one in outsiders))
        for member in self.members:
            await self._write(member)
        await self._members_turn_to_him()
        await gather(*(one.tries("topic.respond") for one in outsiders))
        await sleep(self.rng.choice(AFTERWARDS_S))
        await gather(*(one.read() for one in outsiders))
        for method in ("blob.get", *ENDINGS, "topic.join", "provider.respond"):
            await gather(*(one.tries(method) for one in outsiders))
        await sleep(AFTERWARDS_S[0])
        await gather(*(one.read() for one in outsiders))

    async def _members_turn_to_him(self):
        """An app may still show him, and the ticket of the oldest file names him if he has shared one."""
        member = self.rng.choice(self.members)
        await attempt(member, "blob.get", topic_id=self.club, ticket=self._files[0], timeout_ms=2_000)
        for method, params in (("topic.request", {"name": REQUEST}), ("topic.send", {})):
            payload = _b64(self._text(member, "a request"))
            await attempt(
                member, method, **self._eve_in_club, **params, payload_b64=payload, timeout_ms=2_000
            )

    async def _members_have_everything(self):
        """Members who are cut off from each other would also give nothing away."""

        async def lacking():
            for member in self.members:
                page = await member.call("topic.history", topic_id=self.club, limit=64)
                shown = b"".join(b64decode(one["payload_b64"]) for one in page["messages"])
                if missing := [one for one in self._messages if one.encode() not in shown]:
                    yield f"{member.name} lacks {missing}"

        await until_none(lacking)

    # --- the members' app -----------------------------------------------------------------------------------

    async def _buy(self, name, config=None, router=None, backup=None):
        router = router or self.rng.choice(("cone", "cone", "symmetric", "open", "none"))
        laptop = self.town.laptop(self.config | (config or {}), router=router)
        laptop.name = name
        if backup:
            restore(backup, laptop._profile, None, lambda *_: None)
        await start_with_own_key(laptop)
        return laptop

    async def _buy_outsider(self, name):
        """He takes every packet, and may run a relay."""
        relay = {"direct_with": "anybody"}
        if self._maybe(f"{name} has a relay of her own", 0.25):
            relay["urls"] = [HIS_RELAY]
        laptop = await self._buy(name, {"relay": relay}, "none")
        self.judge.suspect(laptop)
        return Outsider(laptop, self.notebook, self.counts)

    async def _serve(self, member):
        """Answer the requests and streams that the sidecar lets through."""

        def on_event(event):
            if isinstance(event, TopicRequestEvent):
                answer = {
                    "request_id": event.request_id,
                    "payload_b64": _b64(self._text(member, "an answer")),
                }
                self.town.tasks.start_soon(lambda: attempt(member, "topic.respond", **answer))

        member.on_event = on_event
        member.sidecar.ports[PORT] = lambda local: local.send(self._text(member, "a stream").encode())
        await member.call("topic.join", topic_id=self.club, presence={})
        await member.call("topic.handle", topic_id=self.club, names=[REQUEST], signals=True)
        await attempt(member, "stream.listen", topic_id=self.club, alpn=ALPN, port=PORT)

    def _text(self, member, what):
        text = f"<{next(self._numbers)} {self.rng.randbytes(4).hex()}>"
        if self.is_out:
            self.judge.is_written(text, f"{what} of {member.name}")
        return text

    async def _write(self, member, room=None):
        to = {"topic_id": room or self.club}
        file = await member.call("blob.add", **to, data_b64=_b64(self._text(member, "a file")))
        self._files.append(file["ticket"])
        if self.is_out and len(self._files) % 5 == 0:  # Even its hash must not help him.
            self.notebook.note(file["hash"], "hash")
        message = self._text(member, "a message")
        await member.call("topic.publish", **to, payload_b64=_json(message, file), if_isolated="queue")
        await member.call("state.set", **to, key=member.name, value_b64=_json(self._text(member, "a value")))
        await member.call(
            "topic.signal", **to, key="cursor", payload_b64=_b64(self._text(member, "a signal"))
        )
        if to["topic_id"] == self.club:
            self._messages.append(message)
            people = [one["person"] for one in await members(member, self.club, "people") if one["devices"]]
            person = self.rng.choice(people)
            data = _b64(self._text(member, "a private file"))
            file = await member.call("blob.add", **to, data_b64=data, for_person=person)
            payload = _json(self._text(member, "a private message"), file)
            await member.call("group.send_private", **to, person=person, payload_b64=payload)

    def _maybe(self, what, chance):
        if is_so := self.rng.random() < chance:
            self._tell(what)
        return is_so

    def _tell(self, what):
        self.told.append(f"{self.town.now:6.1f} s: {what}")


KINDS = (
    LeakLife.is_a_stranger,
    LeakLife.shared_a_public_room,
    LeakLife.fetched_in_a_public_room,
    LeakLife.has_left,
    LeakLife.is_removed,
    LeakLife.is_a_removed_keeper,
    LeakLife.is_a_lost_device,
    LeakLife.is_a_restored_device,
    LeakLife.is_declined,
    LeakLife.has_a_withdrawn_invitation,
    LeakLife.has_an_expired_invitation,
)


def _b64(text):
    return b64encode(text.encode()).decode()


def _json(text, file=None):
    return _b64(json.dumps({"text": text, "file": file and file["ticket"]}))


def tell(seed, kind=None, rounds=ROUNDS):
    """Return the events of this seed's life, the promise that it has broken or None, and its counts."""

    async def story(town):
        with pytest.MonkeyPatch.context() as patch:
            lives.append(life := LeakLife(town, patch))
            try:
                await life.begin()
                await life.live(kind or KINDS[seed % len(KINDS)], rounds)
            except Broken as error:
                return str(error)
        return None

    lives = []
    try:
        broken = run(story, seed)
    except Exception:  # A crash must not end the other lives, or hide its seed.
        broken = format_exc()
    return "\n".join(lives[0].told), broken, lives[0].counts
