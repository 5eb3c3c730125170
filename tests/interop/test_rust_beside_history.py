"""A real Rust iroh-gossip node in a topic whose sidecars exchange history."""

import pytest

from e2e.hosts import new_topic, nodes
from kukuri_sidecar.wire.envelope import parse_envelope
from peers.peer import rust_peer

pytestmark = [pytest.mark.interop, pytest.mark.anyio]


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


async def test_a_rust_node_hears_the_live_messages_and_nothing_else() -> None:
    """It would stop reading a stream at the first frame that it does not know."""
    topic = new_topic()
    async with rust_peer() as rust, nodes(2) as (keeper, late):
        await rust.join(topic, [])
        await keeper.join(topic, rust.address, mode="signed", history={})
        await keeper.wait("topic.neighbor_up")
        await keeper.publish(topic, b"before")
        assert parse_envelope(await rust.received(topic)).payload == b"before"
        await late.join(topic, keeper.address, rust.address, mode="signed", history={})
        await late.wait_messages(topic, 1)
        await late.wait("topic.state", neighbors=2)
        for host in (keeper, late):
            await host.publish(topic, host.endpoint_id.encode(), scope="neighbors")
            assert parse_envelope(await rust.received(topic)).payload == host.endpoint_id.encode()
