"""A doubt that the log cannot take still gets to the admins."""

import pytest

from kits.group_kit import NOW_MS, admitted, contents, founded, level, talk
from kits.removal_kit import remove
from kukuri_sidecar.proto.group.exchange import Exchange
from kukuri_sidecar.proto.group.log import ENTRY_BYTES
from kukuri_sidecar.proto.group.referrals import Referrals
from kukuri_sidecar.proto.group.strangers import MAX_CLAIMS, MAX_UNCOUNTED_BYTES
from kukuri_sidecar.wire.group_log import Knock, Piece, Request, Retract
from proto.group.test_doubts import AROUND

DEEDS = {
    "withdrawal": lambda phone, _: phone.end([phone.log.grants[phone.invite("member", 1, NOW_MS)[0]]]),
    "removal": remove,
    "retraction": lambda phone, other: phone.retract(Retract(other.own.id, 1, 1, 1, bytes(32))),
}


def after_a_lost_phone(roles, deed="withdrawal"):
    owner = founded()
    phone, other, *rest = (admitted(owner, role) for role in ("device", "member", *roles))
    level(owner, phone)
    remove(owner, phone, device_only=True)
    level(owner, *rest)
    DEEDS[deed](phone, other)
    return owner, admitted(phone), *rest


@pytest.mark.parametrize("deed", DEEDS)
@pytest.mark.parametrize("roles", [["keeper"], ["member"], ["member", "keeper"]], ids="-".join)
def test_a_claim_reaches_an_admin_and_changes_nothing_until_it_is_confirmed(roles, deed):
    owner, ben, *between = after_a_lost_phone(roles, deed)
    before = contents(owner)
    for first, second in zip([ben, *between], [*between, owner], strict=True):
        talk(first, second)
    assert [(one.devices, one.reason) for one in owner.in_doubt()] == [
        ((ben.device.endpoint_id,), "inviter_removed")
    ]
    assert contents(owner) == before
    owner.confirm(ben.device.endpoint_id)
    talk(owner, between[-1])
    talk(between[-1], ben)
    assert ben.is_in


def test_a_refusal_holds_against_a_confirmation_that_missed_it():
    owner, ben, keeper, laptop = after_a_lost_phone(["keeper", "device"])
    for one in (ben, owner, laptop):
        talk(one, keeper)
    assert owner.refuse_claims(ben.device.endpoint_id)
    talk(owner, keeper)
    assert owner.in_doubt() == []
    laptop.confirm(ben.device.endpoint_id)
    talk(owner, laptop)
    assert owner.has_chores()
    owner.do_chores()
    talk(owner, ben)
    assert (ben.standing, owner.has_chores()) == ("removed", False)


def test_a_claim_does_not_come_back_to_a_keeper_that_has_forgotten_it():
    owner, ben, keeper = after_a_lost_phone(["keeper"])
    for one in (ben, owner):
        talk(one, keeper)
    keeper.claims.clear()
    talk(owner, keeper)
    assert (len(owner.in_doubt()), keeper.in_doubt()) == (1, [])


@AROUND
def test_the_size_of_a_claim_is_bounded(over):
    referrals = Referrals()
    referrals.receive(Piece(0, 2, bytes(MAX_UNCOUNTED_BYTES - 2 * ENTRY_BYTES - 9)))
    assert bool(referrals.receive(Piece(1, 2, bytes(9 + over)))) == (over <= 0)


@AROUND
def test_claims_wait_in_a_bounded_queue_and_only_from_those_who_are_in(over):
    owner, ben, keeper = after_a_lost_phone(["keeper"])
    exchange = Exchange(owner)
    for sender, wanted in ((ben, 0), (keeper, MAX_CLAIMS + min(over, 0))):
        exchange.start(sender.device.endpoint_id)
        for number in range(MAX_CLAIMS + over):
            request = Request(bytes(32), number.to_bytes(32), b"", b"")
            exchange.receive(sender.device.endpoint_id, Knock(request, Piece(0, 1, b"no record")))
        assert len(exchange.referred) == wanted
    while exchange.referred:
        exchange.advance(max(0, exchange.deadline()))
    assert owner.in_doubt() == []


def test_a_claim_with_a_missing_piece_is_dropped():
    referrals = Referrals()
    assert [referrals.receive(Piece(index, 2, b"record")) for index in (0, 2)] == [[], []]
