"""A leave gathers the right facts for its rules, waits as long as it says, and changes nothing too early."""

from asyncio import create_task, sleep

import pytest

from kits.account_kit import get, group, link, shows
from kits.leave_kit import crowd_out, joined, laptops, post, reasons
from kits.move_kit import add
from kits.named_rows import table
from kukuri_sidecar.errors import LastCopy, NotPermitted, Removed, UnknownTopic
from sim.town.internet import Line
from sim.town.town import in_town


async def square(laptop):
    return await laptop.join(topic="square", history={"forever": True})


def cursors(laptop, topic):
    followed = laptop.sidecar.node.history.following.topics.get(bytes.fromhex(topic))
    return [one.name for one in followed.cursors.values()] if followed else []


@table(
    "names, params, state, staying",
    {
        "the only window leaves": (["a/1"], {"cursor_prefix": "a/"}, "left", []),
        "one of two windows leaves": (["a/1", "b/1"], {"cursor_prefix": "a/"}, "joined", ["b/1"]),
        "the application leaves": (["a/1"], {}, "left", []),
        "the only window pauses": (["a/1"], {"cursor_prefix": "a/", "forget": False}, "paused", []),
        "the application pauses": (["a/1"], {"forget": False}, "paused", ["a/1"]),
    },
)
@in_town
async def test_a_topic_is_erased_only_when_its_last_window_leaves(town, names, params, state, staying):
    (ada,) = await laptops(town, 1)
    topic = await group(ada, "diary")
    await post(ada, topic)
    for name in names:
        await ada.call("topic.follow", topic_id=topic, name=name)
    before = (await joined(ada))[topic]
    dry = await ada.call("topic.leave", topic_id=topic, dry_run=True, **params)
    assert (dry["state"], cursors(ada, topic)) == (before, names)
    assert ("notes" in dry, "last_reader" in dry["reasons"]) == 2 * (state == "left",)
    result = await ada.call("topic.leave", topic_id=topic, discard=state == "left", **params)
    assert result == dry | {"state": before if state == "joined" else state}
    assert (topic in await joined(ada), cursors(ada, topic)) == (state != "left", staying)


@pytest.mark.parametrize("dry_run", [False, True])
@in_town
async def test_the_accounts_own_group_and_a_topic_that_is_not_joined_are_unknown(town, dry_run):
    (ada,) = await laptops(town, 1)
    topic = await square(ada)
    await crowd_out(ada, topic)
    await ada.call("account.create")
    for unknown, forget in ((ada.sidecar.node.topics.hidden.hex(), True), ("ab" * 32, True), (topic, False)):
        with pytest.raises(UnknownTopic):
            await ada.call("topic.leave", topic_id=unknown, forget=forget, discard=True, dry_run=dry_run)
    assert await reasons(ada, topic) == []


@in_town
async def test_a_refused_leave_does_not_decline_a_group_of_the_account(town):
    (ada,) = await laptops(town, 1)
    topic = await group(ada, "diary")
    await post(ada, topic)
    await ada.call("account.create")
    await shows(ada, diary="in")
    await crowd_out(ada, topic)
    before = await get(ada, "rooms")
    for dry_run in (True, False):
        with pytest.raises(UnknownTopic):
            await ada.call("topic.leave", topic_id=topic, forget=False, dry_run=dry_run)
    assert "last_reader" in await reasons(ada, topic)
    assert await get(ada, "rooms") == before
    await ada.call("topic.leave", topic_id=topic, discard=True)
    assert await get(ada, "rooms") != before
    assert not list(ada._profile.glob(f"*{topic}*"))


@in_town
async def test_the_account_holds_the_owners_key_of_a_group_that_is_not_joined(town):
    ada, laptop, ben = await laptops(town, 3)
    await ada.call("account.create")
    await link(ada, laptop)
    await laptop.call("config.set", patch={"limits": {"topics": 1}})
    await square(laptop)  # So that it gets the key, but does not enter the group.
    topic = await group(ada, "club", ben)
    await sleep(5)
    await crowd_out(ada, topic)
    assert await reasons(ada, topic) == []


@in_town
async def test_the_files_of_a_public_topic_count_only_if_they_are_removed(town):
    (ada,) = await laptops(town, 1)
    topic = await square(ada)
    await post(ada, topic, await add(ada, topic, b"a picture"))
    assert await reasons(ada, topic) == ["unsent"]
    assert await reasons(ada, topic, remove_blobs=True) == ["unsent", "files"]
    await ada.call("topic.leave", topic_id=topic, discard=True)
    assert len((await ada.call("blob.list"))["blobs"]) == 1


@table(
    "method, size_bytes, is_warned",
    {
        "a dry run waits for a small file": ("topic.leave", 5_000, False),
        "only the leave waits for a large one": ("topic.leave", 150_000, True),
        "and so does a removal": ("group.remove", 150_000, True),
    },
)
@in_town
async def test_how_long_files_are_handed_over(town, method, size_bytes, is_warned):
    ada, ben = await laptops(town, 2, line=Line(up_kbit=200))
    topic = await group(ada, "club", ben)
    await sleep(5)
    await post(ben, topic, await add(ben, topic, town.rng.randbytes(size_bytes)))
    params = {"topic_id": topic} | ({"endpoint_id": ben.id} if method == "group.remove" else {})
    assert ("files" in (await ben.call(method, dry_run=True, **params))["reasons"]) == is_warned
    assert (await ben.call(method, **params))["reasons"] == []


@in_town
async def test_removing_oneself_needs_the_right_to_it_before_anything_is_weighed(town):
    ada, ben, phone = await laptops(town, 3)
    topic = await group(ada, "club", ben)
    made = await ben.call("topic.invite", topic_id=topic, role="device")
    await phone.call("topic.join", invitation=made["invitation"])
    await phone.call("group.wait", topic_id=topic)
    for one in (ada, ben):
        await one.quit()
    await post(phone, topic)
    with pytest.raises(NotPermitted):
        await phone.call("group.remove", topic_id=topic, endpoint_id=phone.id)
    params = {"endpoint_id": phone.id, "device_only": True}
    assert await reasons(phone, topic, "group.remove", **params) == ["unsent"]
    with pytest.raises(LastCopy, match="stay in the topic"):
        await phone.call("group.remove", topic_id=topic, **params)
    result = await phone.call("group.remove", topic_id=topic, discard=True, **params)
    assert result["reasons"] == ["unsent"]
    assert "writes_unconfirmed" in [one["code"] for one in result["notes"]]


@in_town
async def test_a_device_that_is_removed_while_it_removes_itself_is_told_so(town):
    ada, ben = await laptops(town, 2)
    topic = await group(ada, "club", ben)
    await sleep(2)
    ben.router.is_up = False
    await post(ben, topic)
    removing = create_task(ben.call("group.remove", topic_id=topic, endpoint_id=ben.id))
    await ada.call("group.remove", topic_id=topic, endpoint_id=ben.id)
    ben.router.is_up = True
    with pytest.raises(Removed):
        await removing
    with pytest.raises(LastCopy, match="get back in"):
        await ben.call("topic.leave", topic_id=topic)
    await crowd_out(ben, topic)
    assert await reasons(ben, topic) == ["unsent"]
