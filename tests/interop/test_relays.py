"""Rust nodes and sidecars that can only reach each other through a relay: n0's and ours."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import AbstractAsyncContextManager, AsyncExitStack, asynccontextmanager

import anyio
import pytest

from kukuri_sidecar.wire.addr import EndpointAddr
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.ticket import encode_ticket
from peers.iroh_relay import iroh_relay
from peers.peer import rust_peer
from peers.serve import serving
from peers.sidecar import node

pytestmark = [pytest.mark.interop, pytest.mark.anyio]

TOPIC = "7e1b" * 16
PACE_S = 0.02  # between two messages while connections change
Relay = Callable[[], AbstractAsyncContextManager[str]]


@asynccontextmanager
async def our_relay() -> AsyncIterator[str]:
    async with serving("relay") as relay:
        yield f"http://{relay.line['addresses'][0]}/"


@asynccontextmanager
async def their_relay() -> AsyncIterator[str]:
    async with iroh_relay() as relay:
        yield relay.url


@pytest.mark.parametrize("relay", [our_relay, their_relay])
async def test_everybody_reaches_everybody_through_a_relay(relay: Relay) -> None:
    """Rust dials Rust, Rust dials a sidecar and a sidecar dials Rust; no direct path exists."""
    async with AsyncExitStack() as stack:
        url = await stack.enter_async_context(relay())
        config = {"relay": {"mode": "only", "urls": [url]}}
        hub = await stack.enter_async_context(rust_peer(relay=url, relay_only=True))
        assert hub.ready["addresses"] == []
        await hub.join(TOPIC)
        ours = await stack.enter_async_context(node(config=config))
        await ours.join(TOPIC, hub.ticket, mode="auto")
        reached = await ours.wait("peer.state", state="connected", endpoint_id=hub.endpoint_id)
        assert reached["path"] == "relay"
        if (await ours.call("node.info"))["relay_url"] is None:
            await ours.wait("node.changed", relay_url=url)
        ticket = (await ours.call("node.ticket"))["ticket"]
        other = await stack.enter_async_context(rust_peer(relay=url, relay_only=True))
        await other.connect_probe(hub.ticket, timeout_s=10.0)
        await other.join(TOPIC, [ticket])
        dialled = await ours.wait("peer.state", state="connected", endpoint_id=other.endpoint_id)
        assert dialled["path"] == "relay"
        await other.wait("neighbor_up")
        for sender, word in ((other, b"from Rust"), (ours, b"from a sidecar")):
            await sender.publish(TOPIC, word)
            assert await hub.received(TOPIC) == word
        assert await ours.wait_messages(TOPIC, 1) == [b"from Rust"]
        assert await other.received(TOPIC) == b"from a sidecar"


@pytest.mark.parametrize("relay", [our_relay, their_relay])
@pytest.mark.parametrize("has_address", [False, True], ids=["id", "id@host:port"])
async def test_a_rust_node_on_our_relay_is_reached_without_a_record(relay: Relay, has_address: bool) -> None:
    """Upstream kukuri names its peers in these two forms. The address here takes datagrams and is silent."""
    async with (
        relay() as url,
        rust_peer(relay=url, relay_only=True) as rust,
        node(config={"relay": {"urls": [url]}}) as ours,
        await anyio.create_udp_socket(local_host="127.0.0.1") as silent,
    ):
        await rust.join(TOPIC)
        if (await ours.call("node.info"))["relay_url"] is None:
            await ours.wait("node.changed", relay_url=url)
        port = silent.extra(anyio.abc.SocketAttribute.local_port)
        name = f"{rust.endpoint_id}@127.0.0.1:{port}" if has_address else rust.endpoint_id
        assert (await ours.call("peer.connect", peer=name))["path"] == "relay"
        await ours.join(TOPIC, name, mode="auto")
        await ours.wait("topic.state", state="joined")
        await ours.publish(TOPIC, b"by the id alone")
        assert await rust.received(TOPIC) == b"by the id alone"


async def test_a_rust_server_follows_us_to_a_direct_way() -> None:
    """We dial a Rust node through the relay; it announces its direct addresses."""
    async with (
        their_relay() as url,
        rust_peer(relay=url) as rust,
        node(config={"relay": {"urls": [url]}}) as ours,
    ):
        await rust.join(TOPIC)
        ticket = relayed(rust.endpoint_id, url)
        await ours.call("peer.connect", peer=ticket)
        await ours.join(TOPIC, ticket, mode="auto")
        await ours.wait("peer.state", state="connected", endpoint_id=rust.endpoint_id, path="direct")
        await ours.wait("topic.state", state="joined")
        await ours.publish(TOPIC, b"directly")
        assert await rust.received(TOPIC) == b"directly"
        assert (await rust.stats())["connections"]["opened"] == 1


async def test_a_rust_node_that_dialled_us_through_the_relay_is_dialled_directly() -> None:
    """Rust cannot leave the relay path itself, so we dial back.

    No message is lost or delivered twice meanwhile.
    """
    async with (
        their_relay() as url,
        rust_peer(relay=url) as rust,
        node(config={"relay": {"urls": [url]}}) as ours,
    ):
        if (await ours.call("node.info"))["relay_url"] is None:
            await ours.wait("node.changed", relay_url=url)
        await ours.join(TOPIC, mode="auto")
        await rust.join(TOPIC, [relayed(ours.endpoint_id, url)])
        await ours.wait("peer.state", state="connected", endpoint_id=rust.endpoint_id, path="relay")
        await rust.wait("neighbor_up")
        from_us, from_rust = [], []
        with anyio.fail_after(30):
            while [one["side"] for one in (await rust.stats())["connections"]["live"]] != ["server"]:
                from_us.append(b"ours %d" % len(from_us))
                from_rust.append(b"theirs %d" % len(from_rust))
                await ours.publish(TOPIC, from_us[-1])
                await rust.publish(TOPIC, from_rust[-1])
                await anyio.sleep(PACE_S)
        await ours.wait("peer.state", state="connected", endpoint_id=rust.endpoint_id, path="direct")
        assert sorted(await rust.received_many(TOPIC, len(from_us))) == sorted(from_us)
        assert sorted(await ours.wait_messages(TOPIC, len(from_rust))) == sorted(from_rust)


async def test_a_restart_of_the_relay_is_a_pause() -> None:
    async with iroh_relay() as relay:
        url = relay.url
        async with (
            rust_peer(relay=url, relay_only=True) as rust,
            node(config={"relay": {"mode": "only", "urls": [url]}}) as ours,
        ):
            await rust.join(TOPIC)
            await ours.join(TOPIC, rust.ticket, mode="auto")
            await rust.wait("neighbor_up")
            await ours.wait("topic.state", state="joined")
            await relay.kill()
            async with iroh_relay(url.removeprefix("http://").removesuffix("/")):
                await ours.publish(TOPIC, b"after the restart")
                assert await rust.received(TOPIC, within_s=20) == b"after the restart"
                assert (await rust.stats())["connections"]["opened"] == 1


def relayed(endpoint_id: str, url: str) -> str:
    """Return a ticket that names only the relay."""
    return encode_ticket(EndpointAddr(EndpointId.from_hex(endpoint_id), (), (url,)))
