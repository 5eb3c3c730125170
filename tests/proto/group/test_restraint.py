"""What a device must not sign, end, take or give away."""

import pytest

from kits.group_kit import NOW_MS, admitted, contents, founded, invited, level, message, signed, talk
from kukuri_sidecar.errors import NotPermitted
from kukuri_sidecar.proto.group import asking, strangers
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.proto.group.exchange import Exchange
from kukuri_sidecar.proto.group.group import Group
from kukuri_sidecar.proto.group.keyring import boxed_ticket, epoch_of
from kukuri_sidecar.wire import group_log as wire
from kukuri_sidecar.wire.group_keys import MESSAGE_BYTES, GroupKeys


def end(remover, *grants):
    remover.end([remover.log.grants[one.id] for one in grants])


def recovery(group):
    return GroupKeys(group.keys.secret, is_keeper=False, ticket=group.keys.person, person=group.keys.person)


def lost_phone(owner):
    """Return a device of the owner that has not heard of its removal."""
    phone = admitted(owner, "device")
    end(owner, phone.own)
    return phone


def claimant(phone):
    """Return a newcomer whose past has an End, which no member takes from a stranger."""
    phone.end([phone.log.grants[phone.invite("member", 1, NOW_MS)[0]]])
    return admitted(phone)


def test_a_linked_device_cannot_act_as_its_person_even_with_anothers_key():
    ada = founded()
    ben, laptop = admitted(ada), admitted(ada, "device")
    for key in (None, ben.person_key):
        laptop.lent_key = key
        for deed in (lambda: laptop.invite("device", 1, NOW_MS), lambda: laptop.appoint(ben.own.person)):
            with pytest.raises(NotPermitted, match="person's key"):
                deed()
    assert contents(laptop) == contents(ada)


def test_neither_a_keeper_nor_a_device_that_has_left_does_chores():
    ada = founded()
    keeper, eve = admitted(ada, "keeper"), admitted(ada)
    eve.leave()
    level(ada, keeper, eve)
    assert ada.has_chores()
    for one in (keeper, eve):
        one.do_chores()
        one.mark_departures()
        assert contents(one) == contents(ada)


@pytest.mark.parametrize("is_claim", [False, True])
def test_confirming_a_person_who_is_in_lets_no_further_device_in(is_claim):
    ada = founded()
    person, phone = ada.own.person.key, lost_phone(ada)
    ben = claimant(phone) if is_claim else admitted(phone)
    phone.keys = ada.keys
    thief = admitted(phone, "device")
    for one in (ben, thief):
        strangers.examine(ada, one.device.endpoint_id, contents(one))
    assert (len(ada.in_doubt()), len(ada.claims)) == (2, 2 * is_claim)
    before = contents(ada)
    ada.confirm(person)
    assert contents(ada) == before
    ada.confirm(asking.public_key(ben.keys.person))
    assert [one.device.endpoint_id in ada.roster.active for one in (ben, thief)] == [True, False]


def test_a_claimant_gets_no_log_whatever_it_proves():
    ada = founded()
    ben = claimant(lost_phone(ada))
    name = ben.device.endpoint_id
    proof = wire.record_proof(ada.log.entries[-1].record.signature, name, ada.device.endpoint_id)
    assert strangers.introduction(ada, name, proof, ())
    talk(ada, ben)
    assert not strangers.introduction(ada, name, proof, ())
    assert ada.refuse_claims(name)
    assert not strangers.introduction(ada, name, proof, ())


def test_a_referral_neither_plants_records_nor_erases_a_claim():
    ada = founded()
    ben, before = admitted(lost_phone(ada)), contents(ada)
    for records in (contents(ben), []):
        strangers.examine_referred(ada, ben.device.endpoint_id, records)
        assert (len(ada.in_doubt()), contents(ada)) == (1, before)


def test_a_stranger_whom_only_its_own_records_put_in_doubt_is_neither_admitted_nor_referred():
    ada = founded()
    keeper, phone = admitted(ada, "keeper"), admitted(ada, "device")
    level(ada, keeper)
    before, ben = contents(ada), admitted(phone)
    withdrawal = wire.End((ben.log.via_of(ben.own.made[0]).id,), (), True)
    ben.log.add(signed(phone, withdrawal, parents=withdrawal.grants))
    assert not strangers.examine(keeper, ben.device.endpoint_id, contents(ben))
    talk(keeper, ada)
    assert (len(keeper.in_doubt()), ada.in_doubt(), contents(keeper)) == (1, [], before)


