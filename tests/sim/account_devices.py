"""Devices that drive the core of accounts as the node does, and can be killed before any durable step.

Logs travel by the real exchange. The home's state is a model: the latest write of each personal key.
"""

from copy import deepcopy
from dataclasses import dataclass, field

from kukuri_sidecar.proto.group import asking
from kukuri_sidecar.proto.group.account.core import Account, first_ledger, found
from kukuri_sidecar.proto.group.exchange import Exchange
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire.account import Directions, decode_ledger, encode_ledger
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.group_log import encode_record
from kukuri_sidecar.wire.keys import SecretKey
from sim.group_net import require


class Killed(Exception):
    """Its argument is the device."""


@dataclass
class Disk:
    seeds: list  # The device's key, and those of the devices that it was restored from.
    keys: dict = field(default_factory=dict)
    logs: dict = field(default_factory=dict)
    state: dict = field(default_factory=dict)  # (person, name): (stamp, value, epoch)
    ledger: bytes = b""

    def content(self):
        keys = (one for fields in self.keys.values() for one in fields.values() if isinstance(one, bytes))
        records = (one for log in self.logs.values() for one in log)
        return b"".join(
            (*self.seeds, *keys, *records, *(one[1] or b"" for one in self.state.values()), self.ledger)
        )


class Device:
    def __init__(self, life, name, disk=None):
        self.life, self.name = life, name
        self.disk = deepcopy(disk) if disk else Disk([life.rng.randbytes(32)])
        self.start()

    def __repr__(self):
        return self.name

    def start(self):
        self.key, *self.former = map(SecretKey, self.disk.seeds)
        self.id, self.fuse, self.account = bytes(self.key.endpoint_id), None, None
        self.open, self.contacts, self.level, self.heard = {}, set(), set(), set()
        for room in self.disk.keys:
            self._load(room)

    def _load(self, room):
        group = Group(GroupKeys(**self.disk.keys[room]), self.key, self.life.rng, self.life.wall_ms)
        group.keyring.former, self.open[room] = self.former, group
        for content in self.disk.logs[room]:
            group.log.add(content, is_trusted=True)
        if room == self.life.home and self.disk.ledger:
            self.account = Account(self, group, decode_ledger(self.disk.ledger))

    # --- the driver ---

    def groups(self):
        return {room: one for room, one in self.open.items() if room != self.life.home}

    def entries(self, person):
        secrets, state = self.account.home.keyring.secrets, self.disk.state
        return [
            (name, value)
            for (owner, name), (_, value, epoch) in state.items()
            if owner == person and value and epoch in secrets
        ]

    def directions(self, room):
        return Directions(room.hex()[:4])

    def has_contact(self, room):
        return room in self.contacts

    def has_caught_up(self, room):
        return room in self.level

    def is_heard(self, room, record):
        return record in self.heard

    # --- durable steps ---

    def step(self):
        self.life.steps += 1
        if self.fuse == 0:
            raise Killed(self)
        self.fuse = self.fuse and self.fuse - 1

    def save_log(self, room):
        saved = self.disk.logs[room]
        if fresh := self.open[room].log.entries[len(saved) :]:
            self.step()
            saved += [encode_record(one.record) for one in fresh]

    def save_keys(self, keys):
        self.step()
        names = ("secret", "is_keeper", "ticket", "person", "nonce", "bound")
        self.disk.keys[bytes(keys.topic_id)] = {name: getattr(keys, name) for name in names}
        if keys.topic_id in self.open:
            self.open[keys.topic_id].keys = keys

    def save_ledger(self, ledger):
        if not self.disk.ledger or decode_ledger(self.disk.ledger) != ledger:
            self.step()
            self.disk.ledger = encode_ledger(ledger)

    def write(self, entries):
        home = self.account.home
        epoch = home.epoch()
        self.save_log(self.life.home)
        self.step()
        for name, value in entries.items():
            self.disk.state[home.own.person.key, name] = self.life.steps, value, epoch

    def join(self, keys, entries=()):
        room = bytes(keys.topic_id)
        if (group := self.open.get(room)) and group.keys.secret == keys.secret:
            is_new, group.refusal = bool(self.former) or group.refusal == "withdrawn", None
            self.save_keys(asking.renewed(group.roster, self.id, group.keys, keys, is_new_device=is_new))
            return
        require(not (group and group.log.entries), 3, f"{self} drops a group")
        self.save_keys(keys)
        self.disk.logs[room] = [encode_record(one.record) for one in entries]
        self._load(room)

    def erase(self, room):
        self.step()
        del self.open[room], self.disk.keys[room], self.disk.logs[room]
        self.level.discard(room)
        self.contacts.discard(room)

    def enter_secret(self, how="secret"):
        life = self.life
        if not self.account:
            home = found(life.secret, self.key, life.rng, life.wall_ms, is_new=how == "create")
            self.save_ledger(first_ledger(how, self.groups(), private_messages=True))
            self.join(home.keys, home.log.entries)
        self.account.unlock(life.secret)
        self.work()

    def work(self):
        if not self.account:
            return
        plan, rng = self.account.work(), self.life.rng
        for room in rng.sample([None, *self.open], len(self.open) + 1):  # The node saves these side by side.
            self.save_log(room) if room else self.save_ledger(self.account.ledger)
        if plan.entries:
            self.write(plan.entries)
        for join in plan.joins:
            self.join(join.keys)
        for room, seed in plan.keys.items():
            self.save_keys(self.open[room].keys.with_person(seed))


def meet(first, second, rooms=None):
    """Connect two devices until they have nothing more to say."""
    for room in rooms or list(first.open):
        ours, theirs = first.open.get(room), second.open.get(room)
        if not (ours and theirs) or ours.keys.secret != theirs.keys.secret or first.id == second.id:
            continue
        pairs = (first, second), (second, first)
        for one, _ in pairs:
            one.contacts.add(room)
            one.save_log(room)
        if not (ours.is_in and theirs.is_in and ours.log.heads == theirs.log.heads):
            _exchange(pairs, room)
        if all(one.open[room].is_in and other.id in one.open[room].roster.active for one, other in pairs):
            for one, other in pairs:
                _catch_up(one, other, room)


def _exchange(pairs, room):
    sides = {one: Exchange(one.open[room]) for one, _ in pairs}
    for one, other in pairs:
        sides[one].start(other.id)
    for now in range(0, 300, 3):
        is_busy = False
        for one, other in pairs:
            sides[one].advance(now)
            one.save_log(room)
            for _, frame in sides[one].poll(now, len(one.disk.logs[room]), lambda _: True):
                sides[other].receive(one.id, frame)
                is_busy = True
        if not is_busy:
            return
    require(False, 5, "an exchange does not end")


def _catch_up(one, other, room):
    group, state = one.open[room], one.disk.state
    if room == one.life.home:
        fresh = {key: new for key, new in other.disk.state.items() if new[0] > state.get(key, (0,))[0]}
        if fresh:
            one.step()
            state.update(fresh)
    one.level.add(room)
    one.heard.update(other.open[room].log.by_id)
    if group.has_chores() or group.outdated_links():
        group.do_chores()
        group.withdraw_outdated_links()
        one.save_log(room)
