"""Thousands of production DHT nodes, compared with our targets.

Virtual time and a fixed seed give the same figures on every machine.
"""

from __future__ import annotations

import pytest

from kits.cases import slow
from kukuri_sidecar.proto.dht.events import (
    AnnouncePeer,
    Ending,
    GetMutable,
    GetPeers,
    PutMutable,
    WriteOutcome,
)
from kukuri_sidecar.wire.bencode import Encoded, encode
from kukuri_sidecar.wire.ids import Target
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.mutable_item import sign_item
from sim.dht_scenarios import Figures, churn, look_up, publish, settled, surround
from sim.dht_sim import DhtSim

SEED = 20_261_124
MAX_NODE_BYTES = 15 * 1_024
SUCCESS = {0.0: 0.999, 0.1: 0.999, 0.2: 0.999, 0.6: 0.98}


def hold_against_targets(figures: Figures) -> None:
    assert figures.found >= SUCCESS[figures.dead]
    if figures.dead <= 0.2:
        assert figures.first_s(50) <= 0.27
        assert figures.first_s(95) <= 0.5
        assert figures.took_s(50) <= 0.65
        assert figures.took_s(95) <= 1.0
        assert figures.questions <= 60
        assert figures.depth(50) <= 6


@pytest.mark.slow
def test_ten_thousand_nodes_on_messages() -> None:
    """About 20 s of one core; `make sim-dht` measures more items, and up to 50,000 nodes."""
    sim, _ = settled(10_000, SEED)
    assert sim.node_bytes <= MAX_NODE_BYTES
    items, puts = publish(sim, 200)
    assert puts.accuracy >= 0.98
    assert all(report.write and report.write.stored >= 20 for report in puts.reports)
    for dead in (0.0, 0.2, 0.6):
        hold_against_targets(look_up(sim, items, dead))


@pytest.mark.slow
def test_a_thousand_nodes_on_datagrams() -> None:
    """Includes the codecs; the figures must be the same."""
    sim, _ = settled(1_000, SEED, is_byte_level=True)
    items, puts = publish(sim, 40)
    assert puts.accuracy >= 0.98
    for dead in (0.0, 0.2):
        hold_against_targets(look_up(sim, items * 3, dead))


def joined(nodes: int, *, loss: float = 0.0) -> DhtSim:
    sim = DhtSim(SEED, is_byte_level=True, loss=loss)
    sim.join(nodes)
    return sim


@pytest.mark.parametrize("loss", [0.05, *slow(0.0)])
@pytest.mark.long
def test_nodes_that_join_one_by_one_find_each_other(loss: float) -> None:
    """No routing table is prefilled: every node starts with three others."""
    sim = joined(100, loss=loss)
    items, puts = publish(sim, 20)
    assert puts.accuracy >= 0.95
    figures = look_up(sim, items, 0.2)
    assert figures.found == 1.0
    assert sim.datagrams / len(sim.nodes) < 400


@pytest.mark.slow
def test_a_thousand_nodes_join_one_by_one() -> None:
    sim = joined(1_000)
    items, puts = publish(sim, 100)
    assert puts.accuracy >= 0.95
    hold_against_targets(look_up(sim, items, 0.2))


@pytest.mark.long
def test_a_small_network_answers_soon_after_half_of_it_has_died() -> None:
    sim, _ = settled(12, SEED)
    items, _ = publish(sim, 3)
    figures = look_up(sim, items, 0.5)
    assert figures.found == 1
    assert figures.took_s(95) < 1.5


def test_values_too_large_for_strangers_cost_one_round_trip_more() -> None:
    """Serving nodes ping an unverified address before they send it more than three times the query's size."""
    sim, _ = settled(500, SEED)
    items, _ = publish(sim, 20, value_bytes=900)
    figures = look_up(sim, items, 0.2)
    assert figures.found == 1.0
    assert figures.first_s(50) <= 0.5


def test_peers_are_found_by_infohash_alone() -> None:
    sim, _ = settled(500, SEED)
    info_hash = Target(sim.rng.randbytes(20))
    announcers = sim.rng.sample(sim.nodes, 5)
    for node in announcers:
        report = sim.do(node, AnnouncePeer(sim.next_id(), info_hash, 4_433))
        assert report.write is not None
        assert report.write.outcome is WriteOutcome.STORED
    found = set()
    sim.on_effect = lambda node, effect: found.update(getattr(effect, "peers", ()))
    sim.kill(0.2, keep=announcers)
    sim.do(sim.rng.choice(sim.alive), GetPeers(sim.next_id(), info_hash))
    assert found == {node.addr for node in announcers}


# --- attackers ----------------------------------------------------------------------------------------------


@pytest.mark.long
def test_two_hundred_sybils_around_the_key_hide_nothing() -> None:
    """Ids within 2^-30 of the target in five /24 networks.

    They answer, but discard what they should store.
    """
    sim, _ = settled(2_000, SEED)
    items, _ = publish(sim, 10)
    for item in items:
        surround(sim, item.target, 200)
    assert look_up(sim, items * 3, 0.2).found >= 0.99
    for _ in range(5):  # now the Sybils are present before the item
        item = sign_item(SecretKey(sim.rng.randbytes(32)), Encoded(encode(b"late")), 1)
        surround(sim, item.target, 200)
        put = sim.do(sim.rng.choice(sim.alive), PutMutable(sim.next_id(), item))
        assert put.write is not None
        assert put.write.stored >= 20
        found = sim.do(sim.rng.choice(sim.alive), GetMutable(sim.next_id(), item.public_key))
        assert found.first_s is not None


# --- time ---------------------------------------------------------------------------------------------------


@pytest.mark.long
def test_half_an_hour_of_hectic_churn() -> None:
    result = churn(SEED, nodes=80, hours=0.5, half_life_s=900.0)
    assert result.deaths > 50
    assert result.share >= 0.995


@pytest.mark.slow
@pytest.mark.timeout(900)
def test_six_hours_of_churn() -> None:
    """Exponential lifetimes with a median of one hour, items published every hour."""
    result = churn(SEED, nodes=300, hours=6.0)
    assert result.deaths > 1_000
    assert result.share >= 0.995
    assert result.datagrams_per_node_s < 0.5


@pytest.mark.long
def test_the_same_seed_gives_the_same_run() -> None:
    runs = []
    for _ in range(2):
        sim = DhtSim(SEED)
        sim.join(60)
        items, puts = publish(sim, 5)
        runs.append((sim.now, sim.datagrams, puts.reports, look_up(sim, items, 0.2).reports))
    assert runs[0] == runs[1]


def test_a_lonely_node_says_so() -> None:
    sim = DhtSim(SEED)
    node = sim.add()
    report = sim.do(node, GetPeers(sim.next_id(), Target(bytes(20))))
    assert report.ending is Ending.NO_NODES
