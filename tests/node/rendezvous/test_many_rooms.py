"""The production rendezvous and DHT service with many rooms, in a DHT of thousands of hosts."""

from __future__ import annotations

from collections import Counter
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from itertools import pairwise
from random import Random

import anyio
import pytest

from kukuri_sidecar.node.discovery.dht import _get
from kukuri_sidecar.node.rendezvous.search import Plan, TopicSearch
from kukuri_sidecar.node.service import NetworkChange
from kukuri_sidecar.proto.dht.storage import PEER_S
from kukuri_sidecar.wire import krpc
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.krpc_encode import encode
from node.rendezvous.fakes import FakeTopic
from node.rendezvous.test_query_cost import Internet, Member
from sim.dht_net import dht_net
from sim.dht_outside import Crowd, announcements, peak_entries

pytestmark = pytest.mark.anyio

HOSTS = 5_000
HEADER_BYTES = 28


@asynccontextmanager
async def large_internet() -> AsyncIterator[Internet]:
    rng, crowd = Random(1), Crowd(HOSTS, seed=1)
    async with dht_net(rng) as net, anyio.create_task_group() as tasks:
        net.outside = crowd.answers
        world = Internet(net, tasks, {}, rng)
        world.bootstrap = crowd.bootstrap
        yield world
        tasks.cancel_scope.cancel()


async def with_rooms(world: Internet, count: int, gap_s: float = 0.01) -> Member:
    member = await world.member(None)
    for number in range(count):
        plan = Plan(("announce",), member.address.host.encode())
        member.rendezvous.start(TopicSearch(TopicId(number.to_bytes(32)), plan, FakeTopic(), tuple, tuple))
        await anyio.sleep(gap_s)
    return member


async def meeting_s(member: Member, friend: Member, secret: bytes) -> float:
    began = anyio.current_time()
    member.join(secret, 0)
    with anyio.move_on_after(60):
        while friend.address not in member.peers.dialled:  # noqa: ASYNC110
            await anyio.sleep(0.1)
    return anyio.current_time() - began


async def lookup_s(member: Member) -> float:
    async with member.dht.lookup(partial(_get, EndpointId(b"p" * 32))) as findings:
        report = [one async for one in findings][-1].report
    return report.took_s if report.answers else float("inf")


@pytest.mark.slow
@pytest.mark.parametrize(
    ("gap_s", "after_s", "has_moved"),
    [(0.01, 2, True), (0, 15, False), (0.2, 5, False), (1, 1, False), (0.01, 100, False)],
)
async def test_64_rooms_fit_into_a_small_router(gap_s: float, after_s: float, has_moved: bool) -> None:
    async with large_internet() as world:
        secrets = [b"start", b"moved"][: 1 + has_moved]
        friends = [await world.member(secret) for secret in secrets]
        await anyio.sleep(20)
        began = anyio.current_time()
        member = await with_rooms(world, 64, gap_s)
        for secret, friend in zip(secrets, friends, strict=True):
            await anyio.sleep(after_s)
            found_s, met_s = await lookup_s(member), await meeting_s(member, friend, secret)
            await anyio.sleep(240)
            peak = peak_entries(world.net.carried, member.address)
            lately = [one for one in world.net.carried if one.at >= began]
            firsts = [times[0] - began for times in announcements(lately, member.address).values()]
            print(f"\n{peak} entries; look-up {found_s:.1f} s; met {met_s:.1f} s; all {max(firsts):.0f} s")
            assert peak < 950  # Connections need some too.
            assert found_s < 2.5
            assert met_s < 10
            assert len(firsts) > 64
            began = anyio.current_time()
            member.dht.network_changed()
            member.rendezvous.network_changed(NetworkChange.MOVED)


@pytest.mark.slow
@pytest.mark.parametrize("rooms", [200, 1_000])
@pytest.mark.timeout(1_800)
async def test_no_announcement_expires(rooms: int) -> None:
    async with large_internet() as world:
        began = anyio.current_time()
        member = await with_rooms(world, rooms)
        await anyio.sleep(2_700)
        announced = announcements(world.net.carried, member.address).values()
        gap_s = max(b - a for times in announced for a, b in pairwise([*times, anyio.current_time()]))
    all_s, peak = (
        max(times[0] for times in announced) - began,
        peak_entries(world.net.carried, member.address),
    )
    print(f"\n{peak} entries; all announced after {all_s:.0f} s; longest gap {gap_s:.0f} s")
    assert len(announced) == rooms
    assert gap_s < PEER_S


@pytest.mark.slow
async def test_idle_upkeep_is_cheap() -> None:
    async with large_internet() as world:
        began = anyio.current_time()
        member = await with_rooms(world, 10)
        await anyio.sleep(1_000)
        all_s = max(times[0] for times in announcements(world.net.carried, member.address).values()) - began
        world.net.carried.clear()
        await anyio.sleep(6_000)
    kinds, daily_mb = {}, Counter[str]()
    for _, _, _, message in world.net.carried:
        if isinstance(message, krpc.Query):
            kinds[message.tid] = type(message.args).__name__
        daily_mb[kinds.get(message.tid, "")] += (len(encode(message)) + HEADER_BYTES) * 86_400 / 6_000e6
    print(f"\nall announced after {all_s:.1f} s; MB a day:", {k: round(mb, 1) for k, mb in daily_mb.items()})
    assert daily_mb["Ping"] < 1.5
