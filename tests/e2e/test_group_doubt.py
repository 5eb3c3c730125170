"""Removals by members who are not up to date, on real processes: nothing is erased, and nobody vanishes."""

import pytest

from e2e.groups import bring, create, enter, invite, lists, pause, put, reads, say, shows, synced, texts
from e2e.hosts import nodes, refused, until
from e2e.test_clocks import node_ahead
from e2e.test_group_removal import resume
from e2e.test_restart import killed
from peers.sidecar import node

pytestmark = pytest.mark.anyio


async def members(host, topic):
    return await host.call("group.members", topic_id=topic)


async def remove(admin, topic, host, **options):
    await admin.call("group.remove", topic_id=topic, endpoint_id=host.endpoint_id, **options)


async def confirm(admin, topic, host):
    return await admin.call("group.confirm", topic_id=topic, endpoint_id=host.endpoint_id)


async def doubts(host, topic, wanted):
    async def is_so():
        listed = (await members(host, topic))["in_doubt"]
        found = {device: one["reason"] for one in listed for device in one["devices"]}
        return found == {one.endpoint_id: reason for one, reason in wanted.items()}

    await until(is_so, f"the doubts {[*wanted.values()]}")


async def stands(host, topic, standing):
    async def is_so():
        return (await members(host, topic))["standing"] == standing

    await until(is_so, f"the standing {standing}", 30)


async def family(ada, *others):
    topic = await create(ada)
    for host in others:
        await bring(ada, topic, host)
    for host in others:
        await lists(host, topic, {ada: "owner"} | dict.fromkeys(others, "member"))
    return topic


@pytest.mark.virtual
async def test_who_came_by_the_removed_ones_invitation_is_in_doubt_until_confirmed():
    async with nodes(4) as (ada, dan, eve, cem):
        topic = await create(ada)
        invitation = await invite(ada, topic, uses=50)
        for host in (eve, dan):
            await enter(host, invitation)
        await lists(ada, topic, {ada: "owner", dan: "member", eve: "member"})
        for host in (ada, eve):
            await pause(host, topic)
        person = (await enter(cem, invitation, dan.address))["person"]
        await say(cem, topic, b"cem")
        await put(cem, topic, shared=b"cem")
        await reads(dan, topic, b"cem")
        await shows(dan, topic, shared=b"cem")
        await pause(cem, topic)
        await put(cem, topic, only_here=b"cem")
        await remove(ada, topic, eve)
        await resume(ada, topic, dan)
        (asked,) = (await ada.wait("group.doubt"))["in_doubt"]
        assert (asked["person"], asked["reason"]) == (person, "invitation_withdrawn")
        await say(ada, topic, b"after")
        await reads(ada, topic, b"after", b"cem")
        await doubts(dan, topic, {cem: "invitation_withdrawn"})
        await resume(cem, topic, dan)
        await cem.wait("group.changed", standing="in_doubt")
        details = await refused(cem, "in_doubt", "topic.publish", topic_id=topic, payload_b64="")
        assert (details["reason"], await texts(cem, topic)) == ("invitation_withdrawn", [b"cem"])
        await shows(ada, topic, shared=b"cem")
        await refused(dan, "not_permitted", "group.confirm", topic_id=topic, endpoint_id=person)
        await refused(ada, "unknown_member", "group.confirm", topic_id=topic, endpoint_id=eve.endpoint_id)
        assert await confirm(ada, topic, cem) == {"note": None, "notes": []}
        await reads(cem, topic, b"after", b"cem")
        await shows(ada, topic, shared=b"cem", only_here=b"cem")
        assert (await members(cem, topic))["person"] == person


@pytest.mark.long
async def test_whom_only_the_lost_phone_knew_is_listed_also_after_a_restart(tmp_path):
    async with nodes(2) as (phone, ben):
        async with node(data_dir=str(tmp_path)) as laptop:
            topic = await create(laptop)
            await bring(laptop, topic, phone, "device")
            await pause(laptop, topic)
            await bring(phone, topic, ben)
            await say(ben, topic, b"ben")
            await pause(phone, topic)
            await remove(laptop, topic, phone, device_only=True)
            await resume(laptop, topic, ben)
            await ben.wait("group.changed", standing="in_doubt")
            await pause(ben, topic)
        async with node(data_dir=str(tmp_path)) as laptop:
            await doubts(laptop, topic, {ben: "inviter_removed"})
            await confirm(laptop, topic, ben)
            await resume(ben, topic, laptop)
            await reads(laptop, topic, b"ben")


@pytest.mark.long
async def test_what_a_removed_admin_does_unawares_can_be_undone():
    async with nodes(6) as (ada, eve, ben, tablet, dan, zoe):
        topic = await family(ada, eve, ben, dan)
        person = (await bring(ben, topic, tablet, "device"))["person"]
        invitation = await invite(ada, topic, uses=50)
        await ada.call("group.set_role", topic_id=topic, endpoint_id=eve.endpoint_id, role="admin")
        said = await say(ben, topic, b"ben")
        staying = {ada: "owner", ben: "member", tablet: "member", dan: "member"}
        for host in (eve, dan):
            await lists(host, topic, staying | {eve: "admin"})
            await reads(host, topic, b"ben")
        for host in (eve, dan):
            await pause(host, topic)
        await enter(zoe, invitation)
        await say(zoe, topic, b"zoe")
        await reads(ada, topic, b"ben", b"zoe")
        await ada.call("group.set_role", topic_id=topic, endpoint_id=zoe.endpoint_id, role="admin")
        await remove(ada, topic, eve)
        for host in (ada, ben, tablet, zoe):
            await pause(host, topic)
        await remove(eve, topic, ben)
        await eve.call("topic.retract", topic_id=topic, message_id=said["message_id"])
        await resume(dan, topic)
        await resume(eve, topic, dan)
        await reads(dan, topic)
        await resume(ada, topic, dan)
        await doubts(
            ada, topic, {zoe: "invitation_withdrawn"} | dict.fromkeys((ben, tablet), "remover_removed")
        )
        await reads(dan, topic, b"ben", b"zoe")
        await put(tablet, topic, only_here=b"tablet")
        for host, standing in ((ben, "removed"), (tablet, "removed"), (zoe, "in_doubt")):
            await resume(host, topic, ada)
            await stands(host, topic, standing)
        for host in (zoe, ben):
            await confirm(ada, topic, host)
        await lists(dan, topic, staying | {zoe: "admin"})
        await shows(zoe, topic, only_here=b"tablet")
        assert [(await members(host, topic))["person"] for host in (ben, tablet)] == [person, person]
        await doubts(ada, topic, {})


