"""What hosts see of the connection pool, with real processes."""

from contextlib import AsyncExitStack

import anyio
import pytest

from peers.sidecar import node

pytestmark = pytest.mark.anyio

TOPIC = "5a" * 32
KEY = "07" * 32
HELLO = "aGVsbG8="


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.mark.long
async def test_a_connection_to_a_peer_outside_our_only_topic_stays():
    async with node() as alone, node() as outsider:
        await alone.join(TOPIC)
        await alone.call("peer.connect", peer=outsider.address)
        # A Join is given up after 5 s, and a peer without streams was dropped 2 s later.
        await anyio.sleep(8)
        states = [one["state"] for one in alone.events if one["type"] == "peer.state"]
        assert states == ["connecting", "connected"]


@pytest.mark.parametrize("at_once", [1, 2])
@pytest.mark.long
async def test_more_recipients_than_max_peers_get_their_message(at_once):
    async with AsyncExitStack() as stack:
        sender = await stack.enter_async_context(node(config={"max_peers": 3}))
        others = [await stack.enter_async_context(node()) for _ in range(4)]
        for first in range(0, 8, at_once):
            group = (others * 2)[first : first + at_once]
            calls = [
                await sender.send("peer.send", endpoint_id=one.address, payload_b64=HELLO) for one in group
            ]
            for call, one in zip(calls, group, strict=True):
                await one.wait("peer.message", message_id=(await sender.answer(call))["message_id"])


@pytest.mark.parametrize("method", ["peer.send", "peer.connect", "topic.join"])
@pytest.mark.long
async def test_a_fresh_ticket_reaches_a_peer_that_has_restarted_on_another_port(method):
    # The old connection would outlast the test, so no call can succeed by waiting for its end.
    patient = {"connect": {"dead_after_ms": 600_000, "idle_timeout_ms": 600_000}}
    async with node(config=patient) as caller:
        async with node(secret_key_hex=KEY, config=patient) as before:
            await caller.call("peer.send", endpoint_id=before.address, payload_b64=HELLO)
            before.process.kill()
            await before.process.wait()
        async with node(secret_key_hex=KEY) as after:
            if method == "peer.send":
                await caller.call(method, endpoint_id=after.address, payload_b64=HELLO)
                await after.wait("peer.message")
            elif method == "peer.connect":
                connected = await caller.call(method, peer=after.address)
                assert connected["address"] == after.address.partition("@")[2]
            else:
                await after.join(TOPIC)
                await caller.join(TOPIC, after.address)
                await caller.wait("topic.neighbor_up")
