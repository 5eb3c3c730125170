"""Groups with rulings at the level of their logs, and one life that any release can replay."""

from __future__ import annotations

from hashlib import sha256
from random import Random

from msgspec.structs import replace

from kits.group_kit import NOW_MS, admitted, founded, level
from kukuri_sidecar.proto.group.asking import ticket_at
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.group_log import Application, Request
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.rulings import AdminsOnly, Door, Hide, ReadOnly

# What ``plain_life`` gives with the last release, as tests/compat/test_released_rulings.py checks.
PLAIN_LIFE = "5f4e3a98bad2c86892c0d22c0c6bb0b4f79e4b0ee0d942a7f94393ea3fd8cf63"


def key_of(group: Group) -> bytes:
    return group.own.person.key


def promote(owner: Group, *members: Group) -> None:
    for member in members:
        owner.appoint(owner.find(key_of(member))[0])
    level(owner, *members)


def applicant(admin: Group) -> tuple[Group, Application]:
    """Return a new device, and its request by the group's open door."""
    rng, door = admin.rng, admin.open_door()
    device, person, nonce = SecretKey(rng.randbytes(32)), SecretKey(rng.randbytes(32)), rng.randbytes(8)
    ticket = SecretKey(ticket_at(door, nonce))
    request = Request(*(bytes(one.endpoint_id) for one in (ticket, device, person)), nonce)
    request = request.signed(admin.log.group_id, ticket, device, person)
    keys = GroupKeys(admin.keys.secret, is_keeper=False, person=person.seed)
    return Group(keys, device, rng, admin.wall_ms), Application(request, door, 0, b"")


def returned(inviter: Group, gone: Group, person: bytes = b"") -> Group:
    """Let a device in again by a new invitation: as a new person, or with the seed of ``person``."""
    level(inviter, gone)
    ticket, own = (
        SecretKey(inviter.invite("member", 1, NOW_MS)[1]),
        SecretKey(person or gone.rng.randbytes(32)),
    )
    request = Request(*(bytes(one.endpoint_id) for one in (ticket, gone.device, own)), gone.rng.randbytes(8))
    request = request.signed(inviter.log.group_id, ticket, gone.device, own)
    inviter.admit(inviter.judge(request)[0], request)
    keys = GroupKeys(inviter.keys.secret, is_keeper=False, person=own.seed)
    level(inviter, back := Group(keys, gone.device, gone.rng, gone.wall_ms))
    return back


def with_every_ruling() -> Group:
    """Return an owner who has made each ruling, approved somebody, and then removed all others."""
    owner = founded()
    spammer, member = admitted(owner), admitted(owner)
    owner.rule(key_of(member), ReadOnly(True))
    owner.rule(owner.log.group_id, AdminsOnly(True))
    owner.end(owner.find(key_of(spammer)))
    owner.rule(key_of(spammer), Hide(True))
    _, application = applicant(owner)
    owner.approve(application)
    owner.decline([bytes([number]) * 32 for number in (1, 2, 3)])
    owner.rule(application.door, Door(False))
    owner.end([*owner.find(key_of(member)), *owner.find(application.request.person)])
    return owner


def without_version(frame):
    """The last release sends no version in its Hello, and ignores ours."""
    return replace(frame, version=0) if hasattr(frame, "version") else frame


def plain_life(module) -> str:
    """Return a hash of the records and frames of a group without rulings. ``module`` imports by name."""
    wire, rng = module("wire.group_log"), Random(7)
    group_type, secret_key = module("proto.group.group").Group, module("wire.keys").SecretKey
    exchange_type, sent = module("proto.group.exchange").Exchange, sha256()
    owner = group_type.create(secret_key(rng.randbytes(32)), rng, lambda: NOW_MS)

    def talk(other):
        sides = [(one, exchange_type(one)) for one in (owner, other)]
        for (_, exchange), (peer, _) in (sides, sides[::-1]):
            exchange.start(peer.device.endpoint_id)
        for now in range(6):
            for (group, exchange), (_, theirs) in (sides, sides[::-1]):
                exchange.advance(now)
                for _, frame in exchange.poll(now, len(group.log.entries), lambda _: True):
                    sent.update(wire.encode_frame(without_version(frame)))
                    theirs.receive(group.device.endpoint_id, wire.decode_frame(wire.encode_frame(frame)))

    guests = []
    for role in ("member", "member", "device", "keeper"):
        ticket, person = owner.invite(role, 1, NOW_MS)[1], rng.randbytes(32) * (role == "member")
        keys = module("wire.group_keys").GroupKeys(
            owner.keys.secret, is_keeper=role == "keeper", ticket=ticket, person=person
        )
        guests.append(group_type(keys, secret_key(rng.randbytes(32)), rng, owner.wall_ms))
        talk(guests[-1])
        assert guests[-1].is_in
    owner.appoint(owner.find(key_of(guests[0]))[0])
    owner.end(owner.find(key_of(guests[1])))
    talk(guests[0])
    guests[0].leave()
    for guest in guests:
        talk(guest)
    assert len(owner.roster.active) == 3
    return sent.hexdigest()
