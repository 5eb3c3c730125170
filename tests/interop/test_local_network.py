"""Machines on one link without internet access: sidecars and Rust nodes find each other by multicast."""

from __future__ import annotations

import secrets
import time
from contextlib import suppress

import anyio
import pytest

from kukuri_sidecar.node.rendezvous.local_network import GUESS_AFTER_S
from peers.lan import lan
from peers.peer import PeerError, rust_peer
from peers.sidecar import Json, RpcError, Sidecar, node

pytestmark = [
    pytest.mark.interop,
    pytest.mark.net,
    pytest.mark.anyio,
    pytest.mark.needs("lab"),
]

TOPIC = "a table"
LOCAL_ONLY: Json = {"net": {}, "enable_dht": False, "enable_local": True}


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


async def message_after(sender: Sidecar, receiver: Sidecar, topic_id: str) -> float:
    """Publish until a message arrives; return the seconds that it took."""
    start, before = time.monotonic(), len(receiver.messages(topic_id))
    while len(receiver.messages(topic_id)) == before:
        assert time.monotonic() - start < 30
        word = secrets.token_hex(8)  # new content each time: identical messages are delivered only once
        with suppress(RpcError):  # no_neighbors
            await sender.call("topic.publish", topic_id=topic_id, payload_b64=word)
        with anyio.move_on_after(0.1):
            await receiver.wait_messages(topic_id, before + 1)
    return time.monotonic() - start


async def test_two_laptops_on_a_table_meet_by_the_topics_name() -> None:
    """No DHT, no internet, no ticket; `make table` prints the time for the frozen binary."""
    with lan("a", "b") as room:
        async with node(config=LOCAL_ONLY, prefix=room["a"].prefix) as a:
            await a.call("topic.join", topic=TOPIC)
            start = time.monotonic()
            async with node(config=LOCAL_ONLY, prefix=room["b"].prefix) as b:
                began = time.monotonic()
                topic_id = (await b.call("topic.join", topic=TOPIC))["topic_id"]
                await b.wait("topic.neighbor_up", endpoint_id=a.endpoint_id)
                now = time.monotonic()
                print(f"neighbour {now - start:.2f} s after exec, {now - began:.2f} s after the start")
                await a.wait("topic.neighbor_up", endpoint_id=b.endpoint_id)
                await message_after(a, b, topic_id)
                await message_after(b, a, topic_id)
                assert (await b.call("node.info"))["online"] == "local_only"
            await a.wait("topic.neighbor_down")


def hosts(told: Json) -> set[str]:
    """Return the host's addresses without ports."""
    return {row["address"].rpartition(":")[0] for row in told["addresses"]}


async def test_whoever_moves_goes_on_talking() -> None:
    """A peer changes its addresses while it is connected.

    When the dialling side moves, the connection migrates. When the other side moves, it dials again, here
    after 5 s: a new connection that comes earlier could be mistaken for one of two simultaneous dials.
    """
    with lan("a", "b") as room:
        async with (
            node(config=LOCAL_ONLY, prefix=room["a"].prefix) as a,
            node(config=LOCAL_ONLY, prefix=room["b"].prefix) as b,
        ):
            await a.call("peer.connect", peer=b.endpoint_id)
            for host in (a, b):
                topic_id = (await host.call("topic.join", topic=TOPIC))["topic_id"]
            for host in (a, b):
                await host.wait("topic.neighbor_up")
                await host.wait("node.changed")
                await host.wait("discovery.published")
            for name, mover, other, number in (("a", a, b, 77), ("b", b, a, 78)):
                room[name].move(number)
                took = await message_after(mover, other, topic_id)
                back = await message_after(other, mover, topic_id)
                own = {f"10.77.0.{number}", f"[fd77::{number}]"}
                changed = await mover.wait("node.changed")
                while hosts(changed) != own:  # on a busy machine the second address may appear much later
                    changed = await mover.wait("node.changed")
                published = await mover.wait("discovery.published", sink="local", ok=True)
                while published["ts_ms"] < changed["ts_ms"]:
                    published = await mover.wait("discovery.published", sink="local", ok=True)
                print(
                    f"{name} moved: heard after {took:.2f} s, hears {back:.2f} s later;"
                    f" published {published['ts_ms'] - changed['ts_ms']} ms after it was noticed"
                )
                assert hosts(await other.call("discovery.resolve", endpoint_id=mover.endpoint_id)) == own


