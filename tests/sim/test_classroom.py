"""A small class of whole nodes joins groups at once. A slow line stands in for a machine under load."""

import json
from inspect import isawaitable
from random import Random
from types import SimpleNamespace

import anyio
import pytest

from kukuri_sidecar.assembly.node import Node
from kukuri_sidecar.assembly.startup import NodeOptions
from kukuri_sidecar.events import NeighborUpEvent
from kukuri_sidecar.rpc.methods import contract
from peers.sidecar import LOOPBACK
from sim.test_time_jumps import Machines

pytestmark = [pytest.mark.anyio, pytest.mark.long]

SIZE = 12
MOST_NEIGHBORS_EACH = 23  # Runs give 15 to 19, and 25 to 31 if late answers evict.


async def call(node, method, **params):
    result = contract()[method](SimpleNamespace(server=SimpleNamespace(node=node)), params)
    return json.loads(bytes(await result if isawaitable(result) else result))


async def start(tasks, rng, events):
    options = NodeOptions(ephemeral=True, secret_key_seed=rng.randbytes(32), config=LOOPBACK)
    node = await Node.open(options, events.append)
    await tasks.start(node.run)
    return node


async def found(teacher, name):
    topic = (await call(teacher, "group.create", name=name))["topic_id"]
    return topic, (await call(teacher, "topic.invite", topic_id=topic, uses=SIZE))["invitation"]


async def test_a_class_needs_few_changes_of_neighbors(monkeypatch, clock):
    rng, events = Random(0), []
    Machines(monkeypatch, rng)
    monkeypatch.setattr("sim.udp_net.LATENCY_S", 0.7)
    async with anyio.create_task_group() as tasks:
        teacher, *pupils = [await start(tasks, rng, events) for _ in range(SIZE)]
        _, invitation = await found(teacher, "maths")
        for pupil in pupils:
            await call(pupil, "topic.join", invitation=invitation)
        await anyio.sleep(60)
        tasks.cancel_scope.cancel()
    ups = [one.endpoint_id for one in events if isinstance(one, NeighborUpEvent)]
    assert len(set(ups)) == SIZE
    assert len(ups) <= SIZE * MOST_NEIGHBORS_EACH


async def test_a_newcomer_asks_other_members_only_after_its_inviter(monkeypatch, clock):
    rng = Random(0)
    machines = Machines(monkeypatch, rng)
    async with anyio.create_task_group() as tasks:
        teacher, ben, cem = [await start(tasks, rng, []) for _ in range(3)]
        (_, maths), (topic, music) = await found(teacher, "maths"), await found(teacher, "music")
        for pupil, invitation in ((ben, maths), (cem, maths), (ben, music)):
            await call(pupil, "topic.join", invitation=invitation)
            await anyio.sleep(2)
        machines.net.cut_off.add(teacher.endpoint.bound[0])
        await call(cem, "topic.join", invitation=music)
        assert (await call(cem, "group.wait", topic_id=topic, timeout_ms=2_000))["standing"] == "waiting"
        assert (await call(cem, "group.wait", topic_id=topic, timeout_ms=28_000))["standing"] == "active"
        tasks.cancel_scope.cancel()
