"""Which neighbours are dialled anew; `tests/interop/test_mixed_swarm.py` tests real ones."""

import anyio
import pytest

from kukuri_sidecar.events import NeighborDownEvent, NeighborUpEvent
from kukuri_sidecar.node.peers.links import MUTE_TIMEOUT_S
from kukuri_sidecar.node.topics.link_watch import AGAIN_S, ANSWER_S, SILENCE_S
from kukuri_sidecar.wire.gossip_messages import Prune
from sim.nodes import simulated_world, until

pytestmark = pytest.mark.anyio

MOMENT_S = 0.2


@pytest.fixture
async def world(rng):
    async with simulated_world(rng) as world:
        yield world


async def neighbours(world, *, is_sidecar):
    ours, other = await world.node(), await world.node(gossip={"announce_capabilities": is_sidecar})
    await other.join()
    await ours.join(other.hint)
    await until(lambda: ours.neighbors() == other.neighbors() == 1)
    return ours, other, ours.peers.connection(other.id)


def changes(node):
    return [type(one) for one in node.events if isinstance(one, NeighborUpEvent | NeighborDownEvent)]


def silence(link):
    """Let a link acknowledge data but send none, like a Rust node whose send loop has died."""
    link.queue = lambda _: None


@pytest.mark.parametrize("opens_another", [True, False])
async def test_a_neighbour_without_any_stream_is_asked_anew(world, opens_another):
    ours, other, connection = await neighbours(world, is_sidecar=True)
    link = other.peers.links.get(ours.id)
    link.finish()
    link.is_finishing = False
    silence(link)
    await anyio.sleep(MUTE_TIMEOUT_S - MOMENT_S)
    assert not connection.is_closed
    if opens_another:
        del link.queue
        other.say(ours, Prune())
    await anyio.sleep(AGAIN_S + 3 * MOMENT_S)
    assert connection.is_closed is not opens_another
    assert changes(ours) == [
        NeighborUpEvent,
        *([] if opens_another else [NeighborDownEvent, NeighborUpEvent]),
    ]


@pytest.mark.parametrize("answers", [True, False])
async def test_a_silent_neighbour_is_asked_for_a_sign_of_life(world, answers):
    ours, other, connection = await neighbours(world, is_sidecar=False)
    if not answers:
        silence(other.peers.links.get(ours.id))
    await anyio.sleep(SILENCE_S + ANSWER_S - MOMENT_S)
    assert not connection.is_closed
    await anyio.sleep(AGAIN_S + 3 * MOMENT_S)
    assert connection.is_closed is not answers
    assert ours.neighbors() == 1


@pytest.mark.parametrize("why", ["a sidecar", "no neighbour"])
async def test_who_has_no_such_defect_is_left_in_peace(world, why):
    if why == "a sidecar":
        ours, other, connection = await neighbours(world, is_sidecar=True)
        await anyio.sleep(MOMENT_S)
    else:
        ours, other = await world.node(), await world.node(gossip={"announce_capabilities": False})
        await ours.peers.connect(other.hint, 1)
        connection = ours.peers.connection(other.id)
    silence(other.peers.links.get(ours.id))
    await anyio.sleep(5 * SILENCE_S)
    assert not connection.is_closed
