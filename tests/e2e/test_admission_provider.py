"""An admission provider that is silent, slow or late lets no stranger stay."""

from contextlib import AsyncExitStack

import anyio
import pytest

from e2e.hosts import new_topic, until
from kukuri_sidecar.node.peers.earlier_callers import ASKED_AT_ONCE
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.virtual]


def questions(host):
    return [one["endpoint_id"] for one in host.events if one["type"] == "provider.request"]


async def connected(host):
    return {one["endpoint_id"] for one in (await host.call("peer.list", state="connected"))["peers"]}


async def has_only(host, *peers):
    async def is_so():
        return await connected(host) == {one.endpoint_id for one in peers}

    await until(is_so, "the connected peers")


async def guard(host, *friends, pause_s=0.0):
    """Register a provider that answers in turn, until it is cancelled."""
    await host.call("provider.register", name="door", kinds=["admission"])
    while True:
        question = await host.wait("provider.request", kind="admission")
        await anyio.sleep(pause_s)
        is_friend = question["endpoint_id"] in [one.endpoint_id for one in friends]
        verdict = {} if is_friend else {"error": "not a member"}
        await host.call("provider.respond", request_id=question["request_id"], **verdict)


@pytest.mark.parametrize("is_early", [False, True])
@pytest.mark.parametrize("how", [{}, {"if_silent": "admit"}], ids=["default", "admit"])
async def test_silence_refuses_unless_the_host_says_otherwise(how, is_early):
    topic = new_topic()
    async with node() as host, node() as stranger:
        await host.join(topic)
        if is_early:
            await stranger.join(topic, host.address)
            await has_only(host, stranger)
        await host.call("provider.register", name="door", kinds=["admission"], **how)
        await stranger.join(topic, host.address)
        await host.wait("provider.request", endpoint_id=stranger.endpoint_id)
        await anyio.sleep(3)
        assert bool(await connected(host)) == bool(how)


async def test_a_stranger_who_called_before_the_registration_is_put_out_of_the_topic():
    topic = new_topic()
    async with node() as host, node() as stranger, anyio.create_task_group() as tasks:
        await host.join(topic)
        await stranger.join(topic, host.address)
        await host.wait("topic.neighbor_up", endpoint_id=stranger.endpoint_id)
        tasks.start_soon(guard, host)
        await host.wait("topic.neighbor_down", endpoint_id=stranger.endpoint_id)
        for _ in range(15):  # The topic must not fetch its lost neighbour back.
            await anyio.sleep(1)
            assert await connected(host) == set()
        tasks.cancel_scope.cancel()


async def test_a_caller_for_a_file_is_checked_too():
    async with node() as host, node() as stranger:
        ticket = (await host.call("blob.add", data_b64="aGk="))["ticket"]
        await stranger.call("blob.get", ticket=ticket)
        await host.call("provider.register", name="door", kinds=["admission"])
        await host.wait("provider.request", endpoint_id=stranger.endpoint_id)


async def test_nobody_is_asked_about_peers_that_we_have_dialled_or_pinned():
    topic = new_topic()
    async with node() as host, node() as chosen, node() as member, node() as pinned, node() as stranger:
        await host.call("peer.connect", peer=chosen.address)
        await member.join(topic)
        await host.join(topic, member.address)
        for caller in (pinned, stranger):
            await caller.call("peer.connect", peer=host.address)
        await has_only(host, chosen, member, pinned, stranger)
        await host.call("peer.set", endpoint_id=pinned.endpoint_id, pinned=True)
        await host.call("provider.register", name="door", kinds=["admission"])
        await has_only(host, chosen, member, pinned)
        assert set(questions(host)) == {stranger.endpoint_id}


async def test_a_slow_host_keeps_all_of_many_friends_without_a_break():
    async with AsyncExitStack() as stack:
        host = await stack.enter_async_context(node(config={"limits": {"connections_per_ip": 64}}))
        friends = [await stack.enter_async_context(node()) for _ in range(2 * ASKED_AT_ONCE)]
        for friend in friends:
            await friend.call("peer.connect", peer=host.address)
        await has_only(host, *friends)
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(lambda: guard(host, *friends, pause_s=0.04))
            await anyio.sleep(3)
            tasks.cancel_scope.cancel()
        assert sorted(questions(host)) == sorted(one.endpoint_id for one in friends)
        assert "disconnected" not in [one["state"] for one in host.events if one["type"] == "peer.state"]
