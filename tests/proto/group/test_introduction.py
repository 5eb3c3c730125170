"""A stranger gets the log only if it holds a record that no removed device has."""

import pytest

from kits.group_kit import admitted, founded, invited, level, talk
from kukuri_sidecar.proto.group.strangers import introduction, proofs_for
from kukuri_sidecar.wire.group_log import PROOF_BYTES, PROOFS, record_proof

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
