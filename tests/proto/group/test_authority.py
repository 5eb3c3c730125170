"""Who may sign which record, and which requests and envelopes a member takes."""

from types import SimpleNamespace

import pytest
from msgspec.structs import replace

from kits.group_kit import NOW_MS, admitted, contents, founded, invited, level, message, signed
from kukuri_sidecar.errors import DecodeError, NotAdmitted, Removed
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.log import Log
from kukuri_sidecar.wire import group_log as wire
from kukuri_sidecar.wire.envelope import parse_envelope, seal
from kukuri_sidecar.wire.keys import SecretKey

DEVICE, PERSON, TICKET = (SecretKey(bytes([number]) * 32) for number in range(3))
UNKNOWN = bytes(32)


@pytest.fixture(scope="module")
def cast():
    """``signers`` has a grant, an office and a key for each name. ``early`` is the past of ``late``."""
    owner = founded()
    admin, member, former, gone = (admitted(owner) for _ in range(4))
    keeper = admitted(owner, "keeper")
    for one in (admin, former):
        owner.appoint(owner.log.grants[one.own.person.id])
    early, late = tuple(owner.log.heads), admitted(owner)
    groups = {"owner": owner, "admin": admin, "member": member, "former": former, "gone": gone, "late": late}
    signers = {"keeper": (keeper.own.id, b"", keeper.device), "stranger": (UNKNOWN, b"", DEVICE)}
    for name, one in groups.items():
        office = owner.roster.office_of(owner.log.grants[one.own.person.id])
        signers[name] = one.own.id, office.id if office else b"", one.device
        signers[f"{name}'s person"] = one.own.person.id, signers[name][1], one.person_key
    signers["usurper"] = member.own.id, signers["admin"][1], member.device
    signers["forger"] = *signers["admin"][:2], member.device
    for name, role in (("invitation", "member"), ("withdrawn", "member"), ("link", "device")):
        grant, seed = owner.invite(role, 1, NOW_MS)
        signers[name] = grant, b"", SecretKey(seed)
    ended = (gone.own.person.id, signers["former"][1], signers["withdrawn"][0])
    owner.end([owner.log.grants[one] for one in ended])
    level(keeper, *groups.values())
    ids = {name: one[0] for name, one in signers.items()}
    return SimpleNamespace(
        **groups, keeper=keeper, signers=signers, ids=ids, early=early, id=owner.log.group_id
    )


def is_stored(cast, signer, body, parents=None):
    log = Log(cast.id)
    for content in contents(cast.owner):
        log.add(content, is_trusted=True)
    by, office, key = cast.signers[signer]
    content = wire.encode_record(
        wire.Record(parents or tuple(log.heads), by, office, body).signed(cast.id, key)
    )
    try:
        log.add(content)
    except DecodeError:
        assert log.grants.keys() == cast.owner.log.grants.keys()
    return wire.record_id(content) in log.by_id


def request(cast, holder, *person):
    key = cast.signers[holder][2]
    unsigned = wire.Request(
        key.endpoint_id, DEVICE.endpoint_id, person[0].endpoint_id if person else b"", b""
    )
    return unsigned.signed(cast.id, key, DEVICE, *person)


def invite(role):
    return lambda cast, by: wire.Invite(TICKET.endpoint_id, role, 1, NOW_MS).signed(cast.id, by, TICKET)


def retract(grant):
    return wire.Retract(grant, NOW_MS, 1, 1, UNKNOWN)


ADMINS = {"owner", "admin"}
DEVICES = {*ADMINS, "member", "late"}
PERSONS = {f"{one}'s person" for one in DEVICES}
POWERS = {
    "invite": (invite("member"), ADMINS),
    "invite a keeper": (invite("keeper"), ADMINS),
    "link": (invite("device"), PERSONS),
    "admit": (lambda cast, _: wire.Admit(cast.ids["link"], request(cast, "link")), DEVICES),
    "confirm": (lambda cast, _: wire.Confirm((cast.id,)), ADMINS),
    "appoint": (lambda cast, _: wire.Appoint(cast.ids["member's person"]), {"owner's person"}),
    "end itself": (
        lambda _, by: wire.End((by,), (), True),
        {"keeper", *DEVICES, *PERSONS} - {"owner's person"},
    ),
    "retract": (lambda cast, _: retract(cast.ids["member"]), {*ADMINS, "member"}),
    "begin an epoch": (lambda *_: wire.Epoch(UNKNOWN, UNKNOWN, b"", (), b""), DEVICES),
    "share": (lambda cast, _: wire.Share(cast.id, UNKNOWN, b""), DEVICES),
}


@pytest.mark.parametrize("power", POWERS)
def test_only_these_may_sign(cast, power):
    body, allowed = POWERS[power]
    assert {name for name, by in cast.ids.items() if is_stored(cast, name, body(cast, by))} == allowed


@pytest.mark.parametrize("kind", ["confirm", "appoint", "end", "retract"])
def test_a_record_names_only_what_its_past_has(cast, kind):
    late = cast.late.own
    signer, body, name = {
        "confirm": ("admin", lambda one: wire.Confirm((one,)), late.made[0].id),
        "appoint": ("owner's person", wire.Appoint, late.person.id),
        "end": ("admin", lambda one: wire.End((one,), (), True), late.id),
        "retract": ("admin", retract, late.id),
    }[kind]
    assert is_stored(cast, signer, body(name))
    assert not is_stored(cast, signer, body(name), cast.early)
    assert not is_stored(cast, signer, body(UNKNOWN))
    assert not is_stored(cast, signer, body(name), (*cast.owner.log.heads, UNKNOWN))


