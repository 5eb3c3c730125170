"""Swarms of the production core on simulated links: iroh-gossip's limits, our targets, global invariants.

A failure prints its seed; a fix adds it to the list of seeds.
"""

from __future__ import annotations

from dataclasses import replace
from statistics import mean

import pytest

from kits.cases import slow
from kukuri_sidecar.wire.gossip_messages import Gossip, GossipMessage
from sim.gossip_scenarios import churn, first_neighbors_die, join_flood, kill, partition, settled
from sim.gossip_sim import RUST, UPSTREAM_SEEDS, Figures, GossipSim, SimNode, run_scenario
from sim.kernel import Kernel, LinkConfig

# iroh-gossip tests/sim.rs: single, multi, burst
GATES = {"single": (15.0, 0.2), "multi": (18.0, 1.0), "all": (30.0, 3.0)}


def rounds_of(scenario: str, count: int, seed: int) -> int:
    if scenario != "all" or count == 20:
        return 30
    return 5 if seed == 0 else 2  # iroh-gossip's test runs 5 with seed 0; a round has 25,000 messages


@pytest.mark.parametrize(
    ("count", "seed"),
    [
        *((20, seed) for seed in UPSTREAM_SEEDS),
        (100, UPSTREAM_SEEDS[0]),
        *(pytest.param(100, seed, marks=pytest.mark.slow) for seed in UPSTREAM_SEEDS[1:]),
    ],
)
@pytest.mark.parametrize("scenario", list(GATES))
@pytest.mark.repeated
def test_upstreams_hard_gates(scenario: str, count: int, seed: int) -> None:
    sim, figures = run_scenario(scenario, count, seed, rounds=rounds_of(scenario, count, seed))
    max_ldh, max_rmr = GATES[scenario]
    assert figures.missed == 0
    assert figures.isolated == 0
    assert figures.ldh < max_ldh
    assert figures.rmr < max_rmr
    sim.run(2.0)
    sim.check_invariants()
    sim.check_rest()


@pytest.mark.parametrize(("scenario", "count"), [("single", 100), ("multi", 100), ("all", 20)])
@pytest.mark.long
def test_we_keep_up_with_the_figures_of_rust(scenario: str, count: int) -> None:
    """The figures were measured with the real Rust code; the mean of four seeds varies by about 20 %."""
    rmr, ldh, duration_ms = RUST[scenario, count]
    rounds = 10 if scenario == "all" else 30
    runs = [run_scenario(scenario, count, seed, rounds)[1] for seed in UPSTREAM_SEEDS]
    assert mean(f.rmr for f in runs) <= 1.25 * rmr
    assert mean(f.ldh for f in runs) <= 1.25 * ldh
    assert mean(f.duration_s for f in runs) <= 1.25 * duration_ms / 1000
    assert all(f.missed == 0 for f in runs)


@pytest.mark.slow
def test_a_thousand_nodes() -> None:
    """Targets: RMR <= 0.12 (iroh-gossip: 0.48) and 4.9 neighbors (iroh-gossip: 4.2).

    Neighbors are counted at the same time as in iroh-gossip's simulator, a second after all have joined at
    once.
    """
    sim, figures = run_scenario("multi", 1_000, seed=0)
    assert figures.missed == figures.isolated == 0
    assert figures.rmr <= 0.12
    assert figures.ldh < 18.0
    assert figures.duration_s < 0.6
    assert figures.mean_active >= 4.9
    sim.run(30.0)
    assert sim.mean_active() >= 4.98
    assert sim.largest_component() == 1_000
    sim.check_invariants()
    sim.check_rest()


def test_the_same_seed_gives_the_same_run() -> None:
    def figures(seed: int) -> tuple[Figures, int]:
        sim, result = run_scenario("multi", 40, seed, rounds=5)
        return result, sim.kernel.steps

    assert figures(7) == figures(7)
    assert figures(7) != figures(8)


@pytest.mark.parametrize("seed", range(5))
@pytest.mark.repeated
def test_jitter_does_no_harm(seed: int) -> None:
    links = LinkConfig(latency_s=(0.010, 0.050), jitter_s=0.050)
    sim, figures = run_scenario("multi", 50, seed, links=links)
    assert figures.missed == 0
    sim.run(2.0)
    sim.check_invariants()


@pytest.mark.repeated
@pytest.mark.parametrize("seed", range(3))
def test_lost_messages_are_repaired(seed: int) -> None:
    """2 % of all messages are lost, as when streams are reset; lazy links repair the losses."""
    sim = GossipSim(50, seed)
    sim.bootstrap()
    sim.links.config = replace(sim.links.config, loss=0.02)
    missed = sum(sim.round([(sim.rng.randrange(50), b"m%d" % i)]).missed for i in range(20))
    assert missed <= 20 * 49 * 0.001


@pytest.mark.parametrize("seed", range(3))
@pytest.mark.repeated
def test_sidecars_hear_everything_by_the_shortest_way(seed: int) -> None:
    """Ten messages a second from many publishers: additional copies halve the largest delay."""

    def slowest_s(*, are_sidecars: bool) -> float:
        sim = GossipSim(50, seed, links=LinkConfig(latency_s=(0.0075, 0.0075)), are_sidecars=are_sidecars)
        sim.bootstrap()
        sim.run(5.0)
        stats = []
        for number in range(50):
            stats.append(sim.round([(number, b"m%d" % number + bytes(250))]))
            sim.run(0.1)
        assert not any(one.missed for one in stats)
        sim.check_invariants()
        # Messages too large for additional copies still use a spanning tree.
        assert sim.round([(7, bytes(2_000))]).rmr < 0.05
        return max(one.duration_s for one in stats)

    assert slowest_s(are_sidecars=True) <= slowest_s(are_sidecars=False) / 2


