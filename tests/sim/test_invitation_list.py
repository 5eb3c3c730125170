"""What `group.invitations` says of dates and withdrawals, and the event that tells of its changes."""

from asyncio import sleep

import pytest

from kits.account_kit import events, restart
from sim.family import founder, guest, start, switch
from sim.town.town import in_town


async def listed(device, name, *fields):
    page = (await device.call("group.invitations"))["invitations"]
    return next(tuple(one[field] for field in fields) for one in page if one["invitation_id"] == name)


def changes(device):
    return len(events(device.laptop, "group.invitations_changed"))


@pytest.mark.parametrize("terms", [{}, {"approval": True}])
@in_town
async def test_an_invitation_has_dates_and_its_withdrawal_is_unheard_until_somebody_has_it(town, terms):
    ada = await founder(town)
    alone = (await ada.call("topic.invite", **terms))["invitation_id"]
    await ada.call("group.withdraw", invitation_id=alone)
    assert await listed(ada, alone, "state", "withdrawal_unheard") == ("withdrawn", False)
    ben = await guest(town, ada)
    await switch(ben, is_up=False)
    name, before = (await ada.call("topic.invite", **terms))["invitation_id"], changes(ben)
    made_ms = (await ada.call("topic.invite", expires_in_ms=1000))["expires_at_ms"] - 1000
    await sleep(60)
    await switch(ben, is_up=True)
    assert changes(ben) > before
    town.skip_days(1)
    for device in (ada, ben):
        await restart(device.laptop)
    assert await listed(ada, name, "made_at_ms", "seen_at_ms") == pytest.approx((made_ms, made_ms), abs=1000)
    his_made_ms, seen_ms = await listed(ben, name, "made_at_ms", "seen_at_ms")
    assert (his_made_ms, 60_000 <= seen_ms - made_ms <= 100_000) == (None, True)

    await switch(ben, is_up=False)
    await ada.call("group.withdraw", invitation_id=name)
    await restart(ada.laptop)
    assert await listed(ada, name, "state", "withdrawal_unheard") == ("withdrawn", True)
    before = changes(ada), changes(ben)
    await switch(ben, is_up=True)
    assert (changes(ada) > before[0], changes(ben) > before[1]) == (True, True)
    for device, other in ((ada, ben), (ben, ada)):
        await other.laptop.quit()
        await restart(device.laptop)
        assert await listed(device, name, "state", "withdrawal_unheard") == ("withdrawn", False)
        await other.laptop.start()


@in_town
async def test_the_list_names_who_came_in_despite_a_withdrawal(town):
    ada = await founder(town)
    ben, cem = await start(town), await start(town)
    told = await ada.call("topic.invite", uses=5)
    name = told["invitation_id"]
    ben.topic_id = await ben.laptop.join(invitation=told["invitation"])
    await sleep(5)
    await switch(ada, is_up=False)
    await ada.call("group.withdraw", invitation_id=name)
    cem.topic_id = await cem.laptop.join(invitation=told["invitation"])
    await cem.laptop.call("peer.connect", peer=(await ben.laptop.call("node.ticket"))["ticket"])
    assert (await cem.call("group.wait"))["standing"] == "active"
    assert await listed(ada, name, "used_by", "used_late_by") == ([ben.laptop.id], [])
    await switch(ada, is_up=True)
    assert await listed(ada, name, "used_by", "used_late_by") == ([ben.laptop.id], [cem.laptop.id])


@in_town
async def test_a_withdrawal_no_longer_matters_once_the_invitation_has_expired(town):
    ada = await founder(town)
    await (await guest(town, ada)).laptop.quit()
    name = (await ada.call("topic.invite", expires_in_ms=60_000))["invitation_id"]
    await ada.call("group.withdraw", invitation_id=name)
    assert await listed(ada, name, "withdrawal_unheard") == (True,)
    await sleep(61)
    assert await listed(ada, name, "withdrawal_unheard") == (False,)
