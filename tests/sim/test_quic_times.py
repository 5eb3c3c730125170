"""When a QuicEndpoint acts and when it rests, on the town's clock."""

import errno
from asyncio import sleep
from contextlib import asynccontextmanager

import pytest

from kits.quic_users import Node, running
from kukuri_sidecar.errors import DialTimeout, Offline
from kukuri_sidecar.wire.addr import SocketAddr
from sim.town.laptop import Sidecar
from sim.town.loop import RUNNING
from sim.town.town import in_town

AT_ONCE_S = 0.01


@asynccontextmanager
async def pair(town):
    """Yield two endpoints on one laptop, the address of the second, and one where nobody listens."""
    laptop = town.laptop(router="none")
    token = RUNNING.set(Sidecar(laptop))
    try:
        one, two = Node(), Node()
        async with running(one, two):
            yield one, two, SocketAddr(laptop.ip, two.bound[0].port), SocketAddr(laptop.ip, 9)
    finally:
        RUNNING.reset(token)


@in_town
async def test_a_dial_that_nobody_answers_ends_at_its_timeout(town):
    async with pair(town) as (one, two, _, nowhere):
        began = town.now
        with pytest.raises(DialTimeout):
            await one.dial(two, nowhere, timeout_s=0.3)
        assert town.now - began == pytest.approx(0.3, abs=AT_ONCE_S)


@in_town
async def test_an_added_address_is_tried_before_the_next_retransmission(town):
    async with pair(town) as (one, two, address, nowhere):
        began = town.now
        await one.dial(two, address)
        handshake_s = town.now - began
    async with pair(town) as (one, two, address, nowhere):
        began = town.now
        town.loop.call_later(AT_ONCE_S, one.endpoint.add_addresses, two.id, [address])
        await one.dial(two, nowhere)
        assert town.now - began < handshake_s + 2 * AT_ONCE_S


@in_town
async def test_no_route_is_offline_at_once(town):
    async with pair(town) as (one, two, address, nowhere):
        (udp,) = one.endpoint._carriers.sockets.sockets
        udp.send_run = lambda _run, _address: errno.ENETUNREACH
        began = town.now
        with pytest.raises(Offline):
            await one.dial(two, address, nowhere)
        assert town.now - began < AT_ONCE_S


@in_town
async def test_an_idle_endpoint_sleeps(town, monkeypatch):
    async with pair(town) as (one, two, address, _):
        connection, _ = await one.dial(two, address)
        await sleep(1)
        assert not connection.is_waiting_for_ack
        before, passes, run_once = one.endpoint.counters.datagrams_out, [], town.loop._run_once
        monkeypatch.setattr(town.loop, "_run_once", lambda: passes.append(run_once()))
        await sleep(0.5)
        assert 0 < len(passes) < 10
        assert one.endpoint.counters.datagrams_out - before <= 1
