"""The owner can act in a full group and with a full share, and the log's vocabulary stays as released."""

import json
import os
import subprocess
import sys
from typing import get_args

import pytest
from msgspec import inspect

from kits.group_kit import NOW_MS, admitted, contents, founded, invited, level, message, signed
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.wire import group_log as wire
from kukuri_sidecar.wire.group_keys import (
    ADMIN_BYTES,
    MAX_DEVICES,
    MEMBER_BYTES,
    RESERVE_BYTES,
    SPARE_DEVICES,
    GroupKeys,
)
from kukuri_sidecar.wire.keys import SecretKey
from peers import released

NO_ROOM = ADMIN_BYTES + RESERVE_BYTES
VOCABULARY = """
Record(parents: [bytes], by: bytes, office: bytes, body: 0|1|2|3|4|5|6|7|8|9, signature: bytes)
0 Create(owner: bytes, device: bytes, commitment: bytes)
1 Invite(key: bytes, invited_as: device|keeper|member, uses: int, expires_ms: int, proof: bytes)
2 Admit(via: bytes, request: (key: bytes, device: bytes, person: bytes, nonce: bytes, signatures: [bytes]))
3 Confirm(admissions: [bytes])
4 Appoint(person: bytes)
5 End(grants: [bytes], marks: [(grant: bytes, before_ms: int, until_ms: int, sessions: bytes, stamp: int, \
writes: bytes|none)], is_exact: bool)
6 Epoch(commitment: bytes, sender: bytes, boxes: bytes, earlier: [bytes], chain: bytes)
7 Share(epoch: bytes, sender: bytes, boxes: bytes)
8 Retract(grant: bytes, time_ms: int, session: int, seq: int, message_id: bytes)
9 Promote(person: bytes)
"""
# A release takes each record from the owner's own device, after her share as an admin has filled.
READER = """
import json, sys
from kukuri_sidecar.proto.group.log import Log
from kukuri_sidecar.proto.group.roster import Roster
group_id, carrier, first, *rest = map(bytes.fromhex, sys.stdin.read().split())
log = Log(group_id)
log.add(first)
for content in rest:
    assert log.add(content, carrier=carrier)
log.spent[log.owner.id, True] = 1 << 30
assert log.add(bytes.fromhex(sys.argv[1]), carrier=carrier)
roster = Roster(log)
print(json.dumps(sorted([key.hex(), roster.role_of(one.person)] for key, one in roster.active.items())))
"""


def restored(group):
    keys = GroupKeys(group.keys.secret, is_keeper=False, ticket=group.keys.person, person=group.keys.person)
    return Group(keys, SecretKey(group.rng.randbytes(32)), group.rng, group.wall_ms)


def knock(member, newcomer):
    via, reason = member.judge(request := newcomer.requests()[0])
    if via:
        member.admit(via, request)
    return reason


def fill(owner):
    ticket = owner.invite("keeper", wire.MAX_USES, NOW_MS)[1]
    for _ in range(MAX_DEVICES - len(owner.roster.active)):
        owner.admit(owner.log.by_key[(one := invited(owner, "keeper", ticket).requests()[0]).key][0], one)


def appointed(owner):
    admin = admitted(owner)
    owner.appoint(person := owner.log.grants[admin.own.person.id])
    level(owner, admin)
    return admin, owner.log.offices(person)


def extend(group):
    boxes = group.device.endpoint_id + b"what a later version has to say"
    return group.log.add(signed(group, wire.Share(b"x" * 32, bytes(32), boxes)))


def test_a_full_group_admits_a_few_devices_by_the_owners_key_alone():
    owner = founded()
    member, link = admitted(owner), invited(owner, "device")
    fill(owner)
    level(owner, member)
    assert [knock(member, one) for one in (restored(member), link)] == ["full", "full"]
    laptops = [restored(owner) for _ in range(SPARE_DEVICES + 1)]
    assert [knock(member, one) for one in laptops] == [None] * SPARE_DEVICES + ["full"]
    assert len(member.roster.active) == MAX_DEVICES + SPARE_DEVICES
    level(member, last := laptops[-2])
    last.end(last.find(owner.device.endpoint_id))
    envelope = message(last, b"there is room")
    level(last, member)
    assert (member.is_in, GroupAccess(member).open(envelope)) == (True, b"there is room")
    assert knock(member, laptops[-1]) is None


