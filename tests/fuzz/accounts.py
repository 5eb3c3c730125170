"""Fuzz target for an account's home. A mutated box never opens, so the target seals what it is given."""

from __future__ import annotations

from functools import cache
from random import Random
from types import SimpleNamespace

from fuzz.script import Script, written
from kits.group_kit import NOW_MS, founded
from kukuri_sidecar.proto.group.account.core import found
from kukuri_sidecar.proto.group.account.home import paper_id, paper_key
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire.account import (
    Directions,
    Report,
    binding,
    encode_label,
    encode_name,
    encode_report,
    seal,
)
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.keys import SecretKey
from sim.account_devices import Device, meet

SECRET = bytes(32)
KINDS = ("room", "link", "key", "copy", "former", "release", "label")
OWN_ROOM, UNLOCKED, RAW = 8, 16, 32
_unknown_group = cache(founded)


@cache
def _cast() -> tuple[Device, Device, bytes]:
    """Return two devices of one account, and a group of the first."""
    life = SimpleNamespace(rng=Random(2), wall_ms=lambda: NOW_MS, steps=0, secret=SECRET)
    life.home = bytes(found(SECRET, SecretKey(SECRET), life.rng, life.wall_ms, is_new=True).log.group_id)
    ours, other = Device(life, "ours"), Device(life, "other")
    group = Group.create(ours.key, life.rng, life.wall_ms)
    ours.join(group.keys, group.log.entries)
    ours.enter_secret("create")
    other.enter_secret()
    for one in (ours, other, ours):
        meet(ours, other, [life.home])
        one.work()
    return ours, other, bytes(group.log.group_id)


class HomeMachine:
    """Another device writes entries. Ours acts on them, and must keep its group and the person's key."""

    def __init__(self) -> None:
        ours, other, self.room = _cast()
        self.life = SimpleNamespace(**vars(ours.life) | {"rng": Random(3)})
        self.ours = Device(self.life, "ours", ours.disk)
        self.writer = other.account.home.own.person.key

    def __call__(self, data: bytes) -> None:
        ours, script = self.ours, Script(data)
        keys = ours.disk.keys[self.room]
        for _ in range(4):  # Each entry costs a survey of all, so long scripts would be slow.
            if not script:
                break
            name, value = self._entry(command := script.byte(), script.piece())
            ours.disk.state[self.writer, name] = self.life.steps, value, ours.account.home.epoch()
            if not command & UNLOCKED:
                ours.account.lock()
            elif not ours.account.is_unlocked:
                ours.account.unlock(SECRET)
            ours.work()
        ours.account.status()
        assert ours.open[self.room].is_in
        assert ours.disk.keys[self.room] == keys

    def _entry(self, command: int, value: bytes) -> tuple[bytes, bytes]:
        ours, kind = self.ours, KINDS[(command & 7) % len(KINDS)]
        room = self.room if command & OWN_ROOM else bytes(_unknown_group().log.group_id)
        if kind in ("link", "key", "copy") and not command & RAW:
            reader, use = (ours.id, "link") if kind == "link" else (paper_id(ours.account.home.log), "key")
            bound_to = binding(self.life.home, use, room)
            value = seal(value[:32].ljust(32), value[32:], reader, bound_to, self.life.rng.getrandbits)
        if kind == "label":
            signed = encode_label(
                paper_key(SECRET), self.life.home, ours.id, NOW_MS, value.decode(errors="replace")
            )
            return encode_name(kind, ours.id), value if command & RAW else signed
        ids = {"room": [room], "link": [room, ours.id], "former": [ours.id], "release": [ours.id, room]}
        return encode_name(kind, *ids.get(kind, [room, content_hash(room + value)])), value


def home_seeds() -> list[bytes]:
    """Return a report of a group, followed by an entry of each other kind."""
    group = _unknown_group()
    person, access = bytes(group.own.person.key), group.keys.secret[32:]
    report = encode_report(Report("in", person, True, Directions("choir")))
    key = person + access + group.keys.person
    values = (person + access + bytes(64), key, key, bytes(64), bytes(64), b"Laptop")
    return [
        written(flags, report, flags | kind, value)
        for flags in (UNLOCKED, OWN_ROOM)
        for kind, value in enumerate(values, 1)
    ]
