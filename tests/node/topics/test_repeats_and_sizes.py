"""Repeated payloads and different size limits among simulated nodes."""

from collections.abc import AsyncIterator
from random import Random

import anyio
import pytest

from kukuri_sidecar.errors import DuplicateMessage
from kukuri_sidecar.events import NeighborDownEvent, TopicPublishedEvent
from kukuri_sidecar.node.topics.envelopes import Mode
from kukuri_sidecar.node.topics.settings import JoinRequest
from kukuri_sidecar.proto.gossip.events import Received
from kukuri_sidecar.wire.gossip_messages import Gossip, Prune
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.ids import TopicId
from sim.nodes import TOPIC, Node, World, simulated_world, until

pytestmark = pytest.mark.anyio

MAX_SIGNED = 3_942


@pytest.fixture
async def world(rng: Random) -> AsyncIterator[World]:
    async with simulated_world(rng) as world:
        yield world


async def pair(world: World, mode: Mode = Mode.AUTO, first_limit: int | None = None) -> tuple[Node, Node]:
    a, b = await world.node(), await world.node()
    await a.topics.join(JoinRequest(TOPIC, None, (), mode, first_limit))
    await b.join(a.hint, mode=mode)
    await until(lambda: a.neighbors() == b.neighbors() == 1, 30)
    return a, b


def outcomes(node: Node) -> list[tuple[str, str]]:
    return [(e.message_id, e.state) for e in node.events if isinstance(e, TopicPublishedEvent)]


async def test_no_repeat_is_lost_while_the_members_forget_its_id(world: World) -> None:
    a, b = await pair(world)
    a.publish(b"beat")
    await anyio.sleep(89)
    for _ in range(400):
        a.publish(b"beat")
        await anyio.sleep(0.025)
    await until(lambda: len(b.received) == 401, 5)
    assert sum(not message.verified for message in b.messages) == 2


@pytest.mark.parametrize("size", [MAX_SIGNED - 1, MAX_SIGNED, MAX_SIGNED + 1])
async def test_a_repeat_needs_room_for_the_envelope(world: World, size: int) -> None:
    a, b = await pair(world)
    a.publish(bytes(size))
    if size > MAX_SIGNED:
        with pytest.raises(DuplicateMessage, match="within 3942 bytes"):
            a.publish(bytes(size))
        await anyio.sleep(100)
    a.publish(bytes(size))
    await until(lambda: b.received == [bytes(size)] * 2, 5)


async def test_repeats_are_heard_at_the_rate_of_any_message(world: World) -> None:
    a, b = await pair(world)
    for _ in range(1000):
        a.publish(b"hi")
    await until(lambda: b.received == [b"hi"] * 1000, 5)


async def test_only_a_swarm_message_makes_one_for_neighbors_a_repeat(world: World) -> None:
    a, b = await pair(world)
    for neighbors_only in (True, True, False, True):
        a.publish(b"hi", neighbors_only=neighbors_only)
    await until(lambda: [message.verified for message in b.messages] == [False, False, False, True], 5)


async def test_a_repeat_is_known_after_leaving_and_joining_again(world: World) -> None:
    a, b = await pair(world)
    a.publish(b"hi")
    await anyio.sleep(40)
    await a.topics.leave(TOPIC)
    await anyio.sleep(10)
    await a.join(b.hint, mode=Mode.AUTO)
    a.publish(b"hi", queue=True)
    await until(lambda: b.received == [b"hi", b"hi"], 30)
    await anyio.sleep(100)
    assert a.topics.fill()["gossip.seen"][0] == 0


async def test_queued_repeats_outlast_an_envelope_and_are_confirmed(world: World) -> None:
    a, b = await world.node(), await world.node()
    await a.join(mode=Mode.AUTO)
    for _ in range(3):
        a.publish(b"hi", queue=True, ttl_s=300)
    await anyio.sleep(200)
    await b.join(a.hint, mode=Mode.AUTO)
    await until(lambda: len(outcomes(a)) == len(b.received) == 3, 10)
    assert b.received == [b"hi"] * 3
    assert outcomes(a) == [(message_id(b"hi").hex(), "acked")] * 3


@pytest.mark.parametrize(
    ("mode", "size", "state"),
    [
        (Mode.RAW, 2, "failed"),
        (Mode.AUTO, MAX_SIGNED - 1, "acked"),
        (Mode.AUTO, MAX_SIGNED, "acked"),
        (Mode.AUTO, MAX_SIGNED + 1, "failed"),
    ],
)
async def test_a_queued_payload_that_becomes_a_repeat_fails_unless_it_can_be_signed(
    world: World, mode: Mode, size: int, state: str
) -> None:
    a, b = await pair(world)
    second, payload = TopicId(b"2" * 32), bytes(size)
    await a.join(topic_id=second, mode=mode)
    await anyio.sleep(1)
    assert [a.publish(one, topic_id=second, queue=True) for one in (payload, b"next")] == ["queued"] * 2
    # The same bytes reach the gossip core just before the first neighbour does.
    a.topics.swarm.handle(Received(b.id, second, Gossip(message_id(payload), payload, 0)))
    await b.join(a.hint, topic_id=second, mode=mode)
    await until(lambda: len(outcomes(a)) == 2, 10)
    assert outcomes(a) == [(message_id(payload).hex(), state), (message_id(b"next").hex(), "acked")]
    assert [one.verified for one in b.messages].count(True) == (state == "acked")


async def test_a_raw_payload_is_queued_again_only_after_it_has_expired(world: World) -> None:
    a = await world.node()
    await a.join(mode=Mode.RAW)
    a.publish(b"hi", queue=True, ttl_s=1)
    with pytest.raises(DuplicateMessage):
        a.publish(b"hi", queue=True)
    await anyio.sleep(2)
    assert a.publish(b"hi", queue=True) == "queued"


async def test_a_stream_that_is_older_than_the_join_gets_the_limit_of_the_join(world: World) -> None:
    a, b = await pair(world)
    second = TopicId(b"2" * 32)
    for node in (a, b):
        await node.topics.join(JoinRequest(second, None, (), None, 65_536))
        await anyio.sleep(0.3)
    a.publish(bytes(20_000), topic_id=second, queue=True)
    await until(lambda: b.received == [bytes(20_000)], 10)


async def test_announcing_oversize_messages_is_no_broken_promise(world: World) -> None:
    a, b = await pair(world, first_limit=65_536)
    c = await world.node()
    world.chain(b, a, c)
    await c.topics.join(JoinRequest(TOPIC, None, (a.hint,), None, 65_536))
    await anyio.sleep(40)
    b.say(a, Prune())
    await anyio.sleep(1)
    for number in range(5):
        c.publish(bytes([number]) * 20_000)
    await anyio.sleep(60)
    totals = b.topics.swarm.totals()
    assert totals.grafts_sent > 0
    assert (b.info.invalid, totals.broken_promises) == (5, 0)
    assert not any(isinstance(event, NeighborDownEvent) for event in b.events)