def test_a_device_whose_chore_has_ended_it_signs_nothing_more():
    ada = founded()
    laptop, ben = admitted(ada, "device"), claimant(lost_phone(ada))
    level(ada, laptop)
    for one in (ada, laptop):
        talk(one, ben)
    laptop.refuse_claims(ben.device.endpoint_id)
    laptop.leave()
    ada.confirm(ben.device.endpoint_id)
    level(ada, laptop)
    laptop.keys = recovery(ben)
    talk(ada, laptop)
    assert laptop.is_in
    laptop.do_chores()
    assert (laptop.standing, len(contents(laptop))) == ("removed", len(contents(ada)) + 1)


def test_a_ticket_from_the_log_admits_only_the_device_that_it_was_sent_to():
    ada = founded()
    ben, cem, phone = admitted(ada), admitted(ada), lost_phone(ada)
    end(phone, ben.own.person, cem.own.person)
    level(ada, phone)
    for one in (ben, cem):
        ada.confirm(one.device.endpoint_id)
    level(ada, ben)
    assert ada.judge(ben.requests()[0])[0]
    (seed,) = ben.keyring.tickets.values()
    borrower = Group(invited(ada, ticket=seed).keys, cem.device, ada.rng, ada.wall_ms)
    assert ada.judge(borrower.requests()[-1]) == (None, "withdrawn")


def test_only_a_device_with_the_key_links_a_recalled_one():
    ada = founded()
    ben = admitted(ada)
    laptop, tablet = admitted(ben, "device"), admitted(ben, "device")
    level(ada, ben)
    phone = lost_phone(ada)
    end(phone, tablet.own)
    level(ada, phone)
    ada.confirm(tablet.device.endpoint_id)
    level(ada, ben, laptop, tablet)
    for one, is_back in ((laptop, False), (ben, True)):
        one.do_chores()
        talk(one, tablet)
        assert tablet.is_in == is_back


def test_a_link_does_not_undo_the_owners_removal_that_it_has_missed():
    ada = founded()
    laptop, phone = admitted(ada, "device"), admitted(ada, "device")
    level(ada, laptop)
    laptop.keys = ada.keys
    again = Group(invited(laptop, "device").keys, phone.device, ada.rng, ada.wall_ms)
    end(ada, phone.own)
    level(ada, laptop)
    assert ada.judge(again.requests()[0]) == (None, "withdrawn")


@pytest.mark.parametrize("counts", [True, False])
def test_only_a_link_older_than_a_valid_removal_is_withdrawn_and_only_by_who_may(counts):
    ada = founded()
    cem, ben = admitted(ada), admitted(ada)
    laptop, older = admitted(ben, "device"), invited(ben, "device")
    level(ada, ben)
    # Up to 0.5.0, a removal named no links.
    removal = signed(ada if counts else lost_phone(ada), wire.End((laptop.own.id,), (), True))
    ada.log.add(removal)
    level(ada, ben)
    newer = invited(ben, "device")
    level(ada, ben, cem)
    for one, reason in ((cem, None), (ada, "withdrawn" if counts else None)):
        one.withdraw_outdated_links()
        assert [one.judge(link.requests()[0])[1] for link in (older, newer)] == [reason, None]


@pytest.mark.parametrize("ticket", ["open", "expired", "for a keeper", "the one it came by"])
def test_a_device_without_its_log_gives_up_its_place_only_for_an_invitation_that_lets_it_in(ticket):
    ada = founded()
    ben = invited(ada, ticket=ada.invite("member", 2, NOW_MS)[1])
    talk(ada, ben)
    seed = ada.invite("keeper" if "keeper" in ticket else "member", 1, NOW_MS - (ticket == "expired"))[1]
    keys = invited(ada, ticket=ben.keys.ticket if "came" in ticket else seed).keys
    again = Group(keys, ben.device, ada.rng, ada.wall_ms)
    again.is_new = True
    talk(ada, again)
    assert again.own.person.key == asking.public_key((keys if ticket == "open" else ben.keys).person)
    assert (again.own.id == ben.own.id) == (ticket != "open")


