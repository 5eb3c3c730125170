"""Rooms of different people share one pool."""

from contextlib import AsyncExitStack

import anyio
import pytest

from e2e.groups import bring, create, invite, reads, say
from e2e.hosts import are_neighbors, health_of, meet, new_topic, nodes, topic_info
from lab.net import lab, needs_lab
from peers.sidecar import node
from sim.devices import b64

pytestmark = pytest.mark.anyio


async def passes_a_file(topic, giver, taker):
    data = b64(f"{topic} {giver.endpoint_id}".encode())
    added = await giver.call("blob.add", data_b64=data, topic_id=topic)
    assert (await taker.call("blob.get", ticket=added["ticket"], topic_id=topic))["data_b64"] == data


@pytest.mark.parametrize(
    ("groups", "people", "config"),
    [
        pytest.param(3, 2, {"max_peers": 4}, marks=pytest.mark.long),
        pytest.param(12, 5, {}, marks=pytest.mark.slow),
    ],
)
async def test_every_group_admits_her_and_carries_messages_and_files(groups, people, config):
    async with AsyncExitStack() as stack:
        ada, rooms = await stack.enter_async_context(node(config=config)), {}
        for _ in range(groups):
            members = [await stack.enter_async_context(node()) for _ in range(people)]
            rooms[topic := await create(members[0])] = members
            for newcomer in (*members[1:], ada):
                await bring(members[0], topic, newcomer)
        for topic, members in rooms.items():
            await say(ada, topic, b"hello")
            await say(members[-1], topic, b"welcome")
            for one in (ada, *members):
                await reads(one, topic, b"hello", b"welcome")
            neighbors = str((await topic_info(ada, topic))["neighbors"])
            near = next(one for one in members if one.endpoint_id in neighbors)
            for other in (near,) if config else (near, members[-1]):
                await passes_a_file(topic, ada, other)
                await passes_a_file(topic, other, ada)
        # Unless `max_peers` is set, a room's first member gets in before another peer has given way.
        with anyio.fail_after(90):
            while (level := (await ada.call("metrics.get"))["limits"]["max_peers"])["used"] > level["max"]:
                assert not config
                assert level["used"] <= level["max"] + groups
                await anyio.sleep(0.1)
        assert 0.9 * level["max"] <= level["used"] <= level["max"]


@pytest.mark.long
async def test_the_host_hears_once_that_its_topics_need_more_peers():
    async with node(config={"max_peers": 1}) as ada, node() as ben:
        await meet(new_topic(), ada, ben)
        for _ in range(2):
            await ada.join(new_topic())
            await ada.call("health.get")
        await ada.wait("peer.limit", max_peers=1, topics=1)
        assert sum(event["type"] == "peer.limit" for event in ada.events) == 1


@pytest.mark.long
async def test_health_names_the_limit_until_it_is_raised():
    async with node(config={"max_peers": 1}) as ada, nodes(2) as (ben, cy):
        await meet(new_topic(), ada, ben)
        await cy.join(topic := new_topic())
        await ada.join(topic, cy.address)
        assert "max_peers" in (await health_of(ada, "peers", "degraded", timeout_s=60))["detail"]
        await ada.call("config.set", patch={"max_peers": 2})
        await are_neighbors(topic, ada, cy, timeout_s=90)
        await health_of(ada, "peers", "ok")


@needs_lab
@pytest.mark.long
async def test_ten_members_behind_one_address_reach_their_keeper():
    config = {"net": {"bind_v4": "0.0.0.0:0"}}
    with lab() as net:
        office, server = net.host(), net.host()
        async with AsyncExitStack() as stack:
            keeper = await stack.enter_async_context(node(prefix=server.prefix, config=config))
            ticket = (await keeper.call("node.ticket"))["ticket"]
            for _ in range(10):
                member = await stack.enter_async_context(node(prefix=office.prefix, config=config))
                topic = (await member.call("topic.join", key_hex=new_topic(), history={}))["topic_id"]
                await member.call("peer.connect", peer=ticket)
                await keeper.call("topic.join", invitation=await invite(member, topic, role="keeper"))
                await are_neighbors(topic, member, keeper)
            assert (await keeper.call("metrics.get"))["limits"]["max_peers"]["used"] == 10
