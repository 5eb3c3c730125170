"""A real Rust iroh-gossip node in a topic whose sidecars use direct messages."""

import pytest

from e2e.direct_calls import to
from e2e.hosts import new_topic, nodes, refused
from peers.peer import rust_peer

pytestmark = [pytest.mark.interop, pytest.mark.anyio]


@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_a_rust_node_takes_none_and_stays_a_neighbour(anyio_backend: str) -> None:
    topic = new_topic()
    async with rust_peer() as rust, nodes(2) as (one, two):
        await rust.join(topic, [])
        for host in (one, two):
            await host.join(topic, rust.address, mode="auto")
            await host.wait("topic.neighbor_up", endpoint_id=rust.endpoint_id)
        assert await refused(one, "unsupported_by_peer", "peer.send", **to(rust)) == {"reason": "plain_iroh"}
        await one.call("peer.connect", peer=two.address)
        await one.call("peer.send", **to(two, b"private"))
        await one.publish(topic, b"public")
        assert await rust.received(topic) == b"public"
        assert not [event for event in one.events if event["type"] == "topic.neighbor_down"]
