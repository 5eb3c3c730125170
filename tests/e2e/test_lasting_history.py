"""Histories for ever, cursors, catching up and retraction, as hosts see them."""

import base64
import secrets
import shutil

import pytest

from e2e.hosts import nodes, refused, until
from e2e.test_private_topics import holds, invite, join
from e2e.test_restart import killed
from e2e.test_topic_history import kept
from kits.room_secrets import KEY_HEX
from peers.sidecar import ROOT, node

pytestmark = [pytest.mark.anyio, pytest.mark.virtual]

FOREVER = {"key_hex": KEY_HEX, "history": {"forever": True}}
PUBLIC = {"topic": "garden", "mode": "signed", "history": {}}


async def write(host, topic, payloads):
    sent = []
    for start in range(0, len(payloads), 50):
        sent += await host.publish_batch(
            topic, payloads[start : start + 50], if_isolated="queue", if_busy="wait"
        )
    return [one["message_id"] for one in sent]


async def follow(host, topic, **params):
    if not any(event["type"] == "topic.entry" for event in host.events):
        await host.call("events.subscribe", types=["topic.entry"])
    return (await host.call("topic.follow", topic_id=topic, **params))["cursor"]


async def entries(host, cursor, count):
    async def read():
        found = [one for one in host.events if one["type"] == "topic.entry" and one["cursor"] == cursor]
        return found if len(found) >= count else None

    return await until(read, f"{count} entries")


def texts(found):
    return [base64.b64decode(one["payload_b64"]) for one in found]


def numbered(first, end):
    return [b"%d" % number for number in range(first, end)]


@pytest.mark.long
async def test_a_newcomer_gets_more_than_released_limits_hold_and_is_told_the_end(tmp_path):
    said = numbered(0, 10_500)
    async with (
        node(data_dir=str(tmp_path), config={"limits": {"publish_per_s": 10_000}}) as ada,
        node() as ben,
    ):
        topic = await join(ada, **FOREVER)
        assert (await ada.call("topic.sync", topic_id=topic, timeout_ms=0))["state"] == "alone"
        await write(ada, topic, said)
        await ada.call("topic.leave", topic_id=topic, forget=False)
        await ada.join(topic, history={})
        joined = await ben.call("topic.join", invitation=await invite(ada, topic))
        assert joined["history"] == {
            "hours": None,
            "max_messages": None,
            "max_bytes": 1 << 30,
            "forever": True,
        }
        synced = await ben.call("topic.sync", topic_id=topic)
        assert synced == {
            "state": "synced",
            "complete": True,
            "older": False,
            "messages": len(said),
            "unsent": False,
            "unsent_files": [],
        }
        await ben.wait("topic.synced", complete=True, older=False)
        assert (await ben.wait("topic.syncing"))["expected"] > 10_000
        assert await ben.wait_messages(topic, len(said)) == said[::-1]
        assert texts(await entries(ben, await follow(ben, topic, past=True), len(said))) == said


@pytest.mark.long
async def test_a_saved_position_gives_each_message_once_through_kills(tmp_path):
    async with node() as ada:
        topic = await join(ada, **FOREVER)
        await write(ada, topic, numbered(0, 100))
        async with killed(tmp_path) as ben:
            await ben.call("events.subscribe", types=["topic.entry"])
            joined = await ben.call("topic.join", **FOREVER, bootstrap=[ada.address], follow={"past": True})
            first = (await entries(ben, joined["follow"]["cursor"], 100))[:40]
            await write(ben, topic, [b"own"])
            await ada.publish(topic, b"pointer", keep=False)
            *_, own, pointer = await entries(ben, joined["follow"]["cursor"], 102)
            assert [(one["own"], one["stored"]) for one in (own, pointer)] == [(True, True), (False, False)]
        await write(ada, topic, numbered(100, 150))
        async with killed(tmp_path) as ben:
            await join(ben, **FOREVER, bootstrap=[ada.address])
            await ben.call("topic.sync", topic_id=topic)
            cursor = await follow(ben, topic, after=first[-1]["position"])
            await ada.publish(topic, b"live", if_isolated="queue")
            rest = await entries(ben, cursor, 112)
        assert sorted(texts(first + rest)) == sorted([*numbered(0, 150), b"own", b"live"])
        assert [text for text in texts(first + rest) if text.isdigit()] == numbered(0, 150)


