"""People meet by name in every kind of network. `make networks` runs all pairs, and checks their times."""

import time
from contextlib import AsyncExitStack
from itertools import combinations_with_replacement

import anyio
import pytest

from e2e.groups import bring, create
from kits.room_secrets import PASSWORD
from lab.machines import needs_proxies
from lab.networks import KINDS, networks

pytestmark = [pytest.mark.anyio, pytest.mark.interop, needs_proxies]
PATIENCE_S = 90.0


@pytest.fixture
def anyio_backend():
    return "asyncio"


async def join(one, name):
    return (await one.call("topic.join", topic=name, password=PASSWORD))["topic_id"]


async def talk(members, topic):
    """Return once everybody has heard everybody."""
    for one in members:
        await one.wait("topic.state", PATIENCE_S, topic_id=topic, state="joined")
    said = {one.endpoint_id.encode() for one in members}
    with anyio.fail_after(PATIENCE_S):
        while any(said - {one.endpoint_id.encode(), *one.messages(topic)} for one in members):
            for one in members:
                await one.publish(topic, one.endpoint_id.encode())
            await anyio.sleep(0.25)


async def meet(world, kinds, *, others=0, pause_s=0.0, host=None):
    """Start all at once; return the seconds from the first join of the topic until all have talked."""
    joins = []

    async def enter(one):
        await one.initialize(config=world.shared)
        for number in range(others):
            await one.call("topic.join", topic=f"{one.endpoint_id} {number}")
        await anyio.sleep(pause_s)
        joins.append((time.monotonic(), await join(one, f"room {members[0].process.pid}")))

    async with AsyncExitStack() as stack:
        members = [await stack.enter_async_context(world.sidecar(kind, host)) for kind in kinds]
        async with anyio.create_task_group() as tasks:
            for one in members:
                tasks.start_soon(enter, one)
        began, topic = min(joins)
        await talk(members, topic)
        seconds = time.monotonic() - began
    print(f"{' + '.join(kinds)}, {pause_s:.0f} s after {others} other topics: {seconds:.1f} s", flush=True)
    return seconds


async def test_those_who_share_no_dht_meet(tmp_path):
    async with networks(tmp_path) as world, anyio.create_task_group() as tasks:
        tasks.start_soon(meet, world, ("home", "proxy"))
        tasks.start_soon(meet, world, ("IPv6", "IPv4"))


@pytest.mark.slow
@pytest.mark.parametrize(("others", "pause_s"), [(0, 0.0), (63, 2.0)])  # After 2 s they have used the PUTs.
async def test_every_pair_talks_within_15_s(tmp_path, others, pause_s):
    async with networks(tmp_path) as world:
        pairs = combinations_with_replacement(KINDS, 2)
        assert max([await meet(world, pair, others=others, pause_s=pause_s) for pair in pairs]) <= 15


@pytest.mark.slow
async def test_five_behind_one_address_talk_within_60_s(tmp_path):
    async with networks(tmp_path) as world:
        assert await meet(world, ["no UDP"] * 5, host=world.host("no UDP")) <= 60


@pytest.mark.slow
async def test_a_newcomer_finds_a_room_whose_listed_member_has_left(tmp_path):
    async with networks(tmp_path) as world, AsyncExitStack() as stack:
        members = []
        for kind in ("home", "home", "IPv4", "no UDP"):
            members.append(await stack.enter_async_context(world.sidecar(kind)))
            await members[-1].initialize(config=world.shared)
        for one in members[:3]:
            topic = await join(one, "settled")
            await anyio.sleep(6)
        await members[0].call("topic.leave", topic_id=topic)
        began = time.monotonic()
        await talk(members[1:], await join(members[3], "settled"))
        print(f"a newcomer: {time.monotonic() - began:.1f} s")
        assert time.monotonic() - began <= 15


@pytest.mark.slow
async def test_members_of_a_group_who_have_moved_and_never_met_find_each_other(tmp_path):
    async with networks(tmp_path) as world:
        async with world.sidecar("home") as ada:
            await ada.initialize(config=world.shared)
            topic = await create(ada)
            for name in ("ben", "cy"):
                async with world.sidecar("home") as one:
                    await one.initialize(config=world.shared, data_dir=str(tmp_path / name))
                    await bring(ada, topic, one)
        async with world.sidecar("proxy") as ben, world.sidecar("IPv6") as cy:
            # Without address records, only the roster can bring them together.
            config = {**world.shared, "enable_pkarr": False, "rendezvous": {"pkarr": True}}
            began = time.monotonic()
            await ben.initialize(config=config, data_dir=str(tmp_path / "ben"))
            await cy.initialize(config=config, data_dir=str(tmp_path / "cy"))
            await talk([ben, cy], topic)
            print(f"a group that has moved: {time.monotonic() - began:.1f} s")
