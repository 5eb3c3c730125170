"""How long a connection stays, on the virtual clock."""

import anyio
import pytest

from interop import echo
from kukuri_sidecar.errors import LimitReached, Refused
from kukuri_sidecar.events import PeerStateEvent
from kukuri_sidecar.net.connection import NOBODY
from kukuri_sidecar.node.peers.dial_scheduler import MAX_PARALLEL_DIALS
from kukuri_sidecar.node.peers.leases import IDLE_S, LISTENER_IDLE_S
from kukuri_sidecar.node.peers.opinions import Opinion
from kukuri_sidecar.node.peers.pool import MAX_SPARE_CONNECTIONS
from kukuri_sidecar.wire.addr import HostPort, PeerHint
from sim.nodes import TOPIC, simulated_world, until

pytestmark = pytest.mark.anyio


@pytest.fixture
async def world(rng):
    async with simulated_world(rng) as world:
        yield world


def states(node):
    return [one.state for one in node.events if isinstance(one, PeerStateEvent)]


async def lease(node, other, holder="test"):
    node.peers.learn(other.hint, "ticket")
    node.peers.leases.hold(other.id, holder)
    return await node.peers.dial(other.id, 1)


@pytest.mark.parametrize("member", ["caller", "called", "both, in different topics"])
async def test_a_lonely_topic_leaves_the_hosts_connection_alone(world, member):
    a, b = await world.node(), await world.node()
    if member != "called":
        await a.join()
    if member != "caller":
        await b.join(topic_id=type(TOPIC)(bytes(32)))
    await a.peers.connect(b.hint, 1)
    await anyio.sleep(10 * IDLE_S)
    assert (states(a), states(b)) == (["connecting", "connected"], ["connected"])


@pytest.mark.parametrize("leaver", [0, 1])
@pytest.mark.parametrize("dialler", [0, 1])
async def test_the_hosts_connection_outlasts_a_shared_topic(world, dialler, leaver):
    nodes = a, b = await world.node(), await world.node()
    await nodes[1 - dialler].join()
    await nodes[dialler].join(nodes[1 - dialler].hint)
    await until(lambda: a.neighbors() == 1)
    await a.peers.connect(b.hint, 1)
    await nodes[leaver].topics.leave(TOPIC)
    await anyio.sleep(10 * IDLE_S)
    assert a.peers.connection(b.id)
    # If the other side has dialled, it closes what it no longer needs, and we dial once.
    assert states(a).count("disconnected") == dialler


async def test_a_connection_idles_out_after_its_last_lease(world):
    a, b = await world.node(), await world.node()
    connection = await lease(a, b, "one")
    await lease(a, b, "two")
    a.peers.leases.release(b.id, "one")
    await anyio.sleep(3 * IDLE_S)
    a.peers.leases.release(b.id, "two")
    await anyio.sleep(IDLE_S - 0.1)
    assert not connection.is_closed
    await anyio.sleep(0.2)
    assert (a.peers.connected, b.peers.connected) == (0, 0)


async def test_a_connection_that_never_had_a_lease_idles_out(world):
    a, b = await world.node(), await world.node()
    a.peers.learn(b.hint, "ticket")
    a.peers.want(b.id)
    await until(lambda: a.peers.connected)
    assert await until(lambda: not a.peers.connected) == pytest.approx(IDLE_S, rel=0.025)


async def test_a_full_pool_gives_up_an_idle_connection_but_no_leased_one(world):
    a = await world.node(max_peers=2)
    first, second, third = [await world.node() for _ in range(3)]
    await lease(a, first)
    await lease(a, second)
    with pytest.raises(LimitReached):
        await lease(a, third)
    a.peers.leases.release(second.id, "test")
    await lease(a, third)
    assert set(a.peers.links.peers) == {first.id, third.id}


async def echo_server(world, **config):
    server = await world.node(**config)
    server.peers.serve(echo.ALPN, echo.Echo(server.peers))
    return server


async def dial_echo(client, server):
    return await client.endpoint.dial(
        server.id, [server.endpoint.address], echo.ALPN, lambda _: NOBODY, timeout_s=1
    )


async def test_another_protocols_connection_stays_for_its_own_leases_only(world):
    server, client = await echo_server(world), await world.node()
    await server.peers.connect(client.hint, 1)
    connection = await dial_echo(client, server)
    connection.send(0, b"more follows")
    await anyio.sleep(3 * IDLE_S)
    connection.send(0, b"", end=True)
    assert await until(lambda: connection.is_closed) == pytest.approx(LISTENER_IDLE_S, rel=0.025)
    assert server.peers.connected == 1


async def test_blocking_applies_to_every_protocol(world):
    server, client = await echo_server(world), await world.node()
    server.peers.learn(client.hint, "ticket")
    connection = await dial_echo(client, server)
    server.peers.judge(client.id, Opinion(blocked=True))
    assert await until(lambda: connection.is_closed) < 0.1
    with pytest.raises(Refused):
        await dial_echo(client, server)


@pytest.mark.parametrize(
    "count", [MAX_SPARE_CONNECTIONS, MAX_SPARE_CONNECTIONS + 1, MAX_SPARE_CONNECTIONS + 2]
)
async def test_a_peer_has_few_connections_of_one_protocol(world, count):
    server, client = await echo_server(world), await world.node()
    for _ in range(count):
        await dial_echo(client, server)
    await anyio.sleep(0.1)
    assert len(client.endpoint.connections) == min(count, MAX_SPARE_CONNECTIONS + 1)


async def test_connections_of_other_protocols_make_room_for_our_dial(world):
    server, client, friend = await echo_server(world, max_peers=1), await world.node(), await world.node()
    for _ in range(2):
        await dial_echo(client, server)
    await server.peers.connect(friend.hint, 1)
    assert len(server.endpoint.connections) == 1


@pytest.mark.parametrize(("max_peers", "stays"), [(2, True), (1, False)])
async def test_only_a_nearly_full_pool_closes_what_the_peer_dialled(world, max_peers, stays):
    server, client = await world.node(max_peers=max_peers), await world.node()
    connection = await lease(client, server)
    server.peers.leases.release(client.id, "test", lingers=False)
    await anyio.sleep(1)
    assert connection.is_closed is not stays


async def test_a_dial_that_waits_for_a_slot_ends_with_its_lease_or_hurries_for_the_host(world):
    a, unwanted, wanted = [await world.node() for _ in range(3)]
    for number in range(MAX_PARALLEL_DIALS):
        dead = type(a.id)(bytes([100 + number]) * 32)
        a.peers.learn(PeerHint(dead, (HostPort("127.0.0.1", 1 + number),)), "ticket")
        a.peers.want(dead)
    await anyio.sleep(0.1)
    for other in (unwanted, wanted):
        a.peers.learn(other.hint, "ticket")
        a.peers.want(other.id)
    a.peers.leases.release(unwanted.id, "test", lingers=False)
    await a.peers.connect(wanted.hint, 0.1)
    await anyio.sleep(60)
    assert (states(unwanted), states(wanted)) == ([], ["connected"])
