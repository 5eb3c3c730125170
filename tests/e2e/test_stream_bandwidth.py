"""Streams keep to `bandwidth`. Only least times are asserted, which a busy machine cannot break."""

from random import Random

import anyio
import pytest

from e2e.groups import bring, create
from kits.stream_kit import local
from peers.sidecar import node

pytestmark = pytest.mark.anyio
CAP = 1_000_000


@pytest.mark.parametrize("field", ["up_bytes_per_s", "down_bytes_per_s"])
async def test_open_streams_share_a_new_cap_with_messages_until_it_is_lifted(field):
    async with node() as ada, node() as ben, local() as web, anyio.create_task_group() as tasks:
        topic = await create(ada)
        await bring(ada, topic, ben)
        await ada.call("stream.listen", topic_id=topic, alpn="web", **web.place)
        door = await ben.call("stream.forward", topic_id=topic, alpn="web", peer=ada.endpoint_id)
        pairs = [await web.pair(door) for _ in range(2)]
        capped = ada if field.startswith("up") else ben
        await capped.call("config.set", patch={"bandwidth": {field: CAP}})
        data, part, begun = Random(1).randbytes(5 * CAP), CAP // 2, anyio.current_time()
        for _, server in pairs:
            tasks.start_soon(lambda server=server: server.send(data, end=True))
        for client, _ in pairs:
            assert await client.read(part) == data[:part]
        assert anyio.current_time() - begun > 0.7
        await ada.publish(topic, b"hello")
        await ben.wait("topic.message")
        (forward,) = (await ben.call("stream.list"))["streams"]
        arrived = sum(one["bytes_in"] for one in forward["connections"])
        assert arrived < CAP * (anyio.current_time() - begun) + 800_000  # The first windows are free.
        for cap in (20_000, 0):  # At the first, the rest would take minutes.
            await capped.call("config.set", patch={"bandwidth": {field: cap}})
        for client, _ in pairs:
            assert await client.read() == data[part:]
