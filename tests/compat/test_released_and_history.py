"""The released sidecar shares a topic and a profile with one that keeps history."""

from pathlib import Path

import pytest

from e2e.hosts import meet, new_topic, peer_info, topic_info
from peers import released
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.long]


async def test_the_release_notices_nothing(tmp_path: Path) -> None:
    topic = new_topic()
    async with released.node() as old, node(data_dir=str(tmp_path)) as ours:
        await ours.join(topic, mode="signed", history={}, remember=True)
        await meet(topic, old, ours, mode="signed")
        for sender, receiver in ((old, ours), (ours, old)):
            await sender.publish(topic, b"hello")
            await receiver.wait_messages(topic, 1)
        assert (await peer_info(old, ours.endpoint_id))["faults"] == {}
        assert (await topic_info(old, topic))["invalid"] == 0
    async with released.node(data_dir=str(tmp_path)) as old:
        assert (await topic_info(old, topic))["mode"] == "signed"
        await old.join(new_topic(), remember=True)  # This makes the release rewrite topics.json.
    async with node(data_dir=str(tmp_path)) as ours:
        assert len((await ours.call("topic.history", topic_id=topic))["messages"]) == 2
