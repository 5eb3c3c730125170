"""A `blob.get` with `wait` notices the return of a holder that the host has named. All times are virtual."""

from contextlib import asynccontextmanager, nullcontext
from types import SimpleNamespace

import anyio
import pytest

from kukuri_sidecar.node.peers import absences
from kukuri_sidecar.node.peers.nudges import NEWS_BURST
from kukuri_sidecar.rooms.blobs.constants import ALPN
from kukuri_sidecar.rooms.blobs.getting import Getting
from kukuri_sidecar.rooms.blobs.records import EVERYBODY, Use
from kukuri_sidecar.rooms.blobs.streams import Channel, StreamBroken
from kukuri_sidecar.rooms.blobs.wanted import Wanted
from kukuri_sidecar.wire.ids import BlobHash
from sim.nodes import TOPIC, simulated_world, until

pytestmark = pytest.mark.anyio

NOTICED_S = 30.0
AWAY_S = 700.0  # By now the rounds are five minutes apart, and the next one is far.


@pytest.fixture
async def pair(rng, monkeypatch):
    """A node, an absent holder, and the times at which that was asked. It never has the blob."""
    asked = []

    def request(*_):
        asked.append(anyio.current_time())
        raise StreamBroken(1)

    monkeypatch.setattr(Channel, "request", request)
    async with simulated_world(rng) as world:
        node, holder = await world.node(), await world.node()
        holder.peers.serve(ALPN, Channel)
        holder.endpoint.is_up = False
        yield node, holder, asked


@asynccontextmanager
async def waiting(node, holder, *, by_ticket=True, timeout_s=30.0):
    thread = SimpleNamespace(
        store=SimpleNamespace(held={}), loaded=anyio.lowlevel.checkpoint, claiming=nullcontext
    )
    wanted = Wanted(
        hash=BlobHash(bytes(32)),
        ticket_peer=holder.hint if by_ticket else None,
        peers=() if by_ticket else (holder.hint,),
        topic_id=None,
        target=None,
        overwrite=False,
        max_bytes=1,
        timeout_s=timeout_s,
        request_id=None,
        wait=True,
    )
    getting = Getting(thread, node.peers, node.topics, lambda _: None, None)
    async with anyio.create_task_group() as tasks:
        tasks.start_soon(getting.get, wanted, Use(None, EVERYBODY), None)
        yield
        tasks.cancel_scope.cancel()


async def comes_back(holder, asked, within_s=NOTICED_S):
    asked.clear()
    holder.endpoint.is_up = True
    await until(lambda: asked, within_s)


@pytest.mark.parametrize("options", [{}, {"by_ticket": False}, {"timeout_s": 1.0}])
async def test_the_return_is_noticed_without_many_dials(pair, options):
    node, holder, asked = pair
    async with waiting(node, holder, **options):
        await anyio.sleep(AWAY_S)
        assert len(node.endpoint.dials) <= 10
        await comes_back(holder, asked)
        await anyio.sleep(60)
        assert len(asked) == 1
        assert not node.peers.absences.nudges


async def test_the_nudges_last_as_long_as_the_call(pair, monkeypatch):
    monkeypatch.setattr(absences, "NAMED_FOR_S", 400.0)
    node, holder, asked = pair
    async with waiting(node, holder):
        await anyio.sleep(AWAY_S)
        await comes_back(holder, asked)


async def test_every_return_is_noticed(pair, monkeypatch):
    monkeypatch.setattr("kukuri_sidecar.rooms.blobs.search.FIRST_ROUND_S", 100.0)
    monkeypatch.setattr("kukuri_sidecar.rooms.blobs.search.LAST_ROUND_S", 100.0)
    node, holder, asked = pair
    async with waiting(node, holder):
        for _ in range(NEWS_BURST + 1):
            await anyio.sleep(115)
            await comes_back(holder, asked)
            holder.endpoint.is_up = False


async def test_leaving_a_topic_does_not_end_the_wait(pair):
    node, holder, asked = pair
    await node.join()
    async with waiting(node, holder):
        await anyio.sleep(AWAY_S)
        await node.topics.leave(TOPIC, forget=True)
        node.topics._call_back(holder.id)
        await comes_back(holder, asked)


async def test_a_holder_that_connects_is_asked_at_once(pair):
    node, holder, asked = pair
    async with waiting(node, holder):
        await anyio.sleep(AWAY_S)
        holder.endpoint.is_up = True
        await holder.peers.connect(node.hint, 5.0)
        await until(lambda: asked, 1.0)


@pytest.mark.parametrize("is_member", [False, True])
async def test_the_nudges_end_with_the_last_one_who_waits(pair, is_member):
    node, holder, _ = pair
    if is_member:
        await node.join(holder.hint)
    async with waiting(node, holder):
        async with waiting(node, holder):
            await anyio.sleep(20)
        assert node.peers.absences.nudges
    assert bool(node.peers.absences.nudges) is is_member
