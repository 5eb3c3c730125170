"""A quiet swarm stops changing its neighbors, also when all delays are equal."""

from asyncio import sleep
from math import inf

import pytest

from kits.gossip_script import TOPIC
from kukuri_sidecar.proto.gossip.config import GossipCoreConfig, MembershipConfig, ProbeConfig
from kukuri_sidecar.proto.gossip.events import Received, SetActiveView
from kukuri_sidecar.wire.gossip_messages import PeerWithData, ShuffleReply
from sim.gossip_sim import GossipSim
from sim.kernel import LinkConfig
from sim.town.expectations import expect_rest
from sim.town.stories import WAYS
from sim.town.town import in_town

TRIP_S = 0.04


def with_places(count):
    # Without Shuffles and probes, as they could end a ring by chance.
    membership = MembershipConfig(active_view=count, first_shuffle_s=inf, shuffle_interval_s=inf)
    return GossipCoreConfig(membership=membership, probe=ProbeConfig(interval_s=inf))


def ring(size, trip_s, seed=0):
    """Give each member a neighbor and a free place, and let it ask the next."""
    sim = GossipSim(0, seed, LinkConfig(latency_s=(trip_s, trip_s)))
    members = [sim.add_node(with_places(2)) for _ in range(size)]
    for member in members:
        sim.join(member.number)
        sim.join(sim.add_node(with_places(1)).number, [member.number])
    sim.run(60.0)
    for member, asked in zip(members, members[1:] + members[:1], strict=True):
        (neighbor,) = member.core.neighbors(TOPIC)
        sim.handle(member, Received(neighbor, TOPIC, ShuffleReply((PeerWithData(asked.id, None),))))
    return sim


def free_places(sim, size):
    return sum(2 - len(member.core.neighbors(TOPIC)) for member in sim.nodes[:size])


@pytest.mark.parametrize("trip_s", [0.001, TRIP_S, 0.2, 1.0])
@pytest.mark.parametrize("size", [3, 4, 5])
def test_a_ring_of_requests_ends(size, trip_s):
    for seed in range(5):
        sim = ring(size, trip_s, seed)
        sim.run(60 * trip_s)
        sim.check_rest()
        assert free_places(sim, size) <= 2


def test_the_first_turn_of_a_ring_delays_nobody():
    sim = ring(3, TRIP_S)
    sim.run(3.01 * TRIP_S)
    assert free_places(sim, 3) == 3
    assert all(sim.view(number).pending for number in range(3))


def test_a_member_that_waits_asks_at_once_when_it_loses_another_neighbor():
    sim = ring(3, TRIP_S)
    sim.run(6.01 * TRIP_S)
    assert not sim.view(0).pending
    sim.crash([3], lambda: 0.0)
    sim.run(0.0)
    assert sim.view(0).pending


def tell(laptop, event):
    with laptop._running():
        laptop.sidecar.node.topics.swarm.handle(event)


@in_town
async def test_a_ring_of_whole_nodes_ends(town):
    async def start():
        config = {"enable_pkarr": False, "net": {"bind_v4": "0.0.0.0:4433"}}
        laptop = await town.laptop(WAYS["no DHT"] | WAYS["no relay"] | config, router="none").start()
        tell(laptop, SetActiveView(2))  # Fewer than a host can set, so that six laptops are enough.
        return laptop

    async def join(laptop, room, *others):
        return await laptop.join(
            **room, presence=None, bootstrap=[f"{one.id}@{one.ip}:4433" for one in others]
        )

    members, room = [await start() for _ in range(3)], town.new_room()
    for member in members:
        topic_id = await join(member, room)
        await join(friend := await start(), room, member)
        tell(friend, SetActiveView(1))
    await sleep(2)
    pairs = list(zip(members, members[1:] + members[:1], strict=True))
    for member, asked in pairs:  # Now no request has to wait for a handshake.
        await member.call("peer.connect", peer=f"{asked.id}@{asked.ip}:4433")
    await sleep(0.5)
    for member, asked in pairs:
        (neighbor,) = member.neighbors(topic_id)
        tip = ShuffleReply((PeerWithData(bytes.fromhex(asked.id), None),))
        tell(member, Received(bytes.fromhex(neighbor), bytes.fromhex(topic_id), tip))
    await sleep(3)
    for member in members:
        assert any(getattr(event, "reason", None) == "evicted_us" for event in member.events)
    await expect_rest(town.laptops, 2.0)


def check_swarm(seed):
    count, trip_s = 4 + seed % 27, (0.001, 0.02, 0.04, 0.15, 0.3, 0.7, 1.5)[seed % 7]
    sim = GossipSim(count, seed, LinkConfig(latency_s=(trip_s, trip_s)))
    for number in range(count):
        sim.join(number, [0] if number else [])
        sim.run((0.0, 0.05, 1.0, 0.01)[seed % 4])
    for dead in ([], sim.rng.sample(range(count), 1 + count // 5)):
        sim.crash(dead)
        sim.run(3.0 + 150 * trip_s)
        sim.check_rest()


@pytest.mark.parametrize("seed", [8, 13, 168])  # Each of these forms a ring.
def test_a_swarm_comes_to_rest_after_its_start_and_after_a_loss(seed):
    check_swarm(seed)


@pytest.mark.slow
def test_many_swarms_come_to_rest():
    for seed in range(27 * 7 * 4):
        check_swarm(seed)
