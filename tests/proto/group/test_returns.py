"""One admin brings somebody back while another removes them."""

import pytest

from kits.group_kit import admitted, level, message, signed, talk
from kits.removal_kit import invite_anew, remove, with_admins, wrong
from kukuri_sidecar.proto.group.access import GroupAccess
from kukuri_sidecar.wire.group_log import End

KINDS = pytest.mark.parametrize(
    ("role", "device_only"), [("member", False), ("member", True), ("keeper", False)]
)


def reads_on(owner, other):
    envelope = message(owner, b"new")
    owner.do_chores()
    level(owner, other)
    return other.is_in or GroupAccess(other).open(envelope) is not None


@KINDS
@pytest.mark.parametrize("verdict", ["confirm", "remove"])
def test_a_return_that_missed_a_removal_is_in_doubt(role, device_only, verdict):
    owner, fay, eve = with_admins(2)
    ben = admitted(owner, role)
    wrong(owner, eve, ben, fay, device_only=device_only)
    fay.confirm(ben.device.endpoint_id)
    talk(fay, ben)
    assert ben.is_in
    remove(owner, ben, device_only=device_only)
    talk(owner, fay)
    talk(fay, ben)
    assert (ben.standing, [one.reason for one in owner.in_doubt()]) == ("in_doubt", ["removed_meanwhile"])
    assert not reads_on(fay, ben)
    if verdict == "confirm":
        fay.confirm(ben.device.endpoint_id)
    else:
        remove(fay, ben, device_only=device_only)
    assert (reads_on(fay, ben), fay.in_doubt()) == (verdict == "confirm", [])


@KINDS
@pytest.mark.parametrize("has_decision", [False, True])
def test_who_knows_of_the_removal_does_not_follow_the_decision(role, device_only, has_decision):
    owner, fay, eve = with_admins(2)
    ben = admitted(owner, role)
    wrong(owner, eve, ben, fay, device_only=device_only)
    fay.confirm(ben.device.endpoint_id)
    remove(owner, ben, device_only=device_only)
    level(fay, ben)
    if has_decision:
        level(owner, fay)
    talk(owner, ben)
    assert len(owner.log.devices_with(ben.device.endpoint_id)) == 1
    assert ben.standing == ("removed" if has_decision else "waiting")


def test_a_request_that_comes_ahead_of_its_decision_does_not_pass_for_a_restore():
    owner, fay, eve = with_admins(2)
    ben = admitted(owner)
    wrong(owner, eve, ben, fay, device_only=True)
    fay.confirm(ben.device.endpoint_id)
    remove(owner, ben, device_only=True)
    level(fay, ben)
    (request,) = ben.requests()
    assert owner.judge(request) == (None, "withdrawn")
    owner.admit(owner.find(request.key)[0], request)  # as 0.3.0 does
    assert not reads_on(owner, ben)


@pytest.mark.parametrize("device_only", [False, True])
def test_linked_devices_do_not_slip_back(device_only):
    owner, fay, eve = with_admins(2)
    ben = admitted(owner)
    tablet = admitted(ben, "device")
    wrong(owner, eve, tablet, ben, fay)
    fay.confirm(ben.device.endpoint_id)
    talk(fay, ben)
    ben.do_chores()
    talk(ben, tablet)
    newer = admitted(ben, "device")
    assert tablet.is_in
    remove(owner, tablet, device_only=device_only)
    level(owner, ben)
    assert [reads_on(owner, one) for one in (tablet, ben, newer)] == [False, device_only, device_only]


@pytest.mark.parametrize("has_left", [False, True])
def test_only_an_invitation_that_knew_of_the_removal_undoes_it(has_left):
    owner, fay = with_admins(1)
    ben = admitted(owner)
    level(owner, fay)
    if has_left:
        ben.leave()
    else:
        remove(fay, ben)
    level(fay, ben)
    invite_anew(fay, ben)
    talk(fay, ben)
    assert ben.is_in
    remove(owner, ben)
    level(owner, fay)
    size = len(fay.log.entries)
    talk(fay, ben)
    assert (ben.standing, len(fay.log.entries)) == ("in_doubt", size)
    invite_anew(fay, ben)
    talk(fay, ben)
    assert ben.is_in


def test_a_second_decision_replaces_an_invitation_that_missed_a_removal():
    owner, fay, eve = with_admins(2)
    ben = admitted(owner)
    wrong(owner, eve, ben, fay)
    owner.confirm(ben.device.endpoint_id)
    remove(owner, fay)
    remove(fay, ben)
    level(owner, fay)
    owner.confirm(ben.device.endpoint_id)
    talk(owner, ben)
    assert ben.is_in


def test_a_former_admin_puts_somebody_out_only_once():
    owner, eve = with_admins(1)
    ben = admitted(owner)
    level(owner, eve)
    again = signed(eve, End((ben.own.person.id,), (), True))
    wrong(owner, eve, ben)
    owner.confirm(ben.device.endpoint_id)
    talk(owner, ben)
    owner.log.add(again)
    assert reads_on(owner, ben)


def test_an_admin_cannot_reach_a_device_that_has_become_the_owners():
    owner, fay = with_admins(1)
    laptop = admitted(owner)
    level(owner, fay)
    laptop.leave()
    level(owner, laptop)
    invite_anew(owner, laptop, "device")
    talk(owner, laptop)
    remove(fay, laptop)
    level(fay, laptop)
    assert laptop.is_in


@KINDS
def test_a_return_is_repeated_if_its_admitter_was_removed_unawares(role, device_only):
    owner, fay, eve = with_admins(2)
    ben = admitted(owner, role)
    wrong(owner, eve, ben, fay, device_only=device_only)
    owner.confirm(ben.device.endpoint_id)
    level(owner, fay)
    remove(owner, fay)
    talk(fay, ben)
    assert ben.is_in
    talk(owner, ben)
    assert (reads_on(owner, ben), owner.in_doubt()) == (True, [])
