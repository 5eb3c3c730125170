"""A moderated group in the town: its devices, and the single acts of admins and members.

Each act goes through the RPC methods, and is noted for ``moderation_model``. Of the product's inside, only
the ids, parents, signers and kinds of a device's records are read, to tell who has heard of what.
"""

from asyncio import gather, sleep
from base64 import b64encode
from collections import Counter, defaultdict
from itertools import count
from typing import NamedTuple

from kits.account_kit import link
from kits.door_kit import FIXED_PORT
from sim.family import send
from sim.hiding import Reader
from sim.timeline import Device
from sim.town import moderation_checks as checks
from sim.town.keeper import serve
from sim.town.moderation_model import Act, View
from sim.town.system import OURS

CONFIG = FIXED_PORT | {"enable_dht": False, "relay": {"mode": "disabled"}}
PAUSES_S = (1, 1, 2, 4, 8, 15, 30, 30, 30)  # between looks at something that is not ready
WRITES = ("post", "post", "file", "reaction", "letter", "shared key", "personal key")
_RULING = OURS.module("wire.rulings").RULING


class Sent(NamedTuple):
    person: str
    data: dict
    readers: list  # The devices of the receiver; none for a public message.


class Member(Device):
    """``held`` has the messages that it stored at the last rest, and ``files`` the hashes of its files."""

    def __init__(self, laptop, name):
        super().__init__(laptop)
        self.name, self.who, self.reader, self.held, self.files = name, None, None, set(), set()

    def __repr__(self):
        return self.name

    @property
    def log(self):
        return self.laptop.sidecar.node.groups.open[bytes.fromhex(self.topic_id)].group.log

    async def get(self, field):
        return (await self.call("group.members"))[field]

    async def go(self, *, offline):
        await self.laptop.call("config.set", patch={"offline": offline})