@pytest.mark.long
async def test_a_retracted_text_leaves_every_file_also_of_a_member_who_was_away(tmp_path):
    folders, secret = [tmp_path / name for name in "abk"], b"what I should not have said"
    async with node(data_dir=str(folders[2])) as keeper:
        topic = await join(keeper, **PUBLIC)
        async with node(data_dir=str(folders[0])) as ada:
            await join(ada, **PUBLIC, bootstrap=[keeper.address])
            cursor = await follow(ada, topic)
            _, name, _ = await write(ada, topic, [b"before", secret, b"after"])
            await keeper.wait_messages(topic, 3)
            async with node(data_dir=str(folders[1])) as ben:
                await join(ben, **PUBLIC, bootstrap=[keeper.address])
                await ben.wait_messages(topic, 3)
                await refused(ben, "unknown_message", "topic.retract", topic_id=topic, message_id=name)
            await refused(ada, "unknown_message", "topic.retract", topic_id=topic, message_id="00" * 32)
            assert holds(folders[1], secret)
            for _ in range(2):
                await ada.call("topic.retract", topic_id=topic, message_id=name)
                assert not holds(folders[0], secret)
            assert [(one["kind"], one["message_id"]) for one in await entries(ada, cursor, 4)][3:] == [
                ("retraction", name)
            ]
            await keeper.wait("topic.retracted", message_id=name, author=ada.endpoint_id)
        async with node(data_dir=str(folders[1])) as ben:
            await join(ben, **PUBLIC, bootstrap=[keeper.address])
            await ben.wait("topic.retracted", message_id=name)
            assert await kept(ben, topic) == [b"before", b"after"]

            async def is_erased():
                return not holds(tmp_path, secret)

            await until(is_erased, "erasure")
            assert not [event for event in ben.events + keeper.events if event["type"] == "topic.gap"]


async def test_limits_for_ever_and_their_refusals():
    async with nodes(2) as (ada, ben):
        for history in (
            {"forever": True, "hours": 1},
            {"max_bytes": (64 << 20) + 1},
            {"max_bytes": (1 << 40) + 1},
        ):
            await refused(ada, "invalid_params", "topic.join", key_hex=KEY_HEX, history=history)
        await refused(ada, "invalid_params", "topic.join", **FOREVER, follow={"after": "nonsense"})
        assert (await ada.call("topic.list"))["topics"] == []
        topic = await join(ada, key_hex=KEY_HEX, history={"forever": True, "max_bytes": 1 << 40})
        for change, forever in (({}, True), ({"max_bytes": 2_500}, True), ({"hours": 2}, False)):
            assert (await ada.join(topic, history=change))["history"]["forever"] == forever
        await ada.join(topic, history={"forever": True, "max_bytes": 2_500})
        await write(ada, topic, numbered(0, 9))
        await join(ben, key_hex=KEY_HEX, history={"max_messages": 5}, bootstrap=[ada.address])
        await ben.wait("topic.synced", complete=True, older=True)
        await write(ada, topic, numbered(9, 20))
        assert await kept(ada, topic) == [*numbered(0, 10), b"19"]

        async def warns():
            return "90 % full" in (await ada.call("health.get"))["components"]["storage"]["detail"]

        await until(warns, "warning")


async def test_a_file_of_version_2_opens_whole_and_says_that_it_is_for_ever(tmp_path):
    shutil.copytree(ROOT / "tests/compat/stored/history-2", tmp_path, dirs_exist_ok=True)
    async with node(data_dir=str(tmp_path)) as host:
        joined = await host.call("topic.join", **PUBLIC)
        assert joined["history"]["forever"]
        assert await kept(host, joined["topic_id"]) == [b"first", b"third"]


@pytest.mark.long
async def test_what_is_written_alone_survives_a_kill_right_after_the_answer(tmp_path):
    """Large messages make checkpoints long, during which nothing can be committed."""
    said = []
    for _ in range(3):
        async with killed(tmp_path) as ada:
            topic = await join(ada, **FOREVER, max_message_bytes=256 << 10)
            assert (await ada.call("topic.sync", topic_id=topic, timeout_ms=0))["messages"] == len(said)
            for _ in range(40):
                said.append(secrets.token_bytes(200_000))
                await ada.publish(topic, said[-1], if_isolated="queue", if_busy="wait")
    async with node(data_dir=str(tmp_path)) as ada:
        assert await kept(ada, await join(ada, **FOREVER)) == said
