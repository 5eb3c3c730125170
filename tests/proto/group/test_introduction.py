"""A stranger gets the log only if it holds a record that no removed device has."""

from random import Random

import pytest

from kits.group_kit import admitted, founded, invited, level, talk
from kukuri_sidecar.proto.group.strangers import introduction, proofs_for
from kukuri_sidecar.wire.group_log import PROOF_BYTES, PROOFS, Record, encode_record, record_proof

STRANGER = b"s" * 32


def offer(member, secrets):
    proofs = b"".join(record_proof(one, STRANGER, member.device.endpoint_id) for one in secrets)
    return introduction(member, STRANGER, proofs, ())


def signatures(group):
    return [one.record.signature for one in group.log.entries]


@pytest.mark.parametrize("role", ["member", "keeper"])
def test_what_a_removed_device_holds_opens_nothing_under_a_new_key(role):
    ada = founded()
    eve = admitted(ada, role)
    assert offer(ada, signatures(eve))
    ada.end(ada.find(eve.device.endpoint_id))
    ben = admitted(ada)
    talk(ada, eve)
    assert eve.is_removed
    assert not offer(ada, signatures(eve))
    assert offer(ada, signatures(ben))


@pytest.mark.parametrize("story", range(12))
def test_after_any_departures_newcomers_meet_and_those_who_went_learn_nothing(story):
    rng, ada = Random(story), founded(story)
    dan = admitted(ada)
    ada.appoint(ada.find(dan.device.endpoint_id)[0].person)
    admins = [ada, dan]
    gone = [admitted(ada, rng.choice(["member", "keeper"])) for _ in range(rng.randint(1, 3))]
    level(*admins, *gone)
    for eve in gone:
        one, other = rng.sample(admins, 2)
        how = rng.choice(["leaves", "leaves", "is removed", "both"])
        if how != "is removed":
            eve.leave()
            talk(one, eve)
        if how != "leaves":
            other.end(other.find(eve.device.endpoint_id))
        for admin in rng.sample(admins, rng.randrange(3)):
            admin.do_chores()
    talk(ada, dan)
    for admin in rng.sample(admins, 2):
        admin.do_chores()
        if rng.random() < 0.5:
            talk(ada, dan)
    talk(ada, dan)
    assert not ada.has_chores()
    assert not dan.has_chores()

    ben, cem = admitted(ada), admitted(dan)
    talk(ben, cem)
    assert ben.log.by_id.keys() == cem.log.by_id.keys()
    for member in (ada, dan, ben, cem):
        for eve in gone:
            talk(member, eve)
            assert eve.is_removed
            assert not {ben.device.endpoint_id, cem.device.endpoint_id} & eve.log.by_key.keys()
        assert not offer(member, [one for eve in gone for one in signatures(eve)])
    assert not any(ben.epoch() in eve.keyring.secrets for eve in gone)


def test_whoever_leaves_gets_no_further_record_and_cannot_write_its_own_proof():
    ada = founded()
    eve = admitted(ada)
    own = eve.own
    eve.leave()
    held = signatures(eve)
    talk(ada, eve)
    ada.do_chores()
    talk(ada, eve)
    assert signatures(eve) == held != signatures(ada)
    body = eve.keyring.new_epoch([], eve.rng)
    backdated = Record((own.made[0].id,), own.id, b"", body).signed(eve.log.group_id, eve.device)
    assert ada.log.add(encode_record(backdated))
    assert not offer(ada, [*held, backdated.signature])


def test_what_a_hello_shows_opens_nothing():
    ada = founded()
    ben = admitted(ada)
    assert not offer(ada, ada.log.by_id)
    for member in (ada, ben):
        proofs = proofs_for(member, STRANGER)
        assert len(proofs) == PROOFS * PROOF_BYTES
        assert not introduction(ada, STRANGER, proofs, ())


def test_somebody_who_came_by_a_withdrawn_invitation_shows_its_log_first():
    ada = founded()
    dan, cem = admitted(ada), invited(ada)
    level(ada, dan)
    talk(dan, cem)
    ada.end(ada.log.by_key[cem.requests()[0].key])
    ben = admitted(ada)
    talk(ben, cem)
    assert cem.device.endpoint_id in ben.doubts.grants
    assert ben.device.endpoint_id not in cem.log.by_key
