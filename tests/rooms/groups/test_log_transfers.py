"""A stream and its connection stay while a log moves on them, and no longer."""

import anyio
import pytest

from kits.group_kit import founded
from kukuri_sidecar.node.peers.leases import IDLE_S
from kukuri_sidecar.node.peers.link import Frame
from kukuri_sidecar.proto.group.exchange import Exchange
from kukuri_sidecar.rooms.groups.log_transfers import LOOK_S, STALLED_LOOKS, LogTransfers
from kukuri_sidecar.wire.ids import TopicId
from sim.nodes import TOPIC, simulated_world

pytestmark = pytest.mark.anyio
STALLED_S = LOOK_S * STALLED_LOOKS


@pytest.fixture
async def link(rng):
    """A link with records that the peer has not acknowledged, and that nothing else needs."""
    async with simulated_world(rng) as world:
        a, b = await world.node(), await world.node()
        a.peers.learn(b.hint, "ticket")
        a.peers.leases.hold(b.id, "test")
        await a.peers.dial(b.id, 1)
        link = a.peers.links.get(b.id)
        link.write(TopicId(bytes(32)), b"The last stream would never end.")
        await anyio.sleep(1)
        link.connection.reads = False
        link.write(TOPIC, bytes(4_000))
        LogTransfers(TOPIC, a.peers, Exchange(founded()), lambda: None).sent(link)
        a.peers.leases.release(b.id, "test")
        yield link


def acknowledge(link, size):
    link.connection._on_ack(link._outgoing[TOPIC].stream_id, size, 0.0)


@pytest.mark.parametrize("ended_by", ["gossip", "a Disconnect"])
async def test_a_stream_ends_only_when_its_records_are_acknowledged(link, ended_by):
    if ended_by == "gossip":
        link.finish_topic(TOPIC)
    else:
        link.queue(Frame(TOPIC, bytes(4), is_last=True))
        link.flush(anyio.current_time())
    acknowledge(link, link._outgoing[TOPIC].kept_until - 1)
    assert TOPIC in link._outgoing
    acknowledge(link, 1)
    assert TOPIC not in link._outgoing


async def test_a_stream_that_is_used_again_stays(link):
    link.finish_topic(TOPIC)
    link.write(TOPIC, b"again")
    acknowledge(link, link.connection.backlog())
    assert TOPIC in link._outgoing


async def test_a_peer_that_never_acknowledges_loses_its_connection(link):
    link.finish_topic(TOPIC)
    await anyio.sleep(STALLED_S + LOOK_S / 2)
    assert not link.connection.is_closed
    await anyio.sleep(LOOK_S)
    assert link.connection.is_closed


async def test_a_slow_peer_keeps_its_connection_until_it_has_the_records(link):
    for _ in range(5):
        await anyio.sleep(STALLED_S - LOOK_S)
        acknowledge(link, 100)
    assert not link.connection.is_closed
    acknowledge(link, link.connection.backlog())
    await anyio.sleep(IDLE_S + LOOK_S)
    assert link.connection.is_closed
