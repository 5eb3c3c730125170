"""Bandwidth caps and slow links on the virtual clock; tests/e2e/test_bandwidth.py uses real ones."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import suppress
from random import Random

import anyio
import pytest

from kukuri_sidecar.errors import RateLimited
from kukuri_sidecar.node.config.layers import resolve
from kukuri_sidecar.node.states import TopicState
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.wire.ids import TopicId
from sim.nodes import TOPIC, Node, World, simulated_world, until

pytestmark = pytest.mark.anyio

THIN = 16_000  # bytes/s: 128 kbit/s


@pytest.fixture
async def world(rng: Random) -> AsyncIterator[World]:
    async with simulated_world(rng) as world:
        yield world


async def pair(world: World, **config: object) -> tuple[Node, Node]:
    a, b = await world.node(**config), await world.node()
    await b.join(mode=Mode.AUTO)
    await a.join(b.hint, mode=Mode.AUTO)
    await until(lambda: a.neighbors() == b.neighbors() == 1, 1)
    return a, b


async def flood(node: Node, seconds: float, bytes_per_s: float, size: int = 1_000) -> tuple[list[bytes], int]:
    """Publish at a rate; return the accepted messages and the number of refused ones."""
    accepted, refused, end = [], 0, anyio.current_time() + seconds
    while anyio.current_time() < end:
        payload = (len(accepted) + refused).to_bytes(4, "big") + bytes(size - 4)
        try:
            node.publish(payload)
            accepted.append(payload)
        except RateLimited:
            refused += 1
        await anyio.sleep(size / bytes_per_s)
    return accepted, refused


@pytest.mark.long
@pytest.mark.parametrize("cap", [10_000, 200_000])
async def test_a_cap_on_sending_holds_and_is_used(world: World, cap: int) -> None:
    a, b = await pair(world, bandwidth={"up_bytes_per_s": cap})
    before = a.endpoint.sent
    accepted, refused = await flood(a, 10, 2.0 * cap)
    assert a.endpoint.sent - before == pytest.approx(10 * cap, rel=0.05)
    assert refused, "the host is told, not left to lose messages"
    await until(lambda: b.received == accepted, 5)


async def test_a_cap_is_shared_by_all_peers_fairly(world: World) -> None:
    hub = await world.node(bandwidth={"up_bytes_per_s": 50_000})
    await hub.join()
    others = [await world.node() for _ in range(4)]
    for index, other in enumerate(others):
        topic_id = TopicId(bytes([index]) * 32)
        await hub.join(topic_id=topic_id, mode=Mode.AUTO)
        await other.join(hub.hint, topic_id=topic_id, mode=Mode.AUTO)
    await until(lambda: all(topic.neighbors for topic in hub.topics.list(None) if topic.topic_id != TOPIC), 2)

    async def say(index: int) -> None:
        end = anyio.current_time() + 10
        while anyio.current_time() < end:
            payload = anyio.current_time().hex().encode() + bytes(1_000)
            with suppress(RateLimited):
                hub.publish(payload, topic_id=TopicId(bytes([index]) * 32))
            await anyio.sleep(0.01 * (index + 1))  # rates differ by a factor of four

    async with anyio.create_task_group() as tasks:
        for index in range(4):
            tasks.start_soon(say, index)
    shares = [len(other.received) for other in others]
    assert sum(shares) ** 2 / (4 * sum(share**2 for share in shares)) > 0.9, "Jain's index"


async def test_a_cap_on_receiving_slows_the_sender_down(world: World) -> None:
    """Flow control credit for received data is returned later; no message is lost."""
    a, b = await pair(world)
    b.peers.configure(resolve({"host": {"bandwidth": {"down_bytes_per_s": 20_000}}}).config)
    accepted, _ = await flood(a, 2, 100_000)
    await until(lambda: b.received == accepted, 1)
    assert b.peers.links.traffic.slowed > 10


@pytest.mark.long
@pytest.mark.parametrize("adaptive", [True, False])
@pytest.mark.repeated
async def test_what_keeps_the_swarm_together_overtakes_messages(world: World, adaptive: bool) -> None:
    """Joins stay fast while three times the link's capacity is published.

    Without adaptive sending they wait behind all messages.
    """
    a, b = await pair(world, bandwidth={"adaptive": adaptive})
    await flood(a, 1, THIN)
    a.endpoint.bytes_per_s = THIN
    joins_s: list[float] = []

    async def join() -> None:
        for number in range(1, 21):
            topic_id = TopicId(bytes([number]) * 32)
            await b.join(topic_id=topic_id)
            await a.join(b.hint, topic_id=topic_id)  # its response uses the slow link
            start = anyio.current_time()
            await until(lambda: b.topics.states()[TopicState.JOINED] == 1 + number)  # noqa: B023
            joins_s.append(anyio.current_time() - start)
            await anyio.sleep(1)

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(join)
        await flood(a, 20, 3 * THIN, size=500)
        tasks.cancel_scope.cancel()
    if adaptive:
        assert len(joins_s) > 15
        assert sorted(joins_s)[-2] < 0.5, "all but the one at the moment of the change"
        assert max(joins_s) < 1.5
    else:
        assert max(joins_s) > 5
    a.endpoint.bytes_per_s = 1_000_000
    await flood(a, 5, 3 * THIN)
    assert not adaptive or a.peers.links.backlog_bytes < 3 * THIN, "what waited has gone"


async def test_what_was_not_passed_on_in_time_is_asked_for_later(world: World) -> None:
    """Six seconds' worth of messages arrives at once for a peer without other neighbors.

    Most payloads are dropped, but the peer requests them later, so none is lost.
    """
    hub = await world.node(bandwidth={"up_bytes_per_s": 10_000})
    one, two = await world.node(), await world.node()
    world.chain(one, hub, two)
    await hub.join(mode=Mode.AUTO)
    await one.join(hub.hint, mode=Mode.AUTO)
    await two.join(hub.hint, mode=Mode.AUTO)
    await until(lambda: hub.neighbors() == 2 and one.neighbors(), 2)
    said, _ = await flood(one, 1, 60_000)
    await until(lambda: len(two.received) == len(said), 30)
    assert hub.peers.links.bandwidth.counters.shed > 20
    assert sorted(two.received) == said
