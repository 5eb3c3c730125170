"""A stored message that no neighbour takes is answered once it is saved, and otherwise has never existed."""

import json
from base64 import b64decode, b64encode
from contextlib import suppress

import anyio
import pytest

from disk.kit import ALWAYS, Fault, comes_true, kill, room
from e2e.groups import create, reads, say, texts
from e2e.hosts import refusal, refused, until
from peers.sidecar import RpcError, node

pytestmark = pytest.mark.anyio


def message(topic, text):
    return {"topic_id": topic, "payload_b64": b64encode(text).decode(), "if_isolated": "queue"}


async def follow(host, topic):
    await host.call("events.subscribe", types=["topic.entry"])
    await host.call("topic.follow", topic_id=topic)


def followed(host):
    return [
        b64decode(one["payload_b64"])
        for one in host.events
        if one["type"] == "topic.entry" and one["kind"] == "message"
    ]


async def say_once_recovered(host, topic, text):
    async def attempt():
        with suppress(RpcError):
            return await say(host, topic, text)

    await until(attempt, "recovery")


async def stall(disk, host, topic):
    """Keep the storage thread in the checkpoint that follows a retraction."""
    said = await say(host, topic, b"")
    disk.flush_ms = ALWAYS
    await host.send("topic.retract", topic_id=topic, message_id=said["message_id"])
    await comes_true(lambda: disk.flushing, "flush")
    await anyio.sleep(0.2)


async def meet(ada, ben, topic):
    await room(ben, remember=False, bootstrap=[ada.address])
    await ada.wait("topic.neighbor_up", topic_id=topic)


async def test_a_publish_that_fails_on_a_full_disk_is_never_shown_or_sent_and_leaves_no_gap(disk):
    async with disk.node() as ada, node() as ben:
        topic = await room(ada)
        await follow(ada, topic)
        await say(ada, topic, b"before")
        disk.fail(Fault.FULL)
        calls = [await ada.send("topic.publish", **message(topic, b"%d" % at * 3_000)) for at in range(10)]
        for call in calls:
            await refusal(ada, "storage_error", call)
        assert await texts(ada, topic) == [b"before"]
        disk.fail(Fault.NONE)
        await say_once_recovered(ada, topic, b"after")
        await meet(ada, ben, topic)
        await say(ada, topic, b"live")
        said = [b"before", b"after", b"live"]
        assert sorted(await ben.wait_messages(topic, 3)) == sorted(said)
        await reads(ben, topic, *said)
        await comes_true(lambda: followed(ada) == said, "entries")
        assert not [one for one in ben.events if one["type"] == "topic.gap"]
    async with disk.node() as ada:
        assert await texts(ada, topic) == sorted(said)


async def test_every_kind_of_message_fails_and_changes_nothing(disk):
    async with disk.node() as ada:
        group = await create(ada)
        person = (await ada.call("group.members", topic_id=group))["person"]
        target = {"topic_id": group, "message_id": (await say(ada, group, b'{"text":"a"}'))["message_id"]}
        await ada.call("topic.react", **target, emoji="+")

        async def read():
            return [
                (await ada.call("topic.history", topic_id=group, **one))["messages"]
                for one in ({}, {"folded": True}, {"with_person": True})
            ]

        before = await read()
        for method, params in (
            ("group.send_private", {"topic_id": group, "person": person, "payload_b64": "AAAA"}),
            ("topic.edit", target | {"fields": {"text": "b"}}),
            ("topic.react", target | {"emoji": "-"}),
            ("topic.react", target | {"emoji": "+", "on": False}),
            ("topic.retract", target),
        ):
            disk.fail(Fault.WRITE)
            await refused(ada, "storage_error", method, **params)
            assert await read() == before
        disk.fail(Fault.NONE)
    async with disk.node() as ada:
        assert await read() == before


@pytest.mark.parametrize("fails", [False, True])
async def test_a_cancel_and_a_neighbour_during_the_commit_leave_the_answer_true(disk, fails):
    async with disk.node() as ada, node() as ben:
        topic = await room(ada)
        await stall(disk, ada, topic)
        await follow(ada, topic)
        calls = [await ada.send("topic.publish", **message(topic, text)) for text in (b"one", b"two")]
        cancel = {"jsonrpc": "2.0", "method": "$/cancelRequest", "params": {"id": calls[0]}}
        await ada.send_raw(json.dumps(cancel).encode() + b"\n")
        await meet(ada, ben, topic)
        await say(ben, topic, b"hello")
        await ada.wait_messages(topic, 1)
        last = await ada.send("topic.publish", **message(topic, b"three"))
        assert await texts(ada, topic) == await texts(ben, topic) == [b"hello"]
        disk.fail(Fault.WRITE if fails else Fault.NONE)
        disk.flush_ms = 0
        for call in calls:
            await (refusal(ada, "storage_error", call) if fails else ada.answer(call))
        assert (await ada.answer(last))["state"] == "accepted"
        disk.fail(Fault.NONE)
        said = [b"three"] if fails else [b"one", b"two", b"three"]
        # Ben may fetch them before gossip brings them, and fetched messages come newest first.
        assert sorted(await ben.wait_messages(topic, len(said))) == sorted(said)
        for host in (ada, ben):
            await reads(host, topic, b"hello", *said)
        await comes_true(lambda: followed(ada) == [b"hello", *said], "entries")
        assert not [one for one in ben.events if one["type"] == "topic.gap"]


async def test_a_retraction_that_a_message_overtakes_during_its_commit_reaches_everybody(disk):
    async with disk.node() as ada, node() as ben:
        topic = await room(ada)
        name = (await say(ada, topic, b"oops"))["message_id"]
        await stall(disk, ada, await room(ada, "other"))
        await follow(ada, topic)
        call = await ada.send("topic.retract", topic_id=topic, message_id=name)
        await meet(ada, ben, topic)
        await say(ben, topic, b"hello")
        await ada.wait_messages(topic, 1)
        disk.flush_ms = 0
        await ada.answer(call)
        await ada.wait("topic.entry", kind="retraction", message_id=name)
        for host in (ada, ben):
            await reads(host, topic, b"hello")


async def test_sends_in_flight_share_a_commit_and_outlast_a_kill(disk):
    said = [b"%03d" % at for at in range(50)]
    async with disk.node() as ada:
        topic = await room(ada)
        await stall(disk, ada, topic)
        calls = [await ada.send("topic.publish", **message(topic, text)) for text in said]
        assert await texts(ada, topic) == []
        disk.fail(Fault.WRITE, after=ALWAYS)  # This counts the writes.
        disk.flush_ms = 0
        for call in calls:
            await ada.answer(call)
        assert ALWAYS - disk.after < 5 * len(said)  # A commit for each would take over ten.
        await kill(ada)
    async with disk.node() as ada:
        assert await texts(ada, topic) == said
