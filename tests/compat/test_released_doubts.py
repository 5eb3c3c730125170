"""Doubts that 0.3.0 does not know of, in a group with a member of that version."""

from functools import partial

import pytest

from compat.test_released_groups import resume, talks_on
from e2e.groups import bring, invite, lists, pause, reads, say, synced
from e2e.hosts import nodes, peer_info
from e2e.test_group_doubt import confirm, doubts, family, remove, stands
from peers import released

pytestmark = [pytest.mark.anyio, pytest.mark.long]
old_node = partial(released.node, commit=released.FIFTH)


async def appoint(owner, topic, host):
    await owner.call("group.set_role", topic_id=topic, endpoint_id=host.endpoint_id, role="admin")


async def test_an_old_member_keeps_whose_return_missed_a_removal_until_that_is_repeated():
    async with nodes(4) as (ada, fay, eve, ben), old_node() as old:
        topic = await family(ada, fay, eve, ben, old)
        for host in (fay, eve):
            await appoint(ada, topic, host)
        staying = {ada: "owner", fay: "admin", old: "member"}
        await lists(eve, topic, staying | {eve: "admin", ben: "member"})
        await pause(ada, topic)
        await remove(ada, topic, eve)
        await resume(eve, topic, fay)
        await remove(eve, topic, ben)
        await lists(fay, topic, staying | {eve: "admin"})
        await resume(ada, topic, fay)
        for host in (ada, fay):
            await doubts(host, topic, {ben: "remover_removed"})
        await pause(ada, topic)
        await confirm(fay, topic, ben)
        for host in (ben, old):
            await resume(host, topic, fay)
            await lists(host, topic, staying | {ben: "member"})
        await remove(ada, topic, ben)
        await resume(ada, topic, fay, old)
        for host in (ada, fay):
            await doubts(host, topic, {ben: "removed_meanwhile"})
        await stands(ben, topic, "in_doubt")
        await say(ada, topic, b"after")
        await reads(old, topic, b"after")
        await lists(old, topic, staying | {ben: "member"})
        await reads(ben, topic)
        await remove(ada, topic, ben)
        await lists(old, topic, staying)
        await talks_on(ada, old, topic)


async def test_an_old_member_admits_a_device_that_it_has_recalled():
    async with old_node() as ada, nodes(2) as (eve, ben):
        topic = await family(ada, eve, ben)
        await appoint(ada, topic, eve)
        await lists(eve, topic, {ada: "owner", eve: "admin", ben: "member"})
        await pause(ada, topic)
        await ada.call("group.set_role", topic_id=topic, endpoint_id=eve.endpoint_id, role="member")
        await remove(eve, topic, ben, device_only=True)
        await resume(ada, topic, eve)
        await doubts(ada, topic, {ben: "remover_removed"})
        await confirm(ada, topic, ben)
        await pause(eve, topic)
        await resume(ben, topic, ada)
        await say(ada, topic, b"back")
        await reads(ben, topic, b"back")


async def test_a_keeper_brings_a_doubt_to_the_admins_and_an_old_one_ignores_it():
    async with nodes(4) as (ada, phone, keeper, ben), old_node() as old:
        topic = await family(ada, old)
        await appoint(ada, topic, old)
        await bring(ada, topic, keeper, "keeper")
        await bring(ada, topic, phone, "device")
        for host in (ada, old, keeper):
            await pause(host, topic)
        await invite(phone, topic)
        listed = (await phone.call("group.invitations", topic_id=topic))["invitations"]
        (spare,) = (one for one in listed if one["state"] == "open")
        await phone.call("group.withdraw", topic_id=topic, invitation_id=spare["invitation_id"])
        await bring(phone, topic, ben)
        await say(ben, topic, b"ben")
        for host in (phone, ben):
            await pause(host, topic)
        await remove(ada, topic, phone, device_only=True)
        await resume(keeper, topic)
        await resume(ada, topic, keeper)
        await lists(keeper, topic, {ada: "owner", old: "admin"})
        await pause(ada, topic)
        await resume(ben, topic, keeper)
        await stands(ben, topic, "in_doubt")
        await pause(ben, topic)
        await resume(old, topic, keeper)
        await synced(old, topic)
        await resume(ada, topic, keeper)
        (asked,) = (await ada.wait("group.doubt"))["in_doubt"]
        assert asked["endpoint_id"] == ben.endpoint_id
        await doubts(old, topic, {})
        assert (await peer_info(old, keeper.endpoint_id))["faults"] == {}
        await confirm(ada, topic, ben)
        await lists(old, topic, {ada: "owner", old: "admin", ben: "member"})
        await resume(ben, topic, keeper)
        await reads(old, topic, b"ben")
