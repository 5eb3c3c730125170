"""Who is in doubt, what settles that, and what a removal must still be able to do."""

import hashlib

import pytest
from nacl import bindings as sodium

from kits.group_kit import NOW_MS, admitted, contents, founded, invited, level, message, signed
from kits.removal_kit import remove
from kukuri_sidecar.errors import LimitReached, UnknownMember
from kukuri_sidecar.proto.group import strangers
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.keyring import boxed_ticket
from kukuri_sidecar.proto.group.log import ENTRY_BYTES
from kukuri_sidecar.wire import group_log as wire
from kukuri_sidecar.wire.group_keys import MEMBER_BYTES, RESERVE_BYTES, GroupKeys
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey, verify

AROUND = pytest.mark.parametrize("over", [-1, 0, 1])


def let_in(member, newcomer):
    request = newcomer.requests()[-1]
    member.admit(member.judge(request)[0], request)
    level(member, newcomer)
    return newcomer


def with_admin():
    owner = founded()
    admin = admitted(owner)
    owner.appoint(owner.log.grants[admin.own.person.id])
    level(owner, admin)
    return owner, admin


def test_a_withdrawal_makes_an_epoch_only_once_it_puts_somebody_in_doubt():
    owner, admin = with_admin()
    name, ticket = owner.invite("member", 5, NOW_MS)
    level(owner, admin)
    first = owner.epoch()
    owner.end([owner.log.grants[name], owner.log.grants[admitted(owner, "keeper").own.id]])
    assert owner.epoch() == first
    late = let_in(admin, invited(admin, ticket=ticket))
    level(owner, admin)
    envelope = message(owner, b"new")
    owner.do_chores()
    level(owner, late)
    assert (late.standing, GroupAccess(late).open(envelope)) == ("in_doubt", None)
    remove(owner, late)
    assert owner.in_doubt() == []
    with pytest.raises(UnknownMember):
        owner.confirm(late.device.endpoint_id)


@pytest.mark.parametrize(("role", "device_only"), [("member", False), ("member", True), ("keeper", False)])
def test_a_removal_by_a_removed_admin_is_undone_only_by_a_decision(role, device_only):
    owner, admin = with_admin()
    victim = admitted(owner, role)
    before = victim.own
    level(owner, admin)
    remove(owner, admin)
    remove(admin, victim, device_only=device_only)
    level(owner, admin)
    if role == "member":  # An admin of 0.2.0 repeats the End by itself.
        owner.log.add(
            signed(owner, wire.End((before.id,), (wire.Marks(before.id, 0, 0, b"", 0, b""),), True))
        )
    owner.do_chores()
    level(owner, victim)
    assert (victim.standing, victim.requests()) == ("removed", [])
    owner.confirm(victim.device.endpoint_id)
    size = len(owner.log.entries)
    owner.confirm(victim.device.endpoint_id)
    assert len(owner.log.entries) == size
    level(owner, victim)
    victim.requests()
    for seed in victim.keyring.tickets.values():
        assert owner.judge(invited(owner, role, seed).requests()[-1]) == (None, "withdrawn")
    assert let_in(owner, victim).own.person.key == before.person.key
    remove(owner, victim)
    level(owner, victim)
    assert (victim.standing, victim.requests(), owner.in_doubt()) == ("removed", [], [])


def test_a_stranger_in_doubt_plants_no_end_until_it_is_confirmed():
    owner, admin = with_admin()
    victim = admitted(owner)
    level(owner, admin)
    remove(owner, admin)
    remove(admin, victim)
    stranger, before = admitted(admin), contents(owner)
    assert not strangers.examine(owner, stranger.device.endpoint_id, contents(stranger))
    assert (contents(owner), [one.reason for one in owner.in_doubt()]) == (before, ["inviter_removed"])
    owner.confirm(stranger.device.endpoint_id)
    assert stranger.device.endpoint_id in owner.roster.active
    assert [one.devices for one in owner.in_doubt()] == [(victim.device.endpoint_id,)]


