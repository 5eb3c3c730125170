"""The chat, a download and a stream between two friends all move to the path that ``relay.mode`` prefers."""

from asyncio import sleep
from contextlib import asynccontextmanager

import anyio
import pytest

from sim.town.bad_lines import Friends
from sim.town.internet import Line
from sim.town.streams import Stream, seconds_until
from sim.town.town import in_town

FOLLOWS_S = 10
KBIT = 128


@pytest.fixture
def seed():
    """The backoff is random, and so are the times."""
    return 0


async def pair(town, mode="fallback", *, is_blocked=False):
    for _ in range(2):
        laptop = town.laptop({"relay": {"mode": mode}}, line=Line(KBIT, buffer_s=1))
    if is_blocked:
        town.internet.cut_off.add(laptop.router)
    friends = await Friends(town).gather()
    await sleep(20)
    return friends


@asynccontextmanager
async def busy(friends, fetcher, seconds):
    """Keep a stream open, and a download going that takes at least so long. Both must end well."""
    (owner,) = (one for one in friends.laptops if one is not fetcher)
    stream = await Stream(fetcher, owner).open(friends.topic_id)
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(friends.share, owner, 125 * KBIT * seconds)
        await sleep(3)
        yield
    assert await stream.flows_after_s() < FOLLOWS_S


def connections(laptop):
    return list(laptop.sidecar.node.endpoint.connections)


def paths(laptop):
    return {one.path for one in connections(laptop)}


async def all_take(laptop, path, within_s=FOLLOWS_S):
    await seconds_until(laptop.town, lambda: paths(laptop) == {path}, within_s)
    assert paths(laptop) == {path}, connections(laptop)
    assert len({one.alpn for one in connections(laptop)}) >= 3


@pytest.mark.repeated
@pytest.mark.parametrize(("side", "blocked_s"), [(0, 6), (1, 6), (0, 60), (1, 60)])
@in_town
async def test_all_leave_the_relay_once_one_has_found_a_direct_path(town, side, blocked_s):
    friends = await pair(town, is_blocked=True)
    fetcher = town.laptops[side]
    async with busy(friends, fetcher, blocked_s + 30):
        await sleep(blocked_s - 3)
        assert paths(fetcher) == {"relay"}
        town.internet.cut_off.clear()
        await seconds_until(town, lambda: "direct" in paths(fetcher))
        await all_take(fetcher, "direct")
    await friends.judge()


@pytest.mark.long
@pytest.mark.parametrize("side", [0, 1])
@pytest.mark.parametrize("mode", ["prefer", "only"])
@in_town
async def test_all_follow_the_relay_mode(town, mode, side):
    friends = await pair(town, mode)
    async with busy(friends, town.laptops[side], 35):
        for new, path in (("fallback", "direct"), ("prefer", "relay"), ("fallback", "direct")):
            for laptop in town.laptops:
                await laptop.call("config.set", patch={"relay": {"mode": new}})
            await all_take(town.laptops[side], path)


@pytest.mark.long
@in_town
async def test_all_go_on_through_the_relay_when_the_direct_path_breaks(town):
    friends = await pair(town)
    fetcher = town.laptops[0]
    async with busy(friends, fetcher, 50):
        await all_take(fetcher, "direct")
        town.internet.cut_off.add(fetcher.router)
        await sleep(20)
        assert paths(fetcher) == {"relay"}
        town.internet.cut_off.clear()
        await all_take(fetcher, "direct", 35)


@in_town
async def test_a_caller_that_has_given_up_tries_again_when_the_other_side_changes_its_mode(town):
    ada = town.laptop({"relay": {"mode": "only"}})
    ben = town.laptop()
    await Friends(town).gather()
    await sleep(90)
    await ada.call("config.set", patch={"relay": {"mode": "fallback"}})
    assert await seconds_until(town, lambda: paths(ben) == {"direct"}) <= FOLLOWS_S
