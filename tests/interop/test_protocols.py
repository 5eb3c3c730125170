"""A new protocol plugs into the pool with one file and one line, and a real iroh endpoint talks to it."""

import anyio
import pytest

from interop import echo
from kukuri_sidecar.assembly.node import Node
from kukuri_sidecar.assembly.startup import NodeOptions
from kukuri_sidecar.events import NeighborUpEvent, PeerStateEvent, TopicMessageEvent
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.wire.ids import TopicId
from peers.peer import DEADLINE_S, PeerError, rust_peer
from peers.sidecar import LOOPBACK

pytestmark = [pytest.mark.interop, pytest.mark.anyio]

TOPIC = TopicId(b"t" * 32)


@pytest.fixture
def anyio_backend():
    return "asyncio"


async def test_an_iroh_endpoint_uses_an_echo_protocol_while_gossip_goes_on():
    events = []

    def of(kind):
        return [event for event in events if isinstance(event, kind)]

    node = await Node.open(NodeOptions(ephemeral=True, config=LOOPBACK), events.append)
    node.peers.serve(echo.ALPN, echo.Echo(node.peers))
    async with anyio.create_task_group() as tasks, rust_peer() as rust:
        await tasks.start(node.run)
        address = f"{node.endpoint_id.hex()}@{node.endpoint.bound[0]}"
        await node.topics.join(JoinRequest(TOPIC, None, (), Mode.RAW, None))
        await rust.join(TOPIC.hex(), [address])
        await rust.wait("neighbor_up")
        said = [b"%d" % number for number in range(6)]
        for payload in said:
            await rust.publish(TOPIC.hex(), b"rust " + payload)
            text = payload.decode() * 400_000  # more than the stream's window
            assert (await rust.connect_probe(address, echo.ALPN, say=text))["heard"] == text
            node.topics.publish(
                TOPIC, payload, neighbors_only=False, queue=False, queue_ttl_s=None, confirm=False
            )
        assert await rust.received_many(TOPIC.hex(), len(said)) == said
        with anyio.fail_after(DEADLINE_S):
            while len(of(TopicMessageEvent)) < len(said):  # noqa: ASYNC110
                await anyio.sleep(0.01)
        assert [one.payload_b64 for one in of(TopicMessageEvent)] == [b"rust " + one for one in said]
        assert (len(of(NeighborUpEvent)), [one.state for one in of(PeerStateEvent)]) == (1, ["connected"])
        with pytest.raises(PeerError):
            await rust.connect_probe(address, "/unknown/1")
        await node.shutdown(1.0)
        tasks.cancel_scope.cancel()


async def test_an_iroh_endpoint_shares_our_channel_binding_and_is_sent_no_byte():
    node = await Node.open(NodeOptions(ephemeral=True, config=LOOPBACK), lambda _: None)
    async with anyio.create_task_group() as tasks, rust_peer() as rust:
        await tasks.start(node.run)
        await node.topics.join(JoinRequest(TOPIC, None, (), None, None))
        probe = await rust.connect_probe(f"{node.endpoint_id.hex()}@{node.endpoint.bound[0]}", hold_s=60)
        with anyio.fail_after(DEADLINE_S):
            while not node.peers.connected:  # noqa: ASYNC110
                await anyio.sleep(0.01)
        (connection,) = node.endpoint.connections
        assert connection.binding == bytes(probe["binding"])
        await node.topics.join(JoinRequest(TopicId(b"u" * 32), None, (), None, None))
        await anyio.sleep(1.5)  # A new candidate gets its Join within a second.
        assert (node.peers.links.traffic.bytes_out, connection.is_closed) == (0, False)
        await node.shutdown(1.0)
        tasks.cancel_scope.cancel()
