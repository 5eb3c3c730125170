"""Released sidecars get nothing of a private topic, neither from a member nor from its profile."""

import pytest

from e2e.hosts import meet, new_topic, peer_info
from peers import released
from peers.sidecar import node

pytestmark = [
    pytest.mark.anyio,
    pytest.mark.long,
    pytest.mark.parametrize("commit", released.WITHOUT_ROOMS, ids=lambda commit: commit[:7]),
]


async def test_a_release_that_opens_the_profile_does_not_join_and_loses_nothing(commit, tmp_path):
    async with node(data_dir=str(tmp_path)) as ours:
        joined = await ours.call("topic.join", topic="staff", password="x", history={}, remember=True)
        await ours.publish(topic := joined["topic_id"], b"hello", if_isolated="queue")
    async with released.node(commit=commit, data_dir=str(tmp_path)) as old:
        assert (await old.call("topic.list"))["topics"] == []
        await old.join(new_topic(), remember=True)  # This makes the release rewrite topics.json.
    async with node(data_dir=str(tmp_path)) as ours:
        assert len((await ours.call("topic.history", topic_id=topic))["messages"]) == 1


async def test_a_release_that_knows_the_id_stays_outside_and_a_neighbour_elsewhere(commit):
    async with released.node(commit=commit) as old, node() as ours:
        await meet(lobby := new_topic(), old, ours)
        topic = (await ours.call("topic.join", key_hex="07" * 32, bootstrap=[old.address]))["topic_id"]
        await old.join(topic, ours.address)
        for host in (ours, old):
            await host.wait("topic.state", topic_id=topic, state="isolated")
        await ours.publish(lobby, b"hello")
        await old.wait_messages(lobby, 1)
        assert {one["topic_id"] for one in old.events if one["type"] == "topic.neighbor_up"} == {lobby}
        assert (await peer_info(old, ours.endpoint_id))["faults"] == {}


@pytest.mark.parametrize("first", ["ours", "released"])
async def test_a_release_and_we_still_find_a_common_topic_on_a_connection(commit, first):
    async with released.node(commit=commit) as old, node() as ours:
        await meet(new_topic(), old, ours)
        topic = new_topic()
        for host in (ours, old) if first == "ours" else (old, ours):
            await host.join(topic)
        await ours.wait("topic.neighbor_up", topic_id=topic)