@pytest.mark.long
async def test_the_last_words_of_a_phone_and_of_an_unknown_tablet_outlast_a_stale_remover():
    async with nodes(5) as (ada, ben, tablet, dan, cem):
        topic = await family(ada, ben, dan, cem)
        for host in (ada, dan):
            await pause(host, topic)
        await bring(ben, topic, tablet, "device")
        said = [b"%d" % number for number in range(10)]
        for host, text in zip([ben, tablet] * 5, said, strict=True):
            await say(host, topic, text)
        await put(tablet, topic, key=b"tablet")
        await reads(cem, topic, *said)
        await shows(cem, topic, key=b"tablet")
        for host in (ben, tablet, cem):
            await pause(host, topic)
        await remove(ada, topic, ben, device_only=True)
        await resume(dan, topic)
        await resume(ada, topic, dan)
        await synced(ada, topic)
        await remove(ada, topic, ben)
        await resume(cem, topic, ada)
        for host in (ada, dan, cem):
            await lists(host, topic, {ada: "owner", dan: "member", cem: "member"})
            await reads(host, topic, *said)
            await shows(host, topic, key=b"tablet")


@pytest.mark.long
@pytest.mark.parametrize("small", ["admin", "keeper"])
async def test_who_leaves_keeps_its_messages_whatever_the_limits_of_others(small):
    async with nodes(4) as (ada, ben, dan, keeper):
        topic = await family(ada, ben, dan)
        await bring(ada, topic, keeper, "keeper", history={"max_messages": 10 if small == "keeper" else 99})
        if small == "admin":
            await ada.call("topic.join", topic_id=topic, history={"max_bytes": 2_000})
        await pause(ada, topic)
        said = [b"%d" % number for number in range(30)]
        for text in said:
            await say(ben, topic, text)
        await reads(dan, topic, *said)
        await ben.call("topic.leave", topic_id=topic)
        await lists(keeper, topic, {ada: "owner", dan: "member"})
        await pause(dan, topic)
        await resume(ada, topic, keeper)
        await synced(ada, topic)
        await ada.call("group.set_role", topic_id=topic, endpoint_id=dan.endpoint_id, role="admin")
        await resume(dan, topic, ada)
        await lists(dan, topic, {ada: "owner", dan: "admin"})
        await bring(dan, topic, ben)
        await reads(ben, topic, *said)


@pytest.mark.long
async def test_a_remover_who_is_alone_and_an_hour_slow_keeps_what_she_holds():
    async with node_ahead(-3_600) as ada, nodes(2) as (eve, new):
        topic = await family(ada, eve)
        await say(eve, topic, b"eve")
        await put(eve, topic, key=b"eve")
        await reads(ada, topic, b"eve")
        await shows(ada, topic, key=b"eve")
        await pause(eve, topic)
        await remove(ada, topic, eve)
        await bring(ada, topic, new)
        await reads(new, topic, b"eve")
        await shows(new, topic, key=b"eve")


@pytest.mark.long
async def test_who_has_left_comes_back_by_the_standing_invitation():
    async with nodes(2) as (ada, ben):
        topic = await create(ada)
        invitation, persons = await invite(ada, topic, uses=50), []
        await enter(ben, invitation)
        for way in ("online", "offline", "by removing itself"):
            if way == "offline":
                await pause(ben, topic)
            if way == "by removing itself":
                await remove(ben, topic, ben)
            else:
                await ben.call("topic.leave", topic_id=topic, discard=True)
            if way != "offline":
                await lists(ada, topic, {ada: "owner"})
            seen = await enter(ben, invitation)
            assert (seen["role"], seen["has_person_key"], len(seen["people"])) == ("member", True, 2), way
            persons.append(seen["person"].encode())
            await say(ben, topic, persons[-1])
            await reads(ada, topic, *persons)


@pytest.mark.long
async def test_an_invitation_is_not_spent_until_the_persons_key_is_on_the_disk(tmp_path):
    async with node() as ada:
        topic = await create(ada)
        invitation = await invite(ada, topic)
        async with killed(tmp_path) as ben:
            (tmp_path / "groups.json").mkdir()
            assert not (await ben.call("topic.join", invitation=invitation))["remembered"]
            assert (await ben.call("group.wait", topic_id=topic, timeout_ms=1_500))["standing"] == "waiting"
            assert (await ada.call("group.invitations", topic_id=topic))["invitations"][0]["state"] == "open"
            (tmp_path / "groups.json").rmdir()
            await stands(ben, topic, "active")
        async with node(data_dir=str(tmp_path)) as ben:
            await stands(ben, topic, "active")  # The kill may have come before the log was saved.
            assert (await members(ben, topic))["has_person_key"]
