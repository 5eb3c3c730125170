"""Rosters and look-ups together, at a relay that limits GET and PUT as pkarr-relay does."""

from collections import defaultdict
from contextlib import suppress

import anyio
import pytest

from kukuri_sidecar.errors import RateLimited
from kukuri_sidecar.net.http import HttpAnswer
from kukuri_sidecar.node.discovery.pkarr import RelayClient
from kukuri_sidecar.node.discovery.pkarr_pace import RUSH_S, SLOW_FOR_S, TOGETHER_S, RelayPace
from kukuri_sidecar.proto.buckets import TokenBucket
from kukuri_sidecar.proto.tally import Tally
from node.rendezvous.pkarr_world import World, pkarr_world, topic

pytestmark = pytest.mark.anyio


@pytest.fixture(autouse=True)
def refused(monkeypatch):
    limits, refusals, serve = defaultdict(lambda: TokenBucket(2, 2)), [], World._request

    async def request(world, url, method, *more):
        if limits[url].take(anyio.current_time()):
            return await serve(world, url, method, *more)
        refusals.append(method)
        return HttpAnswer(429, {"retry-after": "0"}, b"")

    monkeypatch.setattr(World, "_request", request)
    return refusals


async def look_up(ada, count):
    """Return how long each look-up took that got an answer."""
    client, start, took_s = RelayClient("http://ada.test", None, 10, Tally()), anyio.current_time(), []

    async def one():
        with suppress(RateLimited):
            await client.look_up(ada.own_id)
            took_s.append(anyio.current_time() - start)

    async with anyio.create_task_group() as tasks:
        for _ in range(count):
            tasks.start_soon(one)
    return took_s


@pytest.mark.parametrize("hour", [0.5, 2.0])
async def test_look_ups_pass_the_rosters_of_many_rooms(rng, monkeypatch, refused, hour):
    async with pkarr_world(rng, monkeypatch, hour) as world:
        ada = world.member("ada")
        for number in range(64):
            ada.join(number)
        await anyio.sleep(5)
        for _ in range(20):
            await anyio.sleep(3)
            _, last_s = await look_up(ada, 2)
            assert last_s < 1.5
    assert world.requests["GET"] > 100
    assert refused.count("GET") == 1


@pytest.mark.parametrize("count", [21, 22, 23])
async def test_refused_look_ups_are_repeated_while_there_is_time(rng, monkeypatch, refused, count):
    async with pkarr_world(rng, monkeypatch) as world:
        assert len(await look_up(world.member("ada"), count)) == min(count, 22)
    assert len(refused) <= count


def test_each_refusal_halves_the_pace_for_a_while():
    pace, waits = RelayPace(), []
    for now in (0, TOGETHER_S / 2, 10, 20, 30, 40):
        pace.refused(now)
        waits.append(pace.wait_s(now))
    assert waits == [0.5, 0, 1, 2, 4, 4]
    assert [pace.charge(40 + SLOW_FOR_S) for _ in range(30)] == [0] * 30


@pytest.mark.parametrize(("look_ups", "within_s"), [(0, 8.0), (30, 13.0)])
async def test_a_newcomer_passes_its_older_rooms(rng, monkeypatch, look_ups, within_s):
    """Behind the requests of 63 rooms, it would wait for over 30 s."""
    async with pkarr_world(rng, monkeypatch) as world, anyio.create_task_group() as tasks:
        ben, ada = world.member().join(99), world.member("ada")
        for number in range(63):
            ada.join(number)
        await anyio.sleep(10)
        tasks.start_soon(look_up, ada, look_ups)
        ada.join(99)
        await anyio.sleep(within_s)
        assert ada.neighbors[topic(99)] == [ben.own_id]


def test_a_rush_slows_the_pace_for_a_while_and_undoes_no_refusal():
    pace = RelayPace()
    pace.expect_rush(0)
    assert [pace.charge(0) for _ in range(2)] == [0.5, 1]
    assert [pace.charge(RUSH_S - 1) for _ in range(3)] == [0, 0, 0.5]
    assert [pace.charge(RUSH_S) for _ in range(30)] == [0] * 30
    pace.refused(100)
    pace.refused(110)
    pace.expect_rush(110)
    assert [pace.charge(110 + 2 * RUSH_S) for _ in range(3)] == [0, 0, 1]