@pytest.mark.parametrize("whom", ["member", "keeper", "invitation", "gone's person"])
def test_only_a_person_who_is_in_becomes_an_admin(cast, whom):
    assert not is_stored(cast, "owner's person", wire.Appoint(cast.ids[whom]))


def test_only_an_open_ticket_of_the_right_kind_admits(cast):
    for person, allowed in (((), {"link", "former's person", *PERSONS}), ((PERSON,), {"invitation"})):
        for name, via in cast.ids.items():
            asked = request(cast, name, *person)
            assert bool(cast.member.judge(asked)[0]) == (name in allowed), name
            assert is_stored(cast, "member", wire.Admit(via, asked)) == (name in allowed), name
    assert not is_stored(cast, "member", wire.Admit(cast.ids["link"], request(cast, "stranger")))


@pytest.mark.parametrize("at", range(3))
def test_a_request_needs_each_of_its_signatures(cast, at):
    sound = request(cast, "invitation", PERSON)
    for other in ([TICKET.sign(b"")], []):
        forged = replace(sound, signatures=(*sound.signatures[:at], *other, *sound.signatures[at + 1 :]))
        assert cast.member.judge(forged) == (None, None)
        assert not is_stored(cast, "member", wire.Admit(cast.ids["invitation"], forged))


def test_a_group_has_one_first_record_which_its_owner_has_signed(cast):
    record = wire.Record((), b"", b"", wire.Create(PERSON.endpoint_id, DEVICE.endpoint_id, UNKNOWN))
    sound, forged = (wire.encode_record(record.signed(b"", key)) for key in (PERSON, DEVICE))
    assert Log(wire.record_id(sound)).add(sound)
    for group_id, content in ((cast.id, sound), (wire.record_id(forged), forged)):
        with pytest.raises(DecodeError):
            Log(group_id).add(content)


def overwritten(at, size):
    return lambda payload: payload[:at] + b"x" * size + payload[at + size :]


ENVELOPES = {  # The signer, what it makes of a member's payload, and whether that is asked for again.
    "by another member": ("admin", bytes, "later"),
    "by a keeper": ("keeper", bytes, "later"),
    "by a person's key": ("member's person", bytes, "later"),
    "by a stranger": ("stranger", bytes, "later"),
    "as another person": ("member", overwritten(0, 32), "later"),
    "under another grant": ("member", overwritten(32, 8), "later"),
    "under an unknown epoch": ("member", overwritten(40, 16), "later"),
    "in the clear": ("member", lambda payload: payload[:40] + bytes(16) + payload[56:], "never"),
    "cut short": ("member", lambda payload: payload[:60], None),
}


@pytest.mark.parametrize("case", ENVELOPES)
def test_neither_member_nor_keeper_takes_an_envelope(cast, case):
    (signer, change, objection), sound = ENVELOPES[case], message(cast.member, b"text")
    numbers = {"ts_ms": NOW_MS, "session": 1, "seq": 1, "flags": sound.flags}
    bad = parse_envelope(seal(cast.signers[signer][2], cast.id, change(sound.payload), **numbers))
    for access in map(GroupAccess, (cast.owner, cast.keeper)):
        assert (access.admit(sound), access.admit(bad), access.objection(bad)) == (True, False, objection)
        assert access.has_deferred == (objection == "later")
        assert access.open(bad) != b"text"


def test_a_keeper_takes_no_envelope_with_a_bad_signature(cast):
    sound = message(cast.member, b"text")
    numbers = {"ts_ms": NOW_MS, "session": 1, "seq": 1, "flags": sound.flags}
    for_other_group = parse_envelope(seal(cast.member.device, UNKNOWN, sound.payload, **numbers))
    assert not GroupAccess(cast.keeper).admit(for_other_group)


@pytest.mark.parametrize(
    ("host", "peer", "may_carry", "may_read"),
    [
        ("owner", "member", True, True),
        ("owner", "keeper", True, False),
        ("owner", "gone", False, False),
        ("owner", "stranger", False, False),
        ("owner", "member's person", False, False),
        ("gone", "member", False, False),
    ],
)
def test_who_is_let_in(cast, host, peer, may_carry, may_read):
    access, name = GroupAccess(getattr(cast, host)), cast.signers[peer][2].endpoint_id
    assert (access.lets_in(name), access.lets_in(name, to_read=True)) == (may_carry, may_read)


def test_a_removed_device_seals_nothing(cast):
    with pytest.raises(Removed):
        message(cast.gone, b"text")


def test_a_device_without_the_first_secret_is_not_in_and_seals_nothing():
    owner = founded()
    guest = invited(owner)
    asked = guest.requests()[-1]
    owner.log.add(signed(owner, wire.Admit(owner.judge(asked)[0].id, asked)))
    level(owner, guest)
    assert guest.standing == "waiting"
    for attempt in (lambda: message(guest, b"text"), lambda: GroupAccess(guest).tag(b"name")):
        with pytest.raises(NotAdmitted):
            attempt()
    assert contents(guest) == contents(owner)
