"""The delivery contract among many members and many authors."""

from __future__ import annotations

import pytest

from kukuri_sidecar.proto.delivery.log import KEEP_S
from kukuri_sidecar.proto.delivery.repair import GIVE_UP_S
from kukuri_sidecar.proto.delivery.state import MAX_VIEWS
from kukuri_sidecar.wire.keys import SecretKey
from sim.crowd import Plan, run
from sim.crowd_sim import Author, CrowdSim, Member
from sim.kernel import LinkConfig


@pytest.mark.long
def test_a_hundred_members_get_all_that_twenty_write_during_churn() -> None:
    outcome = run(Plan(members=100, authors=20, wrong_clocks=1))
    assert (outcome.missed, outcome.gaps, outcome.disordered) == (0, 0, 0)
    assert outcome.deliveries > 3_500
    assert outcome.repair_bytes > 0
    assert outcome.gossip_bytes + outcome.report_bytes + outcome.repair_bytes < 2_000


def back_after(authors: int, latency_s: float) -> tuple[CrowdSim, Member]:
    """Return a swarm of two and its member that was cut off while each of ``authors`` wrote a message."""
    sim = CrowdSim(0, LinkConfig(latency_s=(latency_s, latency_s)))
    stays, away = sim.add_member(), sim.add_member()
    third = sim.add_member()  # Authors write only while their member has a neighbour.
    sim.run(10.0)
    sim.cut([away.node.number], notice_s=lambda: 0.0)
    sim.run(1.0)
    for _ in range(authors):
        sim.publish(Author(SecretKey(sim.rng.randbytes(32)), stays))
    sim.run(1.0)
    sim.leave(third)
    sim.run(sim.config.broadcast.cache_s + 2)
    assert (len(stays.got), len(away.got)) == (authors, 0)
    sim.links.heal()
    return sim, away


@pytest.mark.parametrize("authors", [MAX_VIEWS - 1, MAX_VIEWS, MAX_VIEWS + 1])
@pytest.mark.repeated
def test_a_member_that_was_cut_off_gets_the_last_message_of_every_author(authors: int) -> None:
    sim, away = back_after(authors, latency_s=0.02)
    sim.run(45.0)
    assert (len(away.got), away.gaps) == (authors, [])


@pytest.mark.long
def test_sessions_that_queue_for_a_distant_neighbour_are_not_given_up() -> None:
    sim, away = back_after(1_300, latency_s=0.2)
    sim.run(85.0)
    assert (len(away.got), away.gaps) == (1_300, [])


@pytest.mark.long
def test_a_queue_puts_no_gap_off_for_longer_than_the_logs_last() -> None:
    sim, away = back_after(1_000, latency_s=0.9)  # Asking for all would take four minutes.
    sim.run(KEEP_S + GIVE_UP_S + 15)
    assert 0 < len(away.gaps) < 1_000
    assert len(away.got) + len(away.gaps) == 1_000


@pytest.mark.long
def test_views_beyond_the_limit_go_once_their_sessions_have_caught_up() -> None:
    sim, away = back_after(MAX_VIEWS + 100, latency_s=0.1)
    sim.run(10.0)
    (neighbor,) = away.state.neighbors.values()
    assert len(neighbor.views) == MAX_VIEWS + 100
    sim.run(30.0)
    sim.publish(Author(SecretKey(bytes(32)), sim.by_id[neighbor.peer]))
    sim.run(1.0)
    assert len(neighbor.views) == MAX_VIEWS