@pytest.mark.parametrize("seed", range(3))
def test_what_a_sidecar_says_next_takes_the_same_way_and_comes_once(seed: int) -> None:
    sim = GossipSim(50, seed, links=LinkConfig(latency_s=(0.005, 0.03)), are_sidecars=True)
    sim.bootstrap()
    sim.run(5.0)
    for number in range(5):
        flood = sim.round([(number, b"%d" % number)])
        sim.run(0.1)
        assert flood.rmr > 0.5
        for i in range(3):
            following = sim.round([(number, b"%d %d" % (number, i))])
            assert (following.missed, sim.payloads) == (0, 49)
            assert following.duration_s == pytest.approx(flood.duration_s, rel=0.1)


class _Droppers(GossipSim):
    """The first three nodes forward only the messages that start a tree, and drop all others."""

    def _send(self, node: SimNode, to: int, message: GossipMessage) -> None:
        is_onward = isinstance(message, Gossip) and bool(message.round)
        if node.number >= 3 or not is_onward or (message.tree and message.id.startswith(message.tree)):
            super()._send(node, to, message)


@pytest.mark.long
def test_whoever_drops_what_others_rely_on_delays_little() -> None:
    sim = _Droppers(40, 1, links=LinkConfig(latency_s=(0.005, 0.03)), are_sidecars=True)
    sim.bootstrap()
    sim.run(5.0)
    sent: dict[bytes, float] = {}
    took_s: list[float] = []
    sim.on_delivered = lambda _, effect: took_s.append(sim.kernel.now - sent[effect.content])
    for number in range(1_000):
        content = b"%d" % number
        sent[content] = sim.kernel.now
        sim.broadcast(sim.rng.randrange(3, 40), content)
        sim.run(0.1)
    sim.run(3.0)
    assert len(took_s) == 1_000 * 39
    assert sum(one > 0.2 for one in took_s) < 0.003 * len(took_s)


def test_the_kernel_keeps_the_order_of_equal_times() -> None:
    kernel = Kernel()
    order: list[int] = []
    for i in range(100):
        kernel.schedule(1.0, order.append, i)
    kernel.run_until(0.5)
    assert (order, kernel.now) == ([], 0.5)
    kernel.run_until(1.0)
    assert order == list(range(100))


@pytest.mark.parametrize(
    ("count", "killed", "at", "target"),
    [(300, 0.5, 0.0, 0.98), *slow((1_000, 0.9, 4.0, 0.99), (1_000, 0.95, 30.0, 0.95))],
)
@pytest.mark.long
def test_a_mass_failure_is_survived(count: int, killed: float, at: float, target: float) -> None:
    """iroh-gossip with 1,000 nodes: 0.99 at 4 s after 90 % died, 0.63 at 30 s after 95 %."""
    failure = kill(settled(count, seed=0, quiet_s=60.0), killed, times=(at,))
    assert failure.delivery[at] >= target
    assert failure.largest_part >= 0.95


@pytest.mark.long
@pytest.mark.parametrize("seed", range(4))
@pytest.mark.repeated
def test_a_partition_of_half_an_hour_heals_within_five_seconds(seed: int) -> None:
    healing = partition(30, 1_800.0, seed)
    assert healing.before < 0.6
    assert healing.healed_after_s is not None
    assert healing.healed_after_s <= 5.0
    assert healing.joins <= 10


def test_a_partition_lasts_if_nobody_probes() -> None:
    """HyParView alone heals a partition only by chance; this is the reason for our IHave probe."""
    assert partition(30, 600.0, seed=0, plain=1.0, limit_s=20.0).healed_after_s is None


@pytest.mark.repeated
@pytest.mark.parametrize("seed", range(3))
def test_one_of_five_peers_with_a_probe_heals_the_swarm_for_all(seed: int) -> None:
    """Six of thirty peers probe, each every 20 seconds.

    Within that time one of them reaches the other half.
    """
    healing = partition(30, 600.0, seed, plain=0.8)
    assert healing.healed_after_s is not None
    assert healing.healed_after_s <= 20.0


@pytest.mark.long
def test_whose_first_neighbors_die_is_found_again_among_plain_peers_too() -> None:
    """If all ten peers are plain, 3 of these 300 swarms isolate a member."""
    assert [seed for seed in range(300) if first_neighbors_die(seed) < 1.0] == []


@pytest.mark.long
def test_churn_of_ten_percent_a_minute_loses_nothing() -> None:
    """Our goal is 1 % a minute; iroh-gossip loses messages at 10 %."""
    result = churn(100, per_minute=0.1, minutes=5.0, seed=1)
    assert result.worst == 1.0
    assert result.mean_active >= 4.7
    assert result.isolated == 0


@pytest.mark.long
@pytest.mark.parametrize("seed", range(2))
@pytest.mark.repeated
def test_a_join_flood_does_not_eclipse_a_peer(seed: int) -> None:
    """Two honest neighbors at any second and 99 % delivery; iroh-gossip keeps no honest neighbor."""
    flood = join_flood(100, strangers=400, seconds=30.0, seed=seed)
    assert flood.safe == 1.0
    assert flood.delivery >= 0.99
