"""The last release and we share public and private topics, with history, state, presence and files."""

import pytest

from compat.kit import both_ways, pair
from e2e.groups import invite, put, reads, shows
from e2e.hosts import are_neighbors, topic_info
from e2e.kept_files import add, fetch
from kits.room_secrets import PASSWORD
from peers.sidecar import Json

pytestmark = [pytest.mark.anyio, pytest.mark.long, both_ways]

TOPICS: list[tuple[str, Json]] = [
    ("public", {"topic": "garden", "mode": "signed"}),
    ("private", {"topic": "staff", "password": PASSWORD}),
    ("private", {"key_hex": bytes(range(32)).hex()}),
]


@pytest.mark.last_release
async def test_an_invited_member_gets_history_presence_messages_and_files(first: str) -> None:
    async with pair(first) as (ada, ben):
        for number, (access, params) in enumerate(TOPICS):
            joined = await ada.call("topic.join", **params, history={}, presence={"state": {"name": "Ada"}})
            await ada.publish(topic := joined["topic_id"], b"before", if_isolated="queue")
            invitation = await invite(ada, topic)
            guest = await ben.call("topic.join", invitation=invitation, presence={"state": {"name": "Ben"}})
            assert (guest["topic_id"], guest["access"], guest["name"]) == (topic, access, joined["name"])
            assert await ben.wait_messages(topic, 1) == [b"before"]

            for one, other, name in ((ada, ben, "Ben"), (ben, ada, "Ada")):
                await one.wait("topic.member", topic_id=topic, state={"name": name})
                sent = await other.publish(topic, name.encode(), if_isolated="queue")
                await one.wait("topic.message", message_id=sent["message_id"], author=other.endpoint_id)
                data = f"file {number} of {name}".encode() * 2_000
                assert await fetch(one, topic, await add(other, topic, data)) == data
            for host in (ada, ben):
                await reads(host, topic, b"Ada", b"Ben", b"before")
                assert (await topic_info(host, topic))["invalid"] == 0

            await ben.call("topic.leave", topic_id=topic)
            await ada.wait("topic.member", topic_id=topic, endpoint_id=ben.endpoint_id, change="left")


async def test_the_same_secret_is_the_same_topic_and_both_fill_each_others_history_and_state(
    first: str,
) -> None:
    async with pair(first) as (ada, ben):
        for _, params in TOPICS:
            for host, word in ((ada, b"Ada"), (ben, b"Ben")):
                topic = (await host.call("topic.join", **params, history={}, state={}))["topic_id"]
                await host.publish(topic, word, if_isolated="queue")
                await put(host, topic, **{word.decode(): word})
            await ada.call("topic.join", **params, bootstrap=[ben.address])
            for host in (ada, ben):
                await reads(host, topic, b"Ada", b"Ben")
                await shows(host, topic, Ada=b"Ada", Ben=b"Ben")


async def test_a_keeper_hands_back_what_it_cannot_read(first: str) -> None:
    async with pair(first) as (member, keeper):
        params = TOPICS[2][1] | {"history": {}}
        topic = (await member.call("topic.join", **params))["topic_id"]
        joined = await keeper.call("topic.join", invitation=await invite(member, topic, role="keeper"))
        assert (joined["topic_id"], joined["access"]) == (topic, "keeper")
        await are_neighbors(topic, member, keeper)
        sent = await member.publish(topic, b"confidential", confirm=True)
        await member.wait("topic.published", message_id=sent["message_id"], state="acked")

        await member.call("topic.leave", topic_id=topic)  # This deletes the member's copy.
        await member.call("topic.join", **params, bootstrap=[keeper.address])
        await reads(member, topic, b"confidential")
        assert keeper.messages(topic) == []


@pytest.mark.last_release
async def test_members_who_name_no_mode_talk_in_both_directions(first: str) -> None:
    async with pair(first) as (ada, ben):
        topic = (await ada.call("topic.join", topic="garden"))["topic_id"]
        await ben.call("topic.join", topic="garden", bootstrap=[ada.address])
        assert {(await topic_info(host, topic))["mode"] for host in (ada, ben)} == {"auto", "signed"}
        await are_neighbors(topic, ada, ben)
        for one, other, name in ((ada, ben, "Ada"), (ben, ada, "Ben")):
            # The release signs a repeat, and we send a burst in batches.
            words = [name.encode()] * 2 + [f"{name} {number}".encode() for number in range(198)]
            for start in range(0, len(words), 50):
                await one.publish_batch(topic, words[start : start + 50])
            assert sorted(await other.wait_messages(topic, len(words))) == sorted(words)
        for host in (ada, ben):
            assert not {"topic.gap", "topic.invalid", "topic.mismatch"} & {one["type"] for one in host.events}
