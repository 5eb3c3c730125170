"""A sidecar behind a real router, which opens a port for it by PCP, NAT-PMP or UPnP."""

from __future__ import annotations

import socket
import time
from random import Random

import pytest

from e2e.hosts import ended, until
from kukuri_sidecar.node.reachability.port_mapping import ROUTER_PORT
from kukuri_sidecar.proto.port_lease import PortLease
from kukuri_sidecar.wire.addr import SocketAddr
from lab.router import HOME, LAN, WAN, WORLD, Home, home, needs_router
from lab.wire import inside
from peers.dht_server import dht_server
from peers.sidecar import Sidecar, node

pytestmark = [pytest.mark.anyio, pytest.mark.net, needs_router]

OPEN = {"net": {"bind_v6": None}}
LEASE_S = 121  # the most that the router gives here; that of Debian 13 accepts no lower limit
BY_PCP = {"enable_natpmp": "yes", "min_lifetime": 5, "max_lifetime": LEASE_S}
KNOWS_NO_PCP = bytes.fromhex("00 00 0001 00000001")  # RFC 6887 appendix A
PATIENCE_S = 30.0


async def mapped(one: Sidecar) -> str:
    """Where the sidecar says that its router lets others in; empty while it says nothing."""
    addresses = (await one.call("node.info"))["addresses"]
    return next((entry["address"] for entry in addresses if entry["source"] == "port_mapping"), "")


async def opened(one: Sidecar) -> str:
    return str(await until(lambda: mapped(one), "port at the router", PATIENCE_S))


async def closed(net: Home, within_s: float = PATIENCE_S) -> None:
    """Wait until the router lets nobody in any more."""

    async def read() -> bool:
        return not net.ports()

    await until(read, "closed port", within_s)


async def test_pcp_opens_a_port_as_long_as_it_is_wanted() -> None:
    """The lease would last for ten minutes."""
    with home(**{**BY_PCP, "max_lifetime": 600}) as net:
        async with node(prefix=net.inside.prefix, config=OPEN) as one:
            address = await opened(one)
            assert list(net.ports().values()) == [f"{HOME}:{one.info['bound'][0].rpartition(':')[2]}"]
            async with node(prefix=net.outside.prefix, config=OPEN) as two:
                connected = await two.call("peer.connect", peer=f"{one.endpoint_id}@{address}")
                assert (connected["path"], connected["address"]) == ("direct", address)
            await one.call("config.set", patch={"net": {"port_mapping": False}})
            await closed(net)
            assert not await mapped(one)
            await one.call("config.set", patch={"net": {"port_mapping": True}})
            await opened(one)
            assert net.ports()
        await closed(net)


async def test_the_port_is_open_again_after_a_restart_of_the_router() -> None:
    """The next renewal would come after five minutes."""
    settings = {**BY_PCP, "max_lifetime": 600}
    with home(**settings) as net:
        async with node(prefix=net.inside.prefix, config={**OPEN, "relay": {"urls": []}}) as one:
            await opened(one)
            before = net.ports()
            net.restart(**settings)

            async def is_back() -> bool:
                return net.ports() == before

            await until(is_back, "restored port", PATIENCE_S)


@pytest.mark.long
async def test_the_mapped_port_is_announced() -> None:
    """This router gives our datagrams to the DHT a random port."""
    with home(**{**BY_PCP, "max_lifetime": 600}) as net:
        async with dht_server("--bind", f"{WORLD}:6881", prefix=net.outside.prefix) as dht:
            config = {**dht.config, **OPEN, "relay": {"urls": []}}
            async with (
                node(prefix=net.inside.prefix, config=config) as one,
                node(prefix=net.outside.prefix, config=config) as two,
            ):
                address = await opened(one)
                for each in (one, two):
                    await each.call("topic.join", topic="mapped")
                await two.wait("discovery.peer_found", source="rendezvous", addresses=[address])


@pytest.mark.long
async def test_after_a_kill_the_port_closes_with_its_lease() -> None:
    with home(**BY_PCP) as net:
        lease_s = 6  # Older routers accept this limit, which saves two minutes.
        try:
            net.restart(**{**BY_PCP, "max_lifetime": lease_s})
        except ChildProcessError:
            lease_s = LEASE_S
            net.restart(**BY_PCP)
        async with node(prefix=net.inside.prefix, config=OPEN) as one:
            await opened(one)
            one.process.kill()
            await ended(one)
            began = time.monotonic()
            assert net.ports()
            await closed(net, lease_s + PATIENCE_S)
            print(f"open for {time.monotonic() - began:.1f} s after the kill, the lease was {lease_s} s")


@pytest.mark.long
async def test_upnp_where_the_router_knows_nothing_else() -> None:
    with home(enable_natpmp="no") as net:
        async with node(prefix=net.inside.prefix, config=OPEN) as one:
            address = await opened(one)
            async with node(prefix=net.outside.prefix, config=OPEN) as two:
                await two.call("peer.connect", peer=f"{one.endpoint_id}@{address}")
        await closed(net)


def test_nat_pmp() -> None:
    """This router speaks PCP too; we are told that it does not."""
    lease = PortLease(HOME, 40_000, LEASE_S, Random(1))
    lease.begin(0.0)
    with home(**BY_PCP) as net:
        with inside(net.inside.name):
            udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        with udp:
            udp.settimeout(PATIENCE_S)
            udp.connect((LAN, ROUTER_PORT))
            for request in lease.receive(KNOWS_NO_PCP, 0.0):
                udp.send(request)
                assert lease.receive(udp.recv(64), 0.0) == []
            assert lease.external == SocketAddr(WAN, 40_000)
            assert net.ports() == {40_000: f"{HOME}:40000"}
            (request,) = lease.end()
            udp.send(request)
            udp.recv(64)
            assert net.ports() == {}
