"""What a host has changed in a group is ``unsent`` until another device or a keeper has it."""

from asyncio import ensure_future, sleep

import pytest

from sim.family import founder, guest, start
from sim.leavers import SITUATIONS, leaves, refusal, restart, with_keeper
from sim.safe_files import away, back, is_sent
from sim.town.town import in_town


async def approve(town, ada, ben):
    door = (await ada.call("topic.invite", approval=True))["invitation"]
    applicant = await start(town)
    await applicant.laptop.join(invitation=door)
    await sleep(10)
    await away(applicant)
    return "group.approve", {"endpoint_id": applicant.laptop.id}


async def withdraw(town, ada, ben):
    return "group.withdraw", {"invitation_id": (await ada.call("topic.invite"))["invitation_id"]}


def plain(method, **params):
    async def prepare(town, ada, ben):
        return method, {name: ben.laptop.id if one is ... else one for name, one in params.items()}

    return prepare


CHANGES = {
    "removal": plain("group.remove", endpoint_id=...),
    "role": plain("group.set_role", endpoint_id=..., role="admin"),
    "ruling": plain("group.set_admins_only", admins_only=True),
    "invitation": plain("topic.invite"),
    "approval": approve,
    "withdrawal": withdraw,
}


@pytest.mark.parametrize("change", CHANGES)
@in_town
async def test_a_change_is_unsent_until_a_member_has_it_also_after_a_kill(town, change):
    ada = await founder(town)
    ben, cem = await guest(town, ada), await guest(town, ada)
    method, params = await CHANGES[change](town, ada, ben)
    assert await is_sent(ada)
    await away(ben, cem)
    await ada.call(method, **params)
    assert not await is_sent(ada, 0)
    await ada.laptop.kill()
    await back(ada)
    assert not await is_sent(ada, 5)
    waiting = ensure_future(is_sent(ada, 300))
    await back(cem)
    assert waiting.done()
    assert waiting.result()
    await away(cem)
    await ada.laptop.kill()
    await back(ada)
    assert await is_sent(ada, 0)


@pytest.mark.parametrize("situation", SITUATIONS)
@in_town
async def test_a_leave_does_not_erase_a_removal_that_nobody_has_heard_of(town, situation):
    ada = await founder(town)
    ben, eve = await guest(town, ada), await guest(town, ada)
    await ada.call("group.export")
    await away(ben, eve)
    await ada.call("group.remove", endpoint_id=eve.laptop.id)
    await SITUATIONS[situation](ada)
    assert await refusal(ada) == ["unsent"]
    if situation == "restarted":
        await back(ben)
        await leaves(ada)
        assert eve.laptop.id not in str((await ben.call("group.members"))["people"])


@in_town
async def test_a_keeper_hears_a_change_and_the_removed_device_does_not(town):
    eve, ada, keeper = await with_keeper(town)
    await keeper.call("topic.join", remember=True)
    await away(keeper)
    await ada.call("group.remove", endpoint_id=eve.laptop.id)
    assert not await is_sent(ada, 20)
    assert (await eve.call("group.members"))["standing"] == "removed"
    await back(keeper)
    assert await is_sent(ada)


@in_town
async def test_a_change_is_sent_before_an_exit(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    await ada.call("group.set_role", endpoint_id=ben.laptop.id, role="admin")
    await away(ada, ben)
    await back(ada)
    assert await is_sent(ada, 0)


@in_town
async def test_nothing_is_unsent_while_a_group_has_never_had_another_or_after_the_other_has_left(town):
    ada = await founder(town)
    await ada.call("topic.invite")
    assert await is_sent(ada, 0)
    ben = await guest(town, ada)
    await leaves(ben)
    await sleep(10)
    assert await is_sent(ada, 0)
    await restart(ada)
    assert await is_sent(ada, 0)
    await leaves(ada)


@in_town
async def test_what_a_device_writes_by_itself_is_not_unsent(town):
    ada = await founder(town)
    ben, cem = await guest(town, ada), await guest(town, ada)
    await away(ada)
    await leaves(ben)
    await sleep(30)
    group = cem.laptop.sidecar.node.groups.of(bytes.fromhex(cem.topic_id)).group
    assert group.log.entries[-1].chain[0] is group.own
    assert await is_sent(cem, 0)
    await leaves(cem)


@in_town
async def test_a_device_that_has_removed_itself_has_nothing_unsent(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    await away(ada)
    await ben.call("group.remove", endpoint_id=ben.laptop.id)
    assert await is_sent(ben, 0)
    await leaves(ben)