class ModeratedGroup:
    """``seen`` counts what has really happened, and ``told`` is the story for a failure's report."""

    def __init__(self, town, release=None):
        self.town, self.rng, self.release = town, town.rng, release
        self.seen, self.told = Counter(), []
        self.devices, self.keepers = [], []  # Those that are in.
        self.acts, self.persons, self.earlier = [], {}, {}  # ``persons`` has each one's first device.
        self.sent, self.held, self.refused_keys, self.tickets = {}, set(), set(), {}
        self.marks = defaultdict(Counter)  # By person and session, the highest number that was read.
        self._numbers, self._door_name = count(1), "#0"

    async def found(self):
        """Ada owns the group, Ben is an admin, and Dee has an account with two devices."""
        self.ada, self.ben, self.dee, self.phone = await gather(
            *map(self.buy, ("Ada", "Ben", "Dee", "Dee's phone"))
        )
        made = await self.ada.laptop.call("group.create", name="club")
        self.topic_id = self.ada.topic_id = made["topic_id"]
        await self.settle_in(self.ada)
        await self._add_keeper(OURS)
        for one in (self.ben, self.dee):
            await self.invite(one)
        await self.dee.laptop.call("account.create")
        await link(self.dee.laptop, self.phone.laptop)
        await self.until("the phone follows", lambda: self._is_listed(self.phone))
        await self.settle_in(self.phone)
        await self.set_role(self.ben.who, "admin")
        if self.release:
            await self._add_keeper(self.release)
            await self.invite(await self.buy("Old", self.release))

    # --- what is known --------------------------------------------------------------------------------------

    @property
    def everybody(self):
        return self.devices + self.keepers

    def name(self, person):
        return f"{self.persons.get(person)} ({person[:4]})"

    def view(self, device):
        known = device.log.by_id
        return View([one for one in self.acts if one.record in known], self.ada.who, self.earlier)

    def tell(self, text):
        self.told.append(f"{self.town.now:6.1f} s: {text}")

    async def until(self, text, is_so):
        for pause_s in (0, 0.25, 0.25, 0.5, *PAUSES_S):
            await sleep(pause_s)
            if await is_so():
                return
        raise AssertionError(f"{text}: this does not happen")

    async def glance(self, device):
        found = [one async for one in checks.of_rulings(self, device)]
        assert not found, "; ".join(found)

    # --- coming in ------------------------------------------------------------------------------------------

    async def buy(self, name, program=OURS):
        laptop = await self.town.laptop(CONFIG, router="none", program=program).start()
        return Member(laptop, name)

    async def newcomer(self, name):
        return await self.buy(f"{name} {next(self._numbers)}")

    async def invite(self, device):
        invitation = await self.ada.call("topic.invite")
        await device.laptop.call("topic.join", invitation=invitation["invitation"])
        await self.settle_in(device)
        self.note_guest(device, device.who, invitation)

    def note_guest(self, device, person, invitation):
        self.tell(f"{device} comes by an invitation, as {person[:4]}")
        log = self.ada.log
        via = bytes.fromhex(invitation["invitation_id"])
        for entry in log.entries:
            if getattr(entry.record.body, "via", None) == via:
                self.note(log, entry, "invite", self.ada.who, person)

    async def settle_in(self, device):
        device.topic_id = self.topic_id
        former, device.who = device.who, (await device.call("group.wait", timeout_ms=120_000))["person"]
        assert device.who, f"{device} is not let in"
        self.persons.setdefault(device.who, device)
        if former:
            self.earlier[device.who], self.marks[device.who] = former, self.marks[former].copy()
        await device.call("topic.join", index=["channel"], free_files=True)
        await self.read_anew(device)
        self.devices.append(device)

    async def read_anew(self, device):
        device.reader = Reader(device)
        device.reader.heard = len(device.laptop.events)
        await device.reader.follow()

    async def _is_listed(self, device):
        return any(device.laptop.id in one["devices"] for one in await self.ada.get("people"))

    async def _add_keeper(self, program):
        line = (await self.ada.call("topic.invite", role="keeper"))["invitation"]
        keeper = Member(self.town.laptop(CONFIG, router="none", program=program), "a keeper")
        keeper.topic_id, keeper.line = self.topic_id, line
        if program is OURS:
            await self.start_keeper(keeper)
        else:
            await (await keeper.laptop.start()).call("topic.join", invitation=line)
        await keeper.call("group.wait")
        self.keepers.append(keeper)

    async def start_keeper(self, keeper):
        await serve(keeper.laptop, keeper.line, files_bytes=1 << 20)

    # --- admins ---------------------------------------------------------------------------------------------

    def note(self, log, entry, kind, by, subject, is_on=True):
        past, todo = set(), list(entry.record.parents)
        while todo:
            if (name := todo.pop()) not in past:
                past.add(name)
                todo += log.by_id[name].record.parents
        known = frozenset(one for one in self.acts if one.record in past)
        self.acts.append(Act(kind, by, subject, is_on, entry.id, known))

    async def _act(self, device, method, acts, **params):
        """``acts`` has the model's word, subject and value for each kind of record that may be written."""
        log, before, signers = device.log, set(device.log.by_id), (device.laptop.id, device.who)
        self.tell(f"{device}: {method} {[(one[0], (one[1] or '')[:4], *one[2:]) for one in acts.values()]}")
        call = self.town.loop.create_task(device.call(method, **params))
        noted = set()
        while True:  # Others can hear of a record before the call returns.
            is_done = call.done()
            for entry in log.entries[len(before) :]:
                kind = _kind(entry)
                if kind in acts and kind not in noted and entry.chain[0].key.hex() in signers:
                    noted.add(kind)
                    self.note(log, entry, acts[kind][0], device.who, *acts[kind][1:])
                    self.seen[acts[kind][0]] += 1
            if is_done:
                return call.result()
            await sleep(0.001)

    async def set_role(self, person, role):
        acts = {"Appoint": ("promote", person)} if role == "admin" else {"End": ("demote", person)}
        await self._act(self.ada, "group.set_role", acts, endpoint_id=person, role=role)
        assert self.view(self.ada).role(person) == role

    async def set_read_only(self, admin, person, is_on):
        acts = {"ruling": ("read_only", person, is_on)}
        await self._act(admin, "group.set_read_only", acts, endpoint_id=person, read_only=is_on)

    async def set_admins_only(self, admin, is_on):
        acts = {"ruling": ("admins_only", None, is_on)}
        await self._act(admin, "group.set_admins_only", acts, admins_only=is_on)

    async def remove(self, admin, person, *, hides):
        acts = {"End": ("remove", person)} | ({"ruling": ("hide", person)} if hides else {})
        await self._act(admin, "group.remove", acts, endpoint_id=person, hide_messages=hides)
        assert not self.view(admin).is_in(person), "7: the removal is not written"

    async def unhide_by(self, admin, person):
        await self._act(admin, "group.unhide", {"ruling": ("hide", person, False)}, endpoint_id=person)

    async def approve(self, admin, applicant):
        person = applicant.asks_as
        self.persons.setdefault(person, applicant)
        await self._act(
            admin, "group.approve", {"Admit": ("approve", person)}, endpoint_id=applicant.laptop.id
        )

    async def decline(self, admin, *applicants):
        ids, before = [one.laptop.id for one in applicants], len(admin.log.entries)
        await self._act(admin, "group.decline", {"ruling": ("decline", ids[0])}, endpoint_ids=ids)
        own = [one for one in admin.log.entries[before:] if one.chain[0].key.hex() == admin.laptop.id]
        (ruling,) = [one for one in own if _kind(one) == "ruling"]  # Whoever is listed needs a new one.
        for other in ids[1:]:
            self.note(admin.log, ruling, "decline", admin.who, other)

    async def open_door(self):
        """Return Ada's link, which is new if she has withdrawn the last."""
        return await self._act(self.ada, "topic.invite", {"ruling": ("door", self._door_name)}, approval=True)

    async def withdraw_door(self):
        door, acts = await self.open_door(), {"ruling": ("door", self._door_name, False)}
        await self._act(self.ada, "group.withdraw", acts, invitation_id=door["invitation_id"])
        self._door_name = f"#{next(self._numbers)}"

    # --- members --------------------------------------------------------------------------------------------

    async def apply(self, device, invitation):
        self.tell(f"{device} applies")
        device.topic_id = self.topic_id
        await device.laptop.call("topic.join", invitation=invitation, greeting=device.name)
        group = device.laptop.sidecar.node.groups.open[bytes.fromhex(self.topic_id)].group
        device.asks_as = group.requests()[-1].person.hex()  # No call shows it before the approval.

    async def leave(self, device):
        await self._act(device, "topic.leave", {"End": ("leave", device.who)})
        self.devices.remove(device)
        device.held, device.files = set(), set()

    async def write(self, device, kind):
        """An updated sidecar must refuse exactly what the rulings that it has heard of forbid."""
        view, text = self.view(device), f"{kind} {next(self._numbers)}"
        others = [one.who for one in self.devices if one.who != device.who and view.is_in(one.who)]
        receiver = self.rng.choice(others) if kind == "letter" else None
        posts = [name for name, one in self.sent.items() if name in device.held and "channel" in one.data]
        data = {"text": text, "channel": self.rng.choice(("dogs", "cats"))}
        if not view.is_in(device.who) or (kind == "reaction" and not posts):
            return
        if kind == "reaction":
            data = {"kind": kind, "target": self.rng.choice(posts[-3:]), "emoji": self.rng.choice("+-")}
        elif kind == "letter":
            data = {"text": text}
        elif kind == "file":
            kind, file = "post", await device.call("blob.add", data_b64=b64encode(text.encode()).decode())
            data["ticket"], self.tickets[file["ticket"]] = file["ticket"], file["hash"]
        key = {"shared key": text, "personal key": f"~{device.who}/{text}"}.get(kind)
        errors, ruling = device.laptop.program.module("errors"), None
        try:
            if key:
                await device.call("state.set", key=key, value_b64="AA==")
            else:
                name = await send(device, data, **({"person": receiver} if receiver else {}))
                self.sent[name] = Sent(device.who, data, [one for one in self.devices if one.who == receiver])
        except errors.NotPermitted as error:
            ruling = error.details["ruling"]
            self.refused_keys.add(key)
        except (errors.Removed, errors.InDoubt, errors.UnknownMember):
            assert not all(map(self.view(device).is_in, filter(None, (device.who, receiver))))
            return
        self.tell(f"{device} writes {text}: {ruling or 'done'}")
        verdicts = {one.forbids(device.who, kind, receiver) for one in (view, self.view(device))}
        assert ruling in verdicts, f"6: {device} answers {ruling} to {text}, not {verdicts}"
        self.seen[f"refused as {ruling}" if ruling else kind] += 1

    async def mark_read(self, device):
        before = await checks.stored(device)
        await device.call("topic.mark_read")
        assert before.keys() == (await checks.stored(device)).keys(), "the group is not at rest"
        self.tell(f"{device} marks all as read")
        for one in before.values():
            if not one["other_person"]:
                self.marks[device.who] |= {checks.session(one): one["author_seq"]}

    async def open_file(self, device, ticket):
        await device.call("blob.get", ticket=ticket)
        device.files.add(self.tickets[ticket])


def _kind(entry):
    body = entry.record.body
    return "ruling" if getattr(body, "epoch", None) == _RULING else type(body).__name__
