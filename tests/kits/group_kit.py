"""Devices of a group that copy records from each other without a network."""

from __future__ import annotations

from random import Random

from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.exchange import TRIAL_S, Exchange
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.strangers import MAX_CLAIMS
from kukuri_sidecar.wire.envelope import Envelope, parse_envelope
from kukuri_sidecar.wire.group_keys import GroupKeys
from kukuri_sidecar.wire.group_log import Record, decode_frame, encode_frame, encode_record
from kukuri_sidecar.wire.keys import SecretKey

NOW_MS = 1_798_000_000_000


def founded(seed: int = 1) -> Group:
    rng = Random(seed)
    return Group.create(SecretKey(rng.randbytes(32)), rng, lambda: NOW_MS)


def invited(inviter: Group, role: str = "member", ticket: bytes = b"") -> Group:
    """Return a new device that holds an invitation, by default one of its own."""
    rng, ticket = inviter.rng, ticket or inviter.invite(role, 1, NOW_MS)[1]
    person = rng.randbytes(32) if role == "member" else b""
    keys = GroupKeys(inviter.keys.secret, is_keeper=role == "keeper", ticket=ticket, person=person)
    return Group(keys, SecretKey(rng.randbytes(32)), rng, inviter.wall_ms)


def admitted(inviter: Group, role: str = "member") -> Group:
    newcomer = invited(inviter, role)
    request = newcomer.requests()[-1]
    inviter.admit(inviter.judge(request)[0], request)
    level(inviter, newcomer)
    return newcomer


def contents(group: Group) -> list[bytes]:
    return [encode_record(entry.record) for entry in group.log.entries]


def level(*groups: Group) -> None:
    """Give each device the records of all."""
    for content in dict.fromkeys(one for group in groups for one in contents(group)):
        for group in groups:
            group.log.add(content)


def talk(first: Group, second: Group) -> None:
    """Connect two devices until neither has more to say."""
    sides = [(one, Exchange(one)) for one in (first, second)]
    for (_, exchange), (other, _) in (sides, sides[::-1]):
        exchange.start(other.device.endpoint_id)
    for turn in range(2 * MAX_CLAIMS):
        for (group, exchange), (_, other) in (sides, sides[::-1]):
            exchange.advance(turn * TRIAL_S)
            for _, frame in exchange.poll(turn * TRIAL_S, len(group.log.entries), lambda _: True):
                other.receive(group.device.endpoint_id, decode_frame(encode_frame(frame)))


def signed(group: Group, body, *, parents=None, as_person: bool = False) -> bytes:
    """Return a record that the device signs without asking whether it may."""
    own = group.own
    office = group.roster.office_of(own.person)
    by, key = (own.person, group.person_key) if as_person else (own, group.device)
    record = Record(tuple(parents or group.log.heads), by.id, office.id if office else b"", body)
    return encode_record(record.signed(group.log.group_id, key))


def message(group: Group, text: bytes, seq: int = 1) -> Envelope:
    numbers = {"ts_ms": NOW_MS, "session": 7, "seq": seq}
    return parse_envelope(GroupAccess(group).seal(group.device, text, group.rng.getrandbits, **numbers))
