"""What a group puts into a knock, and what it makes of one."""

from random import Random

import pytest

from kits.door_kit import applicant_at
from kits.group_kit import NOW_MS, admitted, founded, invited, level, talk
from kits.named_rows import table
from kits.removal_kit import invite_anew, remove, with_admins, wrong
from kukuri_sidecar.proto.group.asking import SHARED_MARK, ticket_at
from kukuri_sidecar.proto.group.exchange import Exchange
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.knocking import hello_for, seeks
from kukuri_sidecar.proto.group.strangers import is_missed_member, own_proofs
from kukuri_sidecar.proto.knocks.box import Box
from kukuri_sidecar.proto.knocks.visits import Visits
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.group_keys import NONCE_BYTES
from kukuri_sidecar.wire.group_log import GREETING_BYTES, PROOF_BYTES, PROOFS, decode_frame, encode_frame
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.knock import MAX_ADDRESSES, group_tag

LONGEST_NONCE = bytes(NONCE_BYTES) + SHARED_MARK


def id_of(group):
    return group.device.endpoint_id


def hello(sender, receiver):
    return hello_for(sender, id_of(receiver), has_met=False)


def lets_in(member, sender, frame=None):
    Exchange(member).judge_knock(id_of(sender), frame or hello(sender, member))
    return id_of(sender) in member.roster.active


def is_missed(member, sender):
    frame = hello(sender, member)
    return is_missed_member(member, id_of(sender), frame.proofs, frame.requests)


def longest_application(ada):
    applicant = applicant_at(ada, "g" * GREETING_BYTES)
    applicant.keys.nonce, applicant.keys.ticket = LONGEST_NONCE, ticket_at(applicant.keys.door, LONGEST_NONCE)
    return applicant


def two_requests(ada):
    guest = invited(ada)
    guest.keys.nonce = LONGEST_NONCE
    return guest


def unknown_member(ada):
    dan, cem = admitted(ada), invited(ada)
    level(ada, dan)
    talk(dan, cem)
    assert cem.is_in
    return cem


@table(
    ("make", "has"),
    {
        "an application": (longest_application, lambda one: len(one.application.greeting) > GREETING_BYTES),
        "two requests": (two_requests, lambda one: len(one.requests) == 2),
        "proofs": (unknown_member, lambda one: one.requests and len(one.proofs) == PROOFS * PROOF_BYTES),
    },
)
def test_the_largest_knocks_fit_a_box(make, has):
    ada = founded()
    sender = make(ada)
    frame, visits = hello(sender, ada), Visits(sender.device, Random(1))
    assert has(frame)
    addresses = tuple(SocketAddr(f"2a00:1450::{at + 1}", 65_535) for at in range(MAX_ADDRESSES))
    greeting = group_tag(sender.keys.secret, id_of(sender)), encode_frame(frame)
    visits.dial_failed(id_of(ada))
    item = visits.rewrite(id_of(ada), None, NOW_MS, addresses, greeting, is_request=True)
    (knock,) = Box(ada.device, 0).read(item, 0, NOW_MS)
    assert (knock.addresses, decode_frame(knock.hello)) == (addresses, frame)


@pytest.fixture(scope="module")
def cast():
    ada = founded()
    ben, cem, eve, keeper = admitted(ada), admitted(ada), admitted(ada), admitted(ada, "keeper")
    ada.appoint(ada.find(id_of(eve))[0].person)
    level(ada, eve)
    doubted, guest, refused = admitted(eve), invited(ada), invited(ada)
    remove(ada, eve)
    talk(ada, doubted)
    level(ada, ben, cem, eve, keeper)
    refused.refusal = "expired"
    assert (doubted.standing, eve.standing) == ("in_doubt", "removed")
    names = {"ada": ada, "ben": ben, "cem": cem, "keeper": keeper, "removed": eve}
    return names | {"doubted": doubted, "guest": guest, "refused": refused}


@table(
    ("who", "whom", "wanted"),
    {
        "a member a member": ("ada", "ben", True),
        "a member a keeper": ("ada", "keeper", True),
        "a member the removed": ("ada", "removed", False),
        "a member one in doubt": ("ada", "doubted", False),
        "a member a guest": ("ada", "guest", False),
        "a guest": ("guest", "ada", True),
        "one in doubt": ("doubted", "ada", True),
        "one in doubt the removed": ("doubted", "removed", False),
        "the removed": ("removed", "ada", False),
        "the refused": ("refused", "ada", False),
    },
)
def test_who_seeks_whom(cast, who, whom, wanted):
    assert seeks(cast[who], id_of(cast[whom])) == wanted


def test_a_device_that_waits_seeks_one_who_was_removed_and_is_back():
    owner, eve = with_admins(1)
    remove(owner, eve)
    level(owner, eve)
    invite_anew(owner, eve)
    talk(owner, eve)
    level(owner, guest := invited(owner))
    assert seeks(guest, id_of(eve))


@table(
    ("who", "whom", "has_met", "says"),
    {
        "to an earlier member": ("cem", "ben", False, "proofs"),
        "to one that it has met": ("cem", "ben", True, None),
        "to a later member": ("ben", "cem", False, None),
        "to who has let it in": ("ben", "ada", False, None),
        "a guest": ("guest", "ada", True, "requests"),
        "the removed": ("removed", "ada", False, None),
    },
)
def test_what_a_knock_says(cast, who, whom, has_met, says):
    frame = hello_for(cast[who], id_of(cast[whom]), has_met=has_met)
    assert (frame and ("proofs" if frame.proofs else "requests")) == says
    assert not (frame and (frame.have or frame.lacks))