def test_an_invitation_replaces_only_a_key_that_may_be_spent():
    ada = founded()
    ben = admitted(ada)
    end(ada, ben.own)
    offer, known, new = invited(ada).keys, ben.device.endpoint_id, bytes(32)
    for holder, device, given, kept in (
        (ben, new, offer, offer),
        (ben, known, offer, ben.keys),
        (ada, new, offer, ada.keys),
        (ben, known, recovery(ada), ada.keys),
    ):
        assert (
            asking.renewed(ada.roster, device, holder.keys, given, is_new_device=True).person == kept.person
        )


def test_all_agree_whose_a_device_is_that_was_admitted_twice():
    ada = founded()
    ben, first = admitted(ada), admitted(ada, "device")
    talk(ben, Group(invited(ben, "device").keys, first.device, ada.rng, ada.wall_ms))
    level(ada, ben)
    assert len(ada.log.devices_with(name := first.device.endpoint_id)) == 2
    assert GroupAccess(ada).person_of(name) == GroupAccess(ben).person_of(name)


def test_a_secret_is_taken_only_for_the_epoch_that_has_committed_to_it():
    ada = founded()
    eve, secret, readers = admitted(ada), bytes(32), [ada.device.endpoint_id]
    sent, before = message(eve, b"text"), dict(ada.keyring.secrets)
    names = (bytes(32), eve.own.made[0].id, eve.epoch())
    for name in names:
        ada.log.add(signed(eve, boxed_ticket(name, secret, readers, eve.rng)))
    ada.log.add(signed(eve, boxed_ticket(eve.own.id, eve.device.seed, readers, eve.rng)))
    epoch = ada.log.add(
        signed(eve, epoch_of(secret, eve.log.heads, dict.fromkeys(names, secret), readers, secret))
    )
    ada.keyring.update()
    assert (ada.keyring.secrets, ada.keyring.tickets) == (before | {epoch.id: secret}, {})
    assert GroupAccess(ada).open(sent) == b"text"


def test_a_short_secret_is_taken_neither_from_a_box_nor_from_a_later_epoch():
    ada = founded()
    eve, key, readers = admitted(ada), bytes(32), [ada.device.endpoint_id]
    weak = eve.log.add(signed(eve, epoch_of(b"short", eve.log.heads, {}, readers, key)))
    later = eve.log.add(signed(eve, epoch_of(key, eve.log.heads, {weak.id: b"short"}, readers, key)))
    level(ada, eve)
    ada.keyring.update()
    assert [one.id in ada.keyring.secrets for one in (weak, later)] == [False, True]


def test_a_message_awaits_the_first_secret_even_if_its_own_has_come():
    ada = founded()
    ben, key = invited(ada), bytes(32)
    epoch = ada.log.add(signed(ada, epoch_of(key, ada.log.heads, {}, [ben.device.endpoint_id], key)))
    sent = message(ada, b"text")
    sent = sent._replace(payload=sent.payload[:40] + epoch.id[:16] + sent.payload[56:])
    level(ada, ben)
    ben.keyring.update()
    assert GroupAccess(ben).is_locked(sent)
    talk(ada, ben)
    assert not GroupAccess(ben).is_locked(sent)


def test_a_text_that_opens_under_both_keys_is_not_also_private(monkeypatch):
    monkeypatch.setattr("kukuri_sidecar.proto.group.access.derive", lambda secret, _use: secret)
    ada = founded()
    access, sent = GroupAccess(ada), message(ada, b"text")
    assert (access.open(sent), access.is_private(sent)) == (b"text", False)


def test_large_records_travel_in_frames_that_a_peer_takes():
    ada = founded()
    ben, exchange = admitted(ada), Exchange(ada)
    for _ in range(6):
        ada.log.add(signed(ada, wire.Share(bytes(32), bytes(32), bytes(50_000))))
    exchange.start(ben.device.endpoint_id)
    exchange.receive(ben.device.endpoint_id, wire.Hello(True, (), (), ()))
    _, *frames = (frame for _, frame in exchange.poll(0, len(ada.log.entries), lambda _: True))
    assert [one for frame in frames for one in frame.contents] == contents(ada)
    assert max(len(wire.encode_frame(frame)) for frame in frames) < MESSAGE_BYTES
