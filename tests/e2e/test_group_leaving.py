"""Whoever leaves hands over what it has written, and is heard at once when it comes back."""

import pytest

from e2e.groups import bring, create, entries, invite, lists, pause, put, reads, say, texts
from e2e.hosts import meet, new_topic, refused
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.long]


async def write_much(host, topic):
    """Write more than one outline lists and than a connection takes at once; return what is to stay."""
    said = sorted(b"%d" % one for one in range(40))
    values = {f"k{one}": bytes([one]) * (30_000 if one > 30 else 1) for one in range(40)}
    regretted = await say(host, topic, b"regretted")
    for text in said:
        await say(host, topic, text)
    await host.call("topic.retract", topic_id=topic, message_id=regretted["message_id"])
    for key, value in values.items():
        await put(host, topic, **{key: value})
    return said, values


@pytest.mark.parametrize("how", ["connected", "connecting", "removing itself", "no group"])
async def test_all_that_was_written_has_arrived_when_leaving_is_answered(how):
    async with node() as ada, node() as ben:
        if how == "no group":
            await meet(
                topic := new_topic(), ada, ben, mode="signed", history={}, state={}, max_message_bytes=65_536
            )
        else:
            await bring(ada, topic := await create(ada), ben)
        if how == "connecting":
            await pause(ada, topic)
        written = await write_much(ben, topic)
        if how == "connecting":
            await pause(ben, topic)
            await ada.call("topic.join", topic_id=topic)
            await ben.call("topic.join", topic_id=topic, bootstrap=[ada.address])
        if how == "removing itself":
            assert not (await ben.call("group.remove", topic_id=topic, endpoint_id=ben.endpoint_id))["note"]
        else:
            assert await ben.call("topic.leave", topic_id=topic) == {"state": "left", "reasons": []}
        if how != "no group":
            await lists(ada, topic, {ada: "owner"})
        assert (await texts(ada, topic), await entries(ada, topic)) == written


async def test_leaving_warns_of_unsent_writes_and_of_the_last_admin():
    async with node() as ada, node() as ben:
        await bring(ada, topic := await create(ada), ben)
        await pause(ben, topic)
        await put(ben, topic, only=b"here")
        assert await refused(ben, "last_copy", "topic.leave", topic_id=topic) == {"reasons": ["unsent"]}
        assert await refused(ada, "last_copy", "topic.leave", topic_id=topic) == {"reasons": ["last_admin"]}
        note = (await ben.call("topic.leave", topic_id=topic, discard=True))["note"]
        assert ("lost" in note, "admin" in note) == (True, False)
        note = (await ada.call("topic.leave", topic_id=topic, discard=True))["note"]
        assert ("lost" in note, "admin" in note) == (False, True)


async def test_the_wait_ends_if_the_neighbour_has_no_room():
    async with node() as ada, node() as ben:
        await ada.join(topic := new_topic(), mode="signed", history={"max_messages": 1})
        await ben.join(topic, mode="signed", history={})
        for text in (b"1", b"2"):
            await say(ben, topic, text)
        await ben.join(topic, ada.address)
        await reads(ada, topic, b"2")
        assert await refused(ben, "last_copy", "topic.leave", topic_id=topic) == {"reasons": ["unsent"]}


@pytest.mark.parametrize("how", ["removed", "left"])
async def test_who_comes_back_is_not_held_up_by_a_message_that_never_came(how):
    async with node() as ada, node() as ben:
        await bring(ada, topic := await create(ada), ben)
        await say(ben, topic, b"before")
        await reads(ada, topic, b"before")
        await pause(ada, topic)
        await ada.call("group.remove", topic_id=topic, endpoint_id=ben.endpoint_id)
        await say(ben, topic, b"unaware")
        if how == "left":
            await pause(ben, topic)
            await ben.call("topic.leave", topic_id=topic, discard=True)
        await ada.call("topic.join", topic_id=topic)
        if how == "removed":
            await ben.call("topic.join", topic_id=topic, bootstrap=[ada.address])
            await ben.wait("group.changed", standing="removed")
        await ben.call("topic.join", invitation=await invite(ada, topic))
        await ben.call("group.wait", topic_id=topic)
        sent = await say(ben, topic, b"back")
        # The first message of a session waits for no other.
        await ada.wait("topic.message", message_id=sent["message_id"], author_seq=1)
        await reads(ada, topic, b"before", b"back", *[b"unaware"] * (how == "removed"))
