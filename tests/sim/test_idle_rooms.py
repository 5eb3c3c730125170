"""Rooms in which nothing happens send next to nothing, and still heal. Run with -s for the figures."""

from math import inf

import pytest

from kukuri_sidecar.proto.gossip.config import GossipCoreConfig, MembershipConfig
from sim.gossip_scenarios import DIAL_TIMEOUT_S, kill
from sim.gossip_sim import GossipSim

HOUR_S = 3_600.0
RESTLESS = GossipCoreConfig(membership=MembershipConfig(calm_after_s=inf))


def room(count, seed, config=None):
    sim = GossipSim(0, seed, are_sidecars=True)
    sim.dial_timeout_s = DIAL_TIMEOUT_S
    for _ in range(count):
        sim.add_node(config)
    sim.bootstrap()
    sim.run(600.0)
    return sim


@pytest.mark.repeated
@pytest.mark.parametrize("count", [2, 4, 7, 13, 25])
def test_an_idle_room_sends_a_tenth_of_the_messages_at_most(count):
    def hourly(config):
        sim = room(count, 0, config)
        sim.controls = 0
        sim.run(HOUR_S)
        assert sim.largest_component() == count
        return sim.controls / count

    calm, restless = hourly(None), hourly(RESTLESS)
    print(f"{count} members: {calm:.0f} messages an hour each, against {restless:.0f}")
    assert 0 < calm <= restless / 10


def split_and_mended(count, seed, config=None):
    sim = room(count, seed, config)
    members = sim.rng.sample(range(count), count)
    sim.cut(members[: count // 2], members[count // 2 :], notice_s=lambda: 15.0)
    sim.run(900.0)
    assert sim.largest_component() < count
    sim.links.heal()
    return sim


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("count", [2, 4, 6])
def test_a_small_room_heals_without_a_word(count, seed):
    sim = split_and_mended(count, seed)
    sim.run(90.0)
    assert sim.largest_component() == count


@pytest.mark.repeated
@pytest.mark.parametrize("seed", range(3))
@pytest.mark.parametrize("count", [8, 13, 25])
def test_a_larger_room_heals_at_its_first_message(count, seed):
    sim = split_and_mended(count, seed)
    heard = []
    sim.on_delivered = lambda node, _: heard.append(node.number)
    sim.broadcast(0, b"anybody there?")
    sim.run(30.0)
    assert sorted(heard) == [*range(1, count)]
    assert sim.largest_component() == count


@pytest.mark.parametrize("seed", range(3))
def test_a_calm_room_survives_the_loss_of_most_members(seed):
    sim = room(25, seed)
    sim.run(900.0)
    assert kill(sim, 0.8, times=(10.0,)).delivery[10.0] == 1.0