@AROUND
def test_strangers_in_doubt_fill_neither_the_log_nor_the_list(over, monkeypatch):
    owner, admin = with_admin()
    common = len(admin.log.entries)
    remove(owner, admin)
    stranger, size = admitted(admin), len(owner.log.entries)
    needed = sum(len(one) + ENTRY_BYTES for one in contents(admin)[common:-1])
    with monkeypatch.context() as patch:
        patch.setattr(strangers, "MAX_UNCOUNTED_BYTES", needed - over)
        strangers.examine(owner, stranger.device.endpoint_id, contents(stranger))
    assert (len(owner.log.entries) > size) == (over <= 0)
    remove(admin, stranger)
    for _ in range(strangers.MAX_CLAIMS + over):
        strangers.examine(owner, admitted(admin).device.endpoint_id, contents(admin))
    assert len(owner.claims) == strangers.MAX_CLAIMS + min(over, 0)


@pytest.mark.parametrize("cure", ["remove", "confirm"])
def test_excess_is_cleared(cure):
    owner, admin = with_admin()
    ticket = owner.invite("member", 1, NOW_MS)[1]
    level(owner, admin)
    rightful, intruder = (let_in(one, invited(one, ticket=ticket)) for one in (owner, admin))
    level(owner, admin)
    grant = owner.log.grants[rightful.own.id]
    assert owner.roster.is_excess(grant)
    if cure == "remove":
        remove(owner, intruder)
    else:
        owner.confirm(grant.key)
    assert not owner.roster.is_excess(grant)


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_person_goes_with_a_last_device_that_leaves_but_not_with_a_lost_one(is_lost):
    owner = founded()
    first = admitted(owner)
    linked = admitted(first, "device")
    first.leave()
    level(owner, first, linked)
    assert len(owner.roster.persons()) == 2
    if is_lost:
        remove(owner, linked, device_only=True)
    else:
        linked.leave()
    level(owner, linked)
    assert len(owner.roster.persons()) == 1 + is_lost


def test_a_removed_key_restores_nothing_even_if_its_person_has_come_back_with_it():
    owner = founded()
    member = admitted(owner)
    remove(owner, member)
    member.keys = invited(owner).keys.with_person(member.keys.person)  # as 0.2.0 does
    assert let_in(owner, member).is_in
    keys = GroupKeys(owner.keys.secret, is_keeper=False, ticket=member.keys.person, person=member.keys.person)
    thief = Group(keys, SecretKey(bytes(32)), owner.rng, owner.wall_ms)
    assert owner.judge(thief.requests()[0]) == (None, "withdrawn")


@pytest.mark.parametrize("left", [RESERVE_BYTES + 20_000, 0], ids=["by retractions", "by 0.2.0"])
def test_a_lost_phone_can_be_ended_when_the_quota_is_spent(left):
    owner = founded()
    member = admitted(owner)
    phone = admitted(member, "device")
    level(owner, member)
    for group in (owner, member):
        group.log.spent[member.own.person.id, False] = MEMBER_BYTES - left
    with pytest.raises(LimitReached):
        [member.retract(wire.Retract(phone.own.id, 1, 1, seq, bytes(32))) for seq in range(1, 30)]
    remove(member, phone, device_only=True)
    envelope = message(member, b"new")
    assert all(owner.log.add(one, carrier=member.device.endpoint_id) for one in contents(member))
    assert phone.device.endpoint_id not in owner.roster.active
    assert GroupAccess(owner).open(envelope) == b"new"


class MixedKey:
    """A key plus the point of order 2. Half of its signatures are valid."""

    def __init__(self):
        self.scalar = (7).to_bytes(32, "little")
        point = sodium.crypto_scalarmult_ed25519_base_noclamp(self.scalar)
        self.endpoint_id = EndpointId(
            sodium.crypto_core_ed25519_add(point, (2**255 - 20).to_bytes(32, "little"))
        )

    def sign(self, text):
        attempts = (self._attempt(text, number.to_bytes(32, "little")) for number in range(1, 99))
        return next(one for one in attempts if verify(self.endpoint_id, text, one))

    def _attempt(self, text, nonce):
        point = sodium.crypto_scalarmult_ed25519_base_noclamp(nonce)
        digest = sodium.crypto_core_ed25519_scalar_reduce(
            hashlib.sha512(point + self.endpoint_id + text).digest()
        )
        product = sodium.crypto_core_ed25519_scalar_mul(digest, self.scalar)
        return point + sodium.crypto_core_ed25519_scalar_add(nonce, product)