@pytest.mark.parametrize("make", [invited, applicant_at])
def test_a_guest_whose_keys_are_unsaved_sends_no_request(make):
    guest = make(ada := founded())
    assert hello(guest, ada)
    guest.keys.is_saved = False
    assert hello(guest, ada) is None


@pytest.mark.parametrize("fate", ["open", "withdrawn", "expired", "used", "passed on"])
def test_a_knock_admits_only_its_sender_by_an_open_invitation(fate):
    ada = founded()
    name, ticket = ada.invite("member", 1, NOW_MS - (fate == "expired"))
    guest, other = invited(ada, ticket=ticket), invited(ada, ticket=ticket)
    if fate == "withdrawn":
        ada.end([ada.log.grants[name]])
    if fate == "used":
        assert lets_in(ada, other)
    lets_in(ada, other if fate == "passed on" else guest, hello(guest, ada))
    assert (id_of(guest) in ada.roster.active) == (fate == "open")


def test_a_replayed_request_does_not_undo_a_removal():
    ada = founded()
    guest = invited(ada, ticket=ada.invite("member", 5, NOW_MS)[1])
    assert lets_in(ada, guest)
    remove(ada, guest)
    assert not lets_in(ada, guest)


def test_a_keeper_holds_a_request_for_the_members():
    ada = founded()
    guest = invited(ada)
    exchange = Exchange(keeper := admitted(ada, "keeper"))
    exchange.judge_knock(id_of(guest), hello(guest, keeper))
    assert (list(exchange.knocks), id_of(guest) in keeper.roster.active) == ([id_of(guest)], False)


@pytest.mark.parametrize("is_own", [False, True])
def test_only_an_applicants_own_knock_is_held_and_it_admits_nobody(is_own):
    ada = founded()
    applicant, other = applicant_at(ada), applicant_at(ada)
    exchange, size = Exchange(ada), len(ada.log.entries)
    exchange.judge_knock(id_of(applicant if is_own else other), hello(applicant, ada))
    assert (list(exchange.holder.held), len(ada.log.entries)) == ([id_of(applicant)] * is_own, size)


def test_an_application_to_a_member_who_knows_no_door_is_ignored():
    ben = admitted(ada := founded())
    assert not lets_in(ben, applicant_at(ada))


@pytest.mark.parametrize(("role", "device_only"), [("member", False), ("member", True), ("keeper", False)])
def test_a_recalled_device_gets_in_only_where_the_decision_is(role, device_only):
    owner, fay, eve = with_admins(2)
    ben = admitted(owner, role)
    wrong(owner, eve, ben, fay, device_only=device_only)
    fay.confirm(id_of(ben))
    level(fay, ben)
    assert ben.is_recalled
    size = len(owner.log.entries)
    assert not lets_in(owner, ben)
    assert len(owner.log.entries) == size
    level(fay, owner)
    assert lets_in(owner, ben)


def test_a_knock_with_proofs_never_admits():
    cem = unknown_member(ada := founded())
    assert is_missed(ada, cem)
    assert not lets_in(ada, cem)
    assert lets_in(ada, cem, hello(Group(cem.keys, cem.device, cem.rng, cem.wall_ms), ada))


@table(
    ("change", "wanted"),
    {
        "none": (lambda *_: None, True),
        "its invitation is withdrawn": (
            lambda ada, cem: ada.end(ada.log.by_key[cem.requests()[0].key]),
            False,
        ),
        "it is known": (level, False),
        "it was refused": (lambda ada, cem: ada.refused.add(id_of(cem), b""), False),
        "somebody was removed since": (lambda ada, _: remove(ada, admitted(ada)), False),
    },
)
def test_who_is_a_missed_member(change, wanted):
    cem = unknown_member(ada := founded())
    change(ada, cem)
    assert is_missed(ada, cem) == wanted


def test_proofs_serve_only_their_sender_at_their_receiver():
    ben = admitted(ada := founded())
    cem = unknown_member(ada)
    assert is_missed(ben, cem)
    assert not is_missed_member(ben, id_of(cem), own_proofs(cem, id_of(ada)), ())
    assert not is_missed_member(ada, b"s" * 32, own_proofs(cem, id_of(ada)), ())


@pytest.mark.parametrize("has_new_key", [False, True])
def test_a_removed_device_is_no_missed_member(has_new_key):
    eve = admitted(ada := founded())
    twin = Group(eve.keys, SecretKey(bytes(32)), eve.rng, eve.wall_ms, eve.log)
    assert is_missed_member(ada, id_of(twin), own_proofs(twin, id_of(ada)), ())
    remove(ada, eve)
    talk(ada, eve)
    sender = twin if has_new_key else eve
    assert not is_missed_member(ada, id_of(sender), own_proofs(sender, id_of(ada)), ())


def test_an_applicant_gets_nothing_to_prove_with():
    applicant = applicant_at(ada := founded())
    talk(ada, applicant)
    assert (applicant.log.entries, is_missed(ada, applicant)) == ([], False)
    assert not is_missed_member(ada, id_of(applicant), own_proofs(ada, id_of(applicant)), ())