@pytest.mark.parametrize("shares", [[True], [False], [True, False]], ids=["admin", "member", "both"])
def test_the_owner_demotes_with_a_full_share(shares):
    owner = founded()
    admin, offices = appointed(owner)
    for group in (owner, admin):
        group.log.spent.update({(owner.log.owner.id, is_admin): NO_ROOM for is_admin in shares})
    owner.end(offices)
    assert all(admin.log.add(one, carrier=owner.device.endpoint_id) for one in contents(owner))
    assert (admin.is_in, admin.roster.role_of(admin.own.person)) == (True, "member")


def test_nothing_else_passes_for_a_demotion():
    owner = founded()
    admin, (office,) = appointed(owner)
    owner.log.spent.update({(one.own.person.id, True): NO_ROOM for one in (owner, admin)})

    def is_taken(group, *grants, marks=()):
        content = signed(group, wire.End(grants, marks, True), as_person=True)
        return bool(owner.log.add(content, carrier=group.device.endpoint_id))

    assert not is_taken(admin, office.id)
    for grants in [(), (office.id, office.id), (office.id, admin.own.id), (bytes(32),)]:
        assert not is_taken(owner, *grants)
    assert not is_taken(owner, office.id, marks=(wire.open_marks(admin.own.id),))
    assert [is_taken(owner, office.id), is_taken(owner, office.id)] == [True, False]


@pytest.mark.parametrize("over", [-1, 0, 1])
@pytest.mark.parametrize(("is_admin", "most"), [(False, MEMBER_BYTES), (True, ADMIN_BYTES)])
def test_ones_own_share_is_nearly_full_at_80_percent(is_admin, most, over):
    owner = founded()
    admin, offices = appointed(owner)
    for group in (owner, admin):
        group.log.spent[admin.own.person.id, is_admin] = -(-4 * most // 5) + over
    assert (admin.is_share_nearly_full, owner.is_share_nearly_full) == (over >= 0, False)
    owner.end(offices)
    level(owner, admin)
    assert admin.is_share_nearly_full == (over >= 0 and not is_admin)


def described(kind):
    match kind:
        case inspect.StructType():
            return f"({', '.join(f'{one.name}: {described(one.type)}' for one in kind.fields)})"
        case inspect.UnionType():
            return "|".join(str(one.tag) if hasattr(one, "tag") else described(one) for one in kind.types)
        case inspect.LiteralType():
            return "|".join(sorted(kind.values))
        case inspect.VarTupleType():
            return f"[{described(kind.item_type)}]"
    return type(kind).__name__.removesuffix("Type").lower()


def test_the_vocabulary_of_records_is_that_of_the_releases():
    record, *bodies = inspect.multi_type_info([wire.Record, *get_args(wire.Body)])
    lines = [
        f"Record{described(record)}",
        *(f"{one.tag} {one.cls.__name__}{described(one)}" for one in bodies),
    ]
    advice = "releases would miss every later removal: see 'Extending the log' in docs/wire/groups.md"
    assert lines == VOCABULARY.strip().splitlines(), advice


def test_a_share_that_names_no_epoch_is_stored_and_ignored():
    owner = founded()
    member, gone = admitted(owner), admitted(owner)
    level(owner, member)
    before = list(member.roster.active), dict(member.keyring.secrets)
    entry = extend(owner)
    assert member.log.add(contents(owner)[-1], carrier=owner.device.endpoint_id).id == entry.id
    assert (list(member.roster.active), member.keyring.secrets) == before
    assert (member.keyring.lacking(), member.log.sent, member.has_chores()) == ([], {}, False)
    owner.end(owner.find(gone.device.endpoint_id))
    level(owner, member)
    assert gone.device.endpoint_id not in member.roster.active


@pytest.fixture(scope="module")
def unusual():
    owner = founded()
    (_, offices), gone = appointed(owner), admitted(owner)
    extend(owner)
    owner.end(owner.find(gone.device.endpoint_id))
    fill(owner)
    assert not any(knock(owner, restored(owner)) for _ in range(SPARE_DEVICES))
    owner.end(offices)
    return owner


@pytest.mark.long
def test_the_last_release_takes_such_a_share_the_spare_devices_and_the_demotion(unusual):
    *earlier, demotion = contents(unusual)
    result = subprocess.run(
        [sys.executable, "-c", READER, demotion.hex()],
        input=" ".join(one.hex() for one in (unusual.log.group_id, unusual.device.endpoint_id, *earlier)),
        env=os.environ | {"PYTHONPATH": released.python_path(released.folder_of())},
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    )
    roster = unusual.roster
    expected = sorted([key.hex(), roster.role_of(one.person)] for key, one in roster.active.items())
    assert (json.loads(result.stdout), len(expected)) == (expected, MAX_DEVICES + SPARE_DEVICES)
