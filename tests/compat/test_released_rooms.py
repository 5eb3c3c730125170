"""The release with rooms and our sidecar share public and private topics, with all that those have."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from compat.rooms_kit import fetch, invite, share, stored
from e2e.hosts import are_neighbors, peer_info, topic_info
from peers import released
from peers.sidecar import Json, Sidecar, node

pytestmark = [pytest.mark.anyio, pytest.mark.long, pytest.mark.parametrize("first", ["ours", "released"])]

TOPICS: list[tuple[str, Json]] = [
    ("public", {"topic": "garden", "mode": "signed"}),
    ("private", {"topic": "staff", "password": "correct horse"}),
    ("private", {"key_hex": bytes(range(32)).hex()}),
]


@asynccontextmanager
async def pair(first: str) -> AsyncIterator[tuple[Sidecar, Sidecar]]:
    async with released.node(commit=released.THIRD) as old, node() as ours:
        yield (ours, old) if first == "ours" else (old, ours)
        for one, other in ((old, ours), (ours, old)):
            assert (await peer_info(one, other.endpoint_id))["faults"] == {}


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
                assert await fetch(one, topic, await share(other, topic, data)) == data
            for host in (ada, ben):
                assert sorted(await stored(host, topic, 3)) == [b"Ada", b"Ben", b"before"]
                assert (await topic_info(host, topic))["invalid"] == 0

            await ben.call("topic.leave", topic_id=topic)
            await ada.wait("topic.member", topic_id=topic, endpoint_id=ben.endpoint_id, change="left")


async def test_the_same_secret_is_the_same_topic_and_both_fill_each_others_history(first: str) -> None:
    async with pair(first) as (ada, ben):
        for _, params in TOPICS:
            for host, word in ((ada, b"Ada"), (ben, b"Ben")):
                topic = (await host.call("topic.join", **params, history={}))["topic_id"]
                await host.publish(topic, word, if_isolated="queue")
            await ada.call("topic.join", **params, bootstrap=[ben.address])
            for host in (ada, ben):
                assert sorted(await stored(host, topic, 2)) == [b"Ada", b"Ben"]


async def test_a_keeper_hands_back_what_it_cannot_read(first: str) -> None:
    async with pair(first) as (member, keeper):
        params = TOPICS[2][1] | {"history": {}}
        topic = (await member.call("topic.join", **params))["topic_id"]
        joined = await keeper.call("topic.join", invitation=await invite(member, topic, "keeper"))
        assert (joined["topic_id"], joined["access"]) == (topic, "keeper")
        await are_neighbors(topic, member, keeper)
        sent = await member.publish(topic, b"confidential", confirm=True)
        await member.wait("topic.published", message_id=sent["message_id"], state="acked")

        await member.call("topic.leave", topic_id=topic)  # This deletes the member's copy.
        await member.call("topic.join", **params, bootstrap=[keeper.address])
        assert await stored(member, topic, 1) == [b"confidential"]
        assert keeper.messages(topic) == []