async def test_a_rust_node_and_a_sidecar_dial_each_other_by_id_alone() -> None:
    with lan("a", "b") as room:
        room["b"].route_groups()
        async with node(config=LOCAL_ONLY, prefix=room["a"].prefix) as ours:
            bind = f"{room['b'].address}:0"
            async with rust_peer(bind=bind, mdns=True, prefix=room["b"].prefix) as theirs:
                probe = await theirs.connect_probe(ours.endpoint_id)
                assert probe["peer"] == ours.endpoint_id
                answer = await ours.call("peer.connect", peer=theirs.endpoint_id)
                assert answer["address"] == theirs.ready["addresses"][0]
                found = await ours.call(
                    "discovery.resolve", endpoint_id=theirs.endpoint_id, sources=["local"]
                )
                assert [row["address"] for row in found["addresses"]] == theirs.ready["addresses"]
                with pytest.raises(RpcError, match="no_addresses"):
                    await ours.call("discovery.resolve", endpoint_id="ab" * 32, sources=["local"])


async def test_a_sidecar_without_anybody_asks_a_rust_node_for_its_topic() -> None:
    with lan("a", "b", "c") as room:
        room["b"].route_groups()
        room["c"].route_groups()
        async with node(
            config={**LOCAL_ONLY, "local": {"probe_iroh_nodes": True}}, prefix=room["a"].prefix
        ) as ours:
            topic_id = (await ours.call("topic.join", topic=TOPIC))["topic_id"]
            inside = rust_peer(bind=f"{room['b'].address}:0", mdns=True, prefix=room["b"].prefix)
            outside = rust_peer(bind=f"{room['c'].address}:0", mdns=True, prefix=room["c"].prefix)
            async with outside as stranger, inside as member:
                await member.join(topic_id)
                await ours.wait("topic.neighbor_up", endpoint_id=member.endpoint_id, timeout_s=30)
                # The Rust node outside the topic was asked at most once, and then left alone.
                with anyio.move_on_after(10):
                    await stranger.wait("connection_down", within_s=20)
                assert len(stranger.seen("connection_up")) <= 1


@pytest.mark.parametrize(("probes", "more"), [(False, {}), (True, {"rendezvous": {"secret_b64": "eA=="}})])
async def test_a_rust_node_nearby_is_told_no_topic_id_unasked(probes: bool, more: Json) -> None:
    with lan("a", "b") as room:
        room["b"].route_groups()
        async with (
            node(
                config={**LOCAL_ONLY, "local": {"probe_iroh_nodes": probes}}, prefix=room["a"].prefix
            ) as ours,
            rust_peer(bind=f"{room['b'].address}:0", mdns=True, prefix=room["b"].prefix) as stranger,
        ):
            await ours.call("topic.join", topic=TOPIC, **more)
            await ours.call("discovery.resolve", endpoint_id=stranger.endpoint_id, sources=["local"])
            await anyio.sleep(2 * GUESS_AFTER_S)
            assert stranger.seen("connection_up") == []


async def test_switched_off_we_are_neither_heard_nor_found() -> None:
    with lan("a", "b") as room:
        room["b"].route_groups()
        silent = {**LOCAL_ONLY, "enable_local": False}
        async with node(config=silent, prefix=room["a"].prefix) as ours:
            await ours.call("topic.join", topic=TOPIC)
            async with rust_peer(bind=f"{room['b'].address}:0", mdns=True, prefix=room["b"].prefix) as theirs:
                with pytest.raises(PeerError):
                    await theirs.connect_probe(ours.endpoint_id, timeout_s=3)
