"""When a newcomer's `group.wait` returns, the inviter can reach it. All times are virtual."""

import json
from random import Random
from types import SimpleNamespace

import anyio
import pytest

from kukuri_sidecar.node.topics.invitation import decode_invitation
from kukuri_sidecar.node.topics.inviting import accept, invite_to_group
from kukuri_sidecar.rooms.groups.service import Groups
from kukuri_sidecar.rpc.methods import contract
from kukuri_sidecar.wire.addr import EndpointAddr
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.ticket import encode_ticket
from sim.keepers import Member
from sim.nodes import until
from sim.quic_net import SimNet

pytestmark = pytest.mark.anyio


@pytest.fixture
async def entering(rng, tmp_path, monkeypatch):
    """An inviter, a newcomer that has just called `topic.join`, and their topic."""

    async def inline(function, *args, **_):
        return function(*args)

    async def member(name):
        one = Member(net, SecretKey(rng.randbytes(32)), Random(rng.random()))
        await tasks.start(one.timer_queue.run)
        await tasks.start(one.peers.run)
        await tasks.start(one.run, tmp_path / name)
        one.groups = Groups(one.context, one.peers, one.topics, one.history)
        await tasks.start(one.topics.run)
        return one

    monkeypatch.setattr(anyio.to_thread, "run_sync", inline)  # The virtual clock does not wait for threads.
    async with SimNet().running() as net, anyio.create_task_group() as tasks:
        ada, ben = await member("ada"), await member("ben")
        await ada.groups.create("family")
        (membership,) = ada.groups.open.values()
        expires_ms = ada.wall_ms() + 3_600_000
        _, seed = membership.group.invite("member", 1, expires_ms)
        await membership.commit()
        ticket = encode_ticket(EndpointAddr(ada.id, (ada.endpoint.address,)))
        text = invite_to_group(membership.topic, ticket, ada.peers, "member", seed, expires_ms)
        await ben.topics.join(accept(decode_invitation(text), ben.config))
        yield ada, ben, membership.topic.topic_id
        tasks.cancel_scope.cancel()


async def wait(member, topic_id, **params):
    """Return the standing, and how long `group.wait` took."""
    call, began_at = SimpleNamespace(server=SimpleNamespace(node=member)), anyio.current_time()
    result = await contract()["group.wait"](call, {"topic_id": topic_id.hex(), **params})
    return json.loads(bytes(result))["standing"], anyio.current_time() - began_at


def refuse_neighbors(member, monkeypatch):
    monkeypatch.setattr(type(member.peers.shares), "takes", lambda *_: False)


@pytest.mark.parametrize(("adas_job_s", "bens_job_s"), [(0.0005, 0.0005), (0.1, 0.0005), (0.0005, 0.1)])
async def test_the_inviter_can_publish_at_once(entering, adas_job_s, bens_job_s):
    ada, ben, topic_id = entering
    ada.job_s, ben.job_s = adas_job_s, bens_job_s
    standing, took_s = await wait(ben, topic_id)
    assert standing == "active"
    assert ada.publish(b"welcome", topic_id=topic_id) == "accepted"
    assert took_s < 1.5
    await until(lambda: b"welcome" in ben.received, 5.0)


@pytest.mark.parametrize(("timeout_ms", "most_s"), [(1_000, 1.01), (30_000, 3.0)])
async def test_it_returns_without_a_neighbor(entering, monkeypatch, timeout_ms, most_s):
    _, ben, topic_id = entering
    await until(lambda: ben.peers.connected)
    refuse_neighbors(ben, monkeypatch)
    standing, took_s = await wait(ben, topic_id, timeout_ms=timeout_ms)
    assert not ben.topics.require(topic_id).join.neighbors
    assert standing == "active"
    assert took_s <= most_s
    await anyio.sleep(3.0)
    assert await wait(ben, topic_id) == ("active", 0.0)


async def test_it_returns_if_the_group_is_left_after_the_admission(entering, monkeypatch):
    _, ben, topic_id = entering
    await until(lambda: ben.peers.connected)
    refuse_neighbors(ben, monkeypatch)

    async def leave():
        await anyio.sleep(1.0)
        await ben.topics.leave(topic_id, forget=True)

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(leave)
        assert (await wait(ben, topic_id))[0] == "active"
