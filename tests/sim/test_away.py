"""Whoever leaves a group is either gone for good, or listed as away."""

from asyncio import gather, sleep

import pytest

from kits.account_kit import events, family, get, group, link, members, sees, shows, start, until
from kukuri_sidecar.errors import Removed
from sim.town.town import in_town


async def away(laptop, topic):
    return {one["person"]: one["role"] for one in await members(laptop, topic, "away")}


async def needs_invitation(laptop):
    async def read():
        return "has left" in (note := (await get(laptop, "rooms"))[0]["note"] or "") or note

    await until(read, True)


async def comes_by_invitation(laptop, owner, topic):
    await laptop.call("topic.join", **await owner.invite(topic))
    assert (await laptop.call("group.wait", topic_id=topic))["role"] == "member"
    await shows(laptop, club="in")
    assert (await get(laptop, "rooms"))[0]["note"] is None


@in_town
async def test_an_admin_with_one_device_returns_only_by_invitation(town):
    ada, ben = await gather(start(town), start(town))
    topic = await group(ben, "club", ada)
    await ben.call("group.set_role", topic_id=topic, endpoint_id=ada.id, role="admin")
    recovery = (await ada.call("account.create"))["recovery"]
    await sleep(1)
    await ada.call("topic.leave", topic_id=topic)
    await sees(ben, topic, [ben])
    await ada.call("account.add", topic_id=topic)
    await sleep(45)
    assert len(await members(ben, topic, "people")) == 1
    assert await away(ben, topic) == {}
    await needs_invitation(ada)
    await link(ada, laptop := await start(town))
    await shows(laptop, club="offered")
    await laptop.call("account.unlock", recovery=recovery)
    await laptop.call("account.add", topic_id=topic)
    await needs_invitation(laptop)
    await comes_by_invitation(ada, ben, topic)
    await sees(ben, topic, [ben], [ada, laptop])


@in_town
async def test_who_can_return_is_away_until_she_does_or_is_removed(town):
    ada, laptop, ben, topic, _ = await family(town)
    person = await members(ada, topic, "person")
    for one in (ada, laptop):
        assert await away(ben, topic) == {}
        await one.call("topic.leave", topic_id=topic)
        await sleep(3)
    assert await away(ben, topic) == {person: "member"}
    await ada.call("account.add", topic_id=topic)
    await sees(ben, topic, [ben], [ada])
    assert await away(ben, topic) == {}
    await sleep(3)
    await ada.call("topic.leave", topic_id=topic)
    await until(lambda: away(ben, topic), {person: "member"})
    ben.events.clear()
    await ben.call("group.remove", topic_id=topic, endpoint_id=person)
    assert events(ben, "group.changed")
    await ada.call("account.add", topic_id=topic)
    await sleep(45)
    assert (len(await members(ben, topic, "people")), await away(ben, topic)) == (1, {})


@in_town
async def test_a_device_that_came_unheard_keeps_its_data_and_is_told_what_to_do(town):
    ada, laptop, ben, cem = await gather(*(start(town) for _ in range(4)))
    topic = await group(ben, "club", ada, cem)
    key = (await ada.call("group.export", topic_id=topic))["recovery"]
    await sleep(6)
    await gather(ada.quit(), cem.quit())
    await laptop.call("topic.join", invitation=key)
    await laptop.call("group.wait", topic_id=topic)
    await laptop.call("account.create")
    await laptop.say(topic, b"mine")
    await gather(laptop.quit(), ben.quit())
    await gather(ada.start(), cem.start())
    await sleep(15)
    await ada.call("topic.leave", topic_id=topic)
    await gather(laptop.start(), ben.start())
    await needs_invitation(laptop)
    with pytest.raises(Removed, match="person has left"):
        await laptop.say(topic, b"more")
    assert len((await laptop.call("topic.history", topic_id=topic))["messages"]) == 1
    await sees(ben, topic, [ben], [cem])
    await comes_by_invitation(laptop, ben, topic)
