"""Groups with members and profiles of 0.2.0, which erases what a removal's marks leave out."""

from functools import partial

import pytest

from e2e.groups import (
    bring,
    create,
    enter,
    entries,
    invite,
    lists,
    pause,
    put,
    reads,
    roles,
    say,
    shows,
    synced,
)
from e2e.hosts import peer_info, until
from kukuri_sidecar.proto.history.repeats import COPIES
from peers import released
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.long]
old_node = partial(released.node, commit=released.FOURTH)
LARGE = bytes(50_000)


async def resume(host, topic, *others):
    await host.call("topic.join", topic_id=topic, bootstrap=[one.address for one in others])


async def doubts(host, topic):
    return [one["endpoint_id"] for one in (await host.call("group.members", topic_id=topic))["in_doubt"]]


async def bytes_out(host):
    return (await host.call("metrics.get"))["gossip"]["bytes_out"]


async def is_complete(host, topic):
    return (await host.call("topic.sync", topic_id=topic, timeout_ms=1_000))["complete"]


async def stands(host, topic, standing):
    async def is_so():
        return (await host.call("group.members", topic_id=topic))["standing"] == standing

    await until(is_so, standing)


async def remove_unseen(ada, ben, eve):
    """Ada removes Eve while she is away, and Eve then writes to Ben, who does not know it yet."""
    topic = await create(ada)
    for host in (ben, eve):
        await bring(ada, topic, host)
    await resume(eve, topic, ben)
    await pause(ada, topic)
    await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)
    await put(ben, topic, a=b"ben", b=b"ben")
    await shows(eve, topic, a=b"ben", b=b"ben")
    await say(eve, topic, b"late")
    await put(eve, topic, a=LARGE)
    await reads(ben, topic, b"late")
    await shows(ben, topic, a=LARGE, b=b"ben")
    await pause(eve, topic)
    await resume(ada, topic, ben)
    await lists(ben, topic, {ada: "owner", ben: "member"})
    return topic


@pytest.mark.parametrize("commit", released.WITH_GROUPS, ids=lambda commit: commit[:7])
async def test_our_removal_erases_nothing_at_an_old_member(commit):
    async with node() as ada, old_node(commit=commit) as ben, node() as eve:
        topic = await remove_unseen(ada, ben, eve)
        await say(ada, topic, b"after")
        for host in (ada, ben):
            await reads(host, topic, b"late", b"after")
            await shows(host, topic, a=LARGE, b=b"ben")


async def test_an_upgrade_brings_back_what_narrow_marks_left_out(tmp_path):
    async with node() as ben, node() as eve:
        async with old_node(data_dir=str(tmp_path)) as ada:
            topic = await remove_unseen(ada, ben, eve)
            await say(ben, topic, b"after")
            await reads(ada, topic, b"after")
            assert await entries(ada, topic) == {}
        async with node(data_dir=str(tmp_path)) as ada:
            await resume(ada, topic, ben)
            await lists(ada, topic, {ada: "owner", ben: "member"})
            await reads(ada, topic, b"late", b"after")
            await shows(ada, topic, a=LARGE, b=b"ben")


async def test_an_old_member_stops_getting_what_it_refuses_until_it_can_take_it():
    async with old_node() as ada, node() as ben, node() as eve:
        topic = await remove_unseen(ada, ben, eve)
        # Ada retries Ben's write, whose successor she refuses, and is complete once it no longer comes.
        await until(partial(is_complete, ada, topic), "the end of the retries", 60)
        assert await bytes_out(ben) // len(LARGE) <= COPIES
        await put(ben, topic, a=b"again")
        await shows(ada, topic, a=b"again", b=b"ben")
        assert (await peer_info(ada, ben.endpoint_id))["faults"] == {}


async def test_an_upgrade_settles_no_doubt_and_an_old_member_stores_the_decision(tmp_path):
    async with old_node() as ben, node() as cem:
        async with old_node(data_dir=str(tmp_path)) as ada, node() as eve:
            topic = await create(ada)
            invitation = await invite(ada, topic, uses=50)
            for host in (eve, ben):
                await enter(host, invitation)
            for host in (ada, eve):
                await pause(host, topic)
            await enter(cem, invitation, ben.address)
            await say(cem, topic, b"cem")
            await reads(ben, topic, b"cem")
            await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)
            await resume(ada, topic, ben)
            await reads(ben, topic)
            await stands(cem, topic, "in_doubt")
            await synced(ada, topic)
        async with node(data_dir=str(tmp_path)) as ada:
            await resume(ada, topic, ben)
            await synced(ada, topic)
            assert await doubts(ada, topic) == [cem.endpoint_id]
            await ada.call("group.confirm", topic_id=topic, endpoint_id=cem.endpoint_id)
            await resume(cem, topic, ada)
            await stands(cem, topic, "active")
            sent = await say(cem, topic, b"back")
            await ada.wait("topic.message", message_id=sent["message_id"], author_seq=1)
            await reads(ada, topic, b"cem", b"back")
            await talks_on(ada, ben, topic)


async def test_an_old_member_stores_an_invitation_through_the_log():
    async with node() as ada, old_node() as ben, node() as cem, node() as eve:
        topic = await create(ada)
        for host in (ben, cem, eve):
            await bring(ada, topic, host)
        await ada.call("group.set_role", topic_id=topic, endpoint_id=eve.endpoint_id, role="admin")
        await lists(eve, topic, {ada: "owner", ben: "member", cem: "member", eve: "admin"})
        await pause(ada, topic)
        await ada.call("group.remove", topic_id=topic, endpoint_id=eve.endpoint_id)
        await resume(eve, topic, ben)
        await eve.call("group.remove", topic_id=topic, endpoint_id=cem.endpoint_id)
        await lists(ben, topic, {ada: "owner", ben: "member", eve: "admin"})
        await resume(ada, topic, ben)
        await until(partial(doubts, ada, topic), "doubt")
        await ada.call("group.confirm", topic_id=topic, endpoint_id=cem.endpoint_id)
        await resume(cem, topic, ada)
        await lists(ben, topic, {ada: "owner", ben: "member", cem: "member"})
        await stands(cem, topic, "active")
        await say(cem, topic, b"back")
        await reads(ben, topic, b"back")
        await talks_on(ada, ben, topic)


async def talks_on(owner, old, topic):
    """The old member takes a record only if it has stored all before it."""
    await owner.call("group.set_role", topic_id=topic, endpoint_id=old.endpoint_id, role="admin")

    async def is_admin():
        return (await roles(old, topic))[old.endpoint_id] == "admin"

    await until(is_admin, "the new role")
    for sender, receiver in ((owner, old), (old, owner)):
        await receiver.wait("topic.message", message_id=(await say(sender, topic, b"on"))["message_id"])
        assert (await peer_info(receiver, sender.endpoint_id))["faults"] == {}