def test_a_key_of_mixed_order_is_not_admitted_and_costs_nothing_if_another_admits_it():
    owner = founded()
    newcomer = invited(owner)
    newcomer.device = MixedKey()
    request = newcomer.requests()[-1]
    assert request.is_authentic(owner.log.group_id)
    assert owner.judge(request)[0] is None
    owner.log.add(signed(owner, wire.Admit(owner.log.entries[-1].id, request)))
    size = len(owner.log.entries)
    owner.share_with(request.device, [owner.epoch()])
    assert (owner.has_chores(), len(owner.log.entries)) == (False, size)


def test_confirming_one_device_does_not_recall_the_first_one_of_its_person():
    owner, admin = with_admin()
    stolen = admitted(owner)
    tablet = admitted(stolen, "device")
    level(owner, admin, stolen)
    remove(owner, admin)
    for one in (stolen, tablet):
        remove(admin, one, device_only=True)
    level(owner, admin)
    owner.confirm(tablet.device.endpoint_id)
    assert list(owner.doubts.recalls) == [tablet.device.endpoint_id]


def recall(owner, admin, victim, *, device_only=False):
    level(owner, admin, victim)
    remove(owner, admin)
    remove(admin, victim, device_only=device_only)
    level(owner, admin)
    owner.confirm(victim.device.endpoint_id)
    level(owner, victim)


def test_a_recalled_device_ignores_an_invitation_that_a_third_person_has_boxed():
    owner, admin = with_admin()
    victim, liar = admitted(owner), admitted(owner)
    expired = owner.invite("member", 1, NOW_MS - 1)
    recall(owner, admin, victim)
    victim.requests()
    level(owner, liar)
    victim.log.add(signed(liar, boxed_ticket(*expired, [victim.device.endpoint_id], liar.rng)))
    assert let_in(owner, victim).is_in


def test_an_ended_device_cannot_spoil_an_invitation_of_its_person():
    owner = founded()
    phone = admitted(owner, "device")
    name, ticket = owner.invite("member", 1, NOW_MS)
    level(owner, phone)
    remove(owner, phone, device_only=True)
    owner.log.add(signed(phone, wire.Share(name, bytes(32), b"")))
    assert let_in(owner, invited(owner, ticket=ticket)).is_in


def test_a_second_decision_replaces_an_invitation_that_a_removal_has_outdated():
    owner, admin = with_admin()
    victim, second = admitted(owner), admitted(owner)
    person = victim.own.person.id
    owner.appoint(owner.log.grants[second.own.person.id])
    recall(owner, admin, victim)
    level(owner, second)
    remove(owner, second)
    owner.log.add(signed(second, wire.End((person,), (), True)))
    owner.confirm(victim.device.endpoint_id)
    level(owner, victim)
    assert let_in(owner, victim).is_in


def test_a_recalled_device_gets_another_link_if_the_first_is_withdrawn():
    owner, admin = with_admin()
    member = admitted(owner)
    tablet = admitted(member, "device")
    recall(owner, admin, tablet, device_only=True)
    level(owner, member)
    member.do_chores()
    member.end(member.log.sent_to(tablet.device.endpoint_id))
    member.do_chores()
    level(member, tablet)
    assert let_in(member, tablet).is_in


def test_a_recalled_device_returns_although_its_persons_key_is_retired():
    owner, admin = with_admin()
    member = admitted(owner)
    remove(owner, member)
    member.keys = invited(owner).keys.with_person(member.keys.person)  # as 0.2.0 does
    recall(owner, admin, let_in(owner, member), device_only=True)
    assert let_in(owner, member).is_in
