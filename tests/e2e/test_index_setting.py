"""The `index` of a group on real processes."""

import pytest

from e2e import groups
from peers.sidecar import named, node

pytestmark = [pytest.mark.anyio, pytest.mark.long]


async def indexed(host):
    return (await host.call("topic.list"))["topics"][0]["index"]


async def test_an_index_is_remembered_and_stays_on_its_node(tmp_path):
    async with node(data_dir=named(tmp_path)) as ada, node() as ben:
        topic = (await ada.call("group.create", name="club", index=["channel", "channel"]))["topic_id"]
        await groups.say(ada, topic, b'{"channel":"dogs"}')
        await groups.bring(ada, topic, ben)
        assert await indexed(ben) == []
    async with node(data_dir=named(tmp_path)) as ada:
        await ada.call("topic.join", topic_id=topic)
        assert await indexed(ada) == ["channel"]
        assert await ada.call("topic.count", topic_id=topic, where={"channel": "dogs"}) == {"count": 1}
        await ada.call("topic.leave", topic_id=topic, discard=True)
        assert not list(tmp_path.glob("history-*"))
