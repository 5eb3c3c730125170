"""The application's opinion of a peer decides whether it is dialled, admitted, kept and searched for."""

from __future__ import annotations

from collections.abc import AsyncIterator
from random import Random

import anyio
import pytest

from kukuri_sidecar.errors import LimitReached, PeerBlocked, UnknownPeer
from kukuri_sidecar.node.config.layers import resolve
from kukuri_sidecar.node.peers.opinions import (
    MAX_BLOCKED,
    MAX_OPINIONS,
    MAX_PINNED,
    NEUTRAL,
    Opinion,
    Opinions,
)
from kukuri_sidecar.proto.gossip.config import GossipCoreConfig
from kukuri_sidecar.wire.ids import EndpointId
from sim.nodes import TOPIC, World, simulated_world, until

BLOCKED, PINNED = Opinion(blocked=True), Opinion(pinned=True)


def somebody(number: int) -> EndpointId:
    return EndpointId(number.to_bytes(32, "big"))


@pytest.mark.parametrize(
    ("opinion", "most", "limit"),
    [
        (BLOCKED, MAX_BLOCKED, "blocked_peers"),
        (PINNED, MAX_PINNED, "pinned_peers"),
        (Opinion(weight=1), MAX_OPINIONS, "peer_opinions"),
    ],
)
def test_there_are_so_many_of_a_kind(opinion: Opinion, most: int, limit: str) -> None:
    opinions = Opinions()
    opinions.restore((somebody(number), opinion) for number in range(most - 1))
    opinions.set(somebody(most), opinion)
    opinions.set(somebody(most), opinion)
    with pytest.raises(LimitReached) as caught:
        opinions.set(somebody(most + 1), opinion)
    assert caught.value.details == {"limit": limit, "max": most, "retry_at_ms": None}
    opinions.set(somebody(0), NEUTRAL)
    opinions.set(somebody(most + 1), opinion)


def test_the_gossip_core_takes_as_many() -> None:
    config = GossipCoreConfig()
    assert (config.max_blocked, config.max_pinned) == (MAX_BLOCKED, MAX_PINNED)


@pytest.fixture
async def world(rng: Random) -> AsyncIterator[World]:
    async with simulated_world(rng) as world:
        yield world


@pytest.mark.anyio
async def test_a_blocked_peer_is_sent_away_and_comes_in_by_no_door(world: World) -> None:
    """Dials fail in both directions until the block is removed.

    Other members of the topic are not affected.
    """
    a, b, c = [await world.node() for _ in range(3)]
    for node in (a, b, c):
        await node.join(*([] if node is a else [a.hint]))
    await until(lambda: a.neighbors() == b.neighbors() == c.neighbors() == 2)
    await a.peers.connect(b.hint, 1)  # This connection would not idle out.
    a.peers.judge(b.id, BLOCKED)
    await until(lambda: a.peers.connection(b.id) is None, 2)
    await until(lambda: a.neighbors() == b.neighbors() == 1)
    with pytest.raises(PeerBlocked):
        await a.peers.connect(b.hint, 1)
    assert not a.peers.want(b.id)
    dials = len(a.endpoint.dials)
    await b.join(a.hint)
    await anyio.sleep(300)
    assert [row.state for row in a.peers.list() if row.endpoint_id == b.id] == ["blocked"]
    assert a.peers.connection(b.id) is None
    assert len(a.endpoint.dials) == dials
    assert a.info.neighbors == (c.id,)
    b.publish(b"by way of c")
    await until(lambda: a.received == [b"by way of c"])
    a.peers.judge(b.id, NEUTRAL)
    await a.peers.connect(b.hint, 1)


@pytest.mark.anyio
async def test_of_a_stranger_there_is_no_opinion(world: World) -> None:
    a = await world.node()
    with pytest.raises(UnknownPeer):
        a.peers.judge(somebody(7), BLOCKED)
    assert a.peers.list() == []


@pytest.mark.anyio
async def test_who_is_pinned_stays_and_of_the_others_the_worst_goes(world: World) -> None:
    """Lowering max_peers evicts the least useful peers first, but never pinned ones.

    Pinned peers stay connected without any topic.
    """
    a, *others = [await world.node() for _ in range(5)]
    pinned, good, plain, bad = others
    for node in others:
        await node.join(a.hint)
    await a.join()
    await until(lambda: a.peers.connected == 4)
    for node, opinion in ((pinned, Opinion(pinned=True, weight=-100)), (good, Opinion(weight=1))):
        a.peers.judge(node.id, opinion)
    a.peers.judge(bad.id, Opinion(weight=-1))
    for most, left in ((3, {pinned, good, plain}), (2, {pinned, good}), (1, {pinned})):
        a.peers.configure(resolve({"host": {"max_peers": most}}).config)
        assert {connection.peer for connection in a.endpoint.connections} == {node.id for node in left}
    await a.topics.leave(TOPIC)
    assert [connection.peer for connection in a.endpoint.connections] == [pinned.id]
