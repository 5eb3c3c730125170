"""Direct paths to peers that are connected through a relay, on the virtual clock."""

from __future__ import annotations

from collections.abc import AsyncIterator
from random import Random

import anyio
import pytest

from kukuri_sidecar.events import PeerStateEvent
from kukuri_sidecar.node.peers.link import Link
from kukuri_sidecar.node.peers.path_upgrades import LOOK_S, REPLACE_AFTER_S
from kukuri_sidecar.wire.addr import PeerHint, SocketAddr
from kukuri_sidecar.wire.gossip_messages import ALPN
from sim.nodes import World, simulated_world, until

pytestmark = pytest.mark.anyio

RELAY, BEHIND_RELAY = "https://relay.example/", SocketAddr("fd15:70a:510b:1::2", 12345)


@pytest.fixture
async def world(rng: Random) -> AsyncIterator[World]:
    async with simulated_world(rng) as world:
        yield world


@pytest.mark.parametrize(("keepalive_s", "silent_s"), [(1, 2.2), (5, 7), (20, 25), (60, 49)])
async def test_the_relay_is_tried_only_after_a_missed_keep_alive(
    world: World, keepalive_s: int, silent_s: float
) -> None:
    connect = {
        "keepalive_interval_ms": 1000 * keepalive_s,
        "dead_after_ms": 60_000,
        "idle_timeout_ms": 60_000,
    }
    ours, theirs = await world.node(connect=connect), await world.node()
    ours.endpoint.relays[RELAY] = BEHIND_RELAY
    await theirs.join()
    await ours.join(PeerHint(theirs.id, theirs.hint.hosts, (RELAY,)))
    await until(ours.neighbors)
    (connection,), tried = ours.endpoint.connections, []
    connection.heard_at, connection.try_addresses = anyio.current_time(), tried.extend
    await anyio.sleep(silent_s - 0.01)
    assert tried == []
    await anyio.sleep(LOOK_S + 0.01)
    assert tried == [BEHIND_RELAY]


async def test_a_plain_node_that_came_through_a_relay_is_dialled_and_the_relay_left(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    """A Rust node then writes on the newest connection, but never closes its streams on the old one."""
    monkeypatch.setattr(Link, "finish", lambda _: None)
    rust, ours = await world.node(), await world.node()
    rust.endpoint.relays[RELAY] = BEHIND_RELAY
    world.net.at[BEHIND_RELAY] = ours.endpoint
    await ours.join()
    await rust.join(PeerHint(ours.id, (), (RELAY,)))
    await until(lambda: ours.neighbors() == rust.neighbors() == 1)
    assert [one.path for one in ours.endpoint.connections] == ["relay"]
    await until(lambda: len(ours.endpoint.connections) == 2, REPLACE_AFTER_S + 2 * LOOK_S)
    for number in range(100):
        ours.publish(b"ours %d" % number)
        rust.publish(b"theirs %d" % number)
        await anyio.sleep(0.1)
    assert [one.path for one in ours.endpoint.connections] == ["direct"]
    assert ours.received == [b"theirs %d" % number for number in range(100)]
    assert rust.received == [b"ours %d" % number for number in range(100)]
    assert ours.neighbors() == rust.neighbors() == 1


async def test_a_connected_peer_is_not_reported_as_connecting_while_it_is_dialled_directly(world):
    theirs, ours = await world.node(), await world.node()
    theirs.endpoint.relays[RELAY] = BEHIND_RELAY
    world.net.at[BEHIND_RELAY] = ours.endpoint
    await ours.join()
    await theirs.join(PeerHint(ours.id, (), (RELAY,)))
    await until(lambda: any(one.path == "direct" for one in ours.endpoint.connections))
    assert {one.state for one in ours.events if isinstance(one, PeerStateEvent)} == {"connected"}


async def test_no_better_path_is_sought_for_a_connection_that_was_replaced(world):
    ours, theirs = await world.node(), await world.node()
    ours.endpoint.relays[RELAY] = BEHIND_RELAY
    world.net.at[BEHIND_RELAY] = theirs.endpoint
    await ours.peers.connect(PeerHint(theirs.id, (), (RELAY,)), 5)
    await anyio.sleep(REPLACE_AFTER_S)
    (spare,), tried = ours.endpoint.connections, []
    spare.try_addresses = tried.append
    await ours.endpoint.dial(theirs.id, [theirs.endpoint.address], ALPN, ours.peers._enter, timeout_s=1)
    assert (spare.path, spare.is_closed) == ("relay", False)
    ours.peers._upgrades.upgrade_all()
    assert tried == []
