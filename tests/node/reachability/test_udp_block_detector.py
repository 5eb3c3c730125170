"""Detect blocked UDP within 5 s, and distinguish it from a dead peer, a dead DHT and an unplugged cable."""

from __future__ import annotations

from dataclasses import dataclass, field
from itertools import pairwise
from typing import Any

import pytest
from msgspec.structs import replace

from kukuri_sidecar.assembly.insight import health
from kukuri_sidecar.node.reachability.udp_block_detector import (
    LOOK_S,
    MIN_DENIED,
    MIN_SILENT_HOSTS,
    PAUSE_S,
    Seen,
    UdpBlockDetector,
    Wish,
)
from kukuri_sidecar.node.states import Udp

NOTICED_S = 5.0  # blocked UDP must be reported within this time


@dataclass
class World:
    """Observes like the node: every second, and every `LOOK_S` while the state is uncertain."""

    hosts: int = 3  # number of hosts that never answer a probe
    has_server: bool = True
    is_open: bool = False  # whether a probe is answered
    now: float = 1000.0
    seen: Seen = field(default_factory=Seen)
    verdict: UdpBlockDetector = field(init=False)
    wishes: list[tuple[float, Wish]] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.verdict = UdpBlockDetector(self.now)

    def look(self, **seen: Any) -> Udp:
        self.seen = replace(self.seen, **seen)
        if wish := self.verdict.observe(self.seen, self.now):
            self.wishes.append((self.now, wish))
        if Wish.ASK_HOSTS in wish and self.is_open:
            self.seen = replace(self.seen, received=self.seen.received + 1, silent_hosts=0)
        elif Wish.ASK_HOSTS in wish:  # the next observation sees that they are silent
            self.seen = replace(self.seen, sent=self.seen.sent + 1, silent_hosts=self.hosts)
        if Wish.ASK_SERVER in wish and self.has_server:
            self.seen = replace(self.seen, tcp_answered_at=self.now + 0.1)
        return self.verdict.udp

    def wait(self, seconds: float) -> Udp:
        end = self.now + seconds
        while self.now < end:
            self.now += LOOK_S if self.verdict.is_in_doubt else 1.0
            self.look()
        return self.verdict.udp


def test_nothing_is_said_before_anything_was_sent() -> None:
    world = World()
    assert world.wait(3600.0) is Udp.UNKNOWN
    assert world.wishes == []


def test_blocked_from_the_start() -> None:
    world = World()
    world.look(sent=3)
    assert world.wait(NOTICED_S - 1.0) is Udp.BLOCKED
    assert not world.verdict.is_local


def test_blocked_later() -> None:
    """Earlier answers of the server do not prove that UDP works now."""
    world = World()
    assert world.look(sent=3, received=3, tcp_answered_at=world.now) is Udp.WORKS
    world.wait(600.0)
    assert world.look(sent=4) is Udp.WORKS
    assert world.wait(NOTICED_S - 1.0) is Udp.BLOCKED


def test_a_pulled_cable_blocks_nothing() -> None:
    world = World(has_server=False)
    world.look(sent=3)
    assert world.wait(60.0) is Udp.UNKNOWN


@pytest.mark.parametrize(
    ("hosts", "expected"), [(MIN_SILENT_HOSTS - 1, Udp.WORKS), (MIN_SILENT_HOSTS, Udp.BLOCKED)]
)
def test_one_dead_host_proves_nothing(hosts: int, expected: Udp) -> None:
    world = World(hosts=hosts)
    world.look(sent=1, received=1)
    world.look(sent=2)
    assert world.wait(60.0) is expected


def test_a_dead_peer_costs_a_question_and_no_more() -> None:
    world = World()
    world.look(sent=1, received=1)
    world.look(sent=2)
    while not world.wishes:
        world.wait(0.1)
    world.look(received=2)  # a DHT node answered
    assert world.wait(600.0) is Udp.WORKS
    assert [wish for _, wish in world.wishes] == [Wish.ASK_HOSTS]


@pytest.mark.parametrize(("denied", "expected"), [(MIN_DENIED - 1, Udp.WORKS), (MIN_DENIED, Udp.BLOCKED)])
def test_a_firewall_on_this_machine(denied: int, expected: Udp) -> None:
    world = World()
    world.look(sent=5, received=5, denied=7)
    assert world.look(denied=7 + denied) is expected
    assert world.verdict.is_local is (expected is Udp.BLOCKED)


def test_one_refusal_among_many_datagrams_is_no_firewall() -> None:
    world = World()
    world.look(sent=5, received=5)
    for count in range(1, 100):
        assert world.look(sent=5 + count, denied=count) is Udp.WORKS


@pytest.mark.parametrize("success", ["sent", "received"])
def test_refusals_count_only_since_the_last_success(success: str) -> None:
    world = World()
    world.look(sent=5, received=5)
    world.look(denied=MIN_DENIED, **{success: 6})
    assert world.look() is Udp.WORKS
    assert world.look(denied=2 * MIN_DENIED - 1) is Udp.WORKS
    assert world.look(denied=2 * MIN_DENIED) is Udp.BLOCKED


def test_time_in_which_we_slept_is_no_silence() -> None:
    world = World()
    world.look(sent=3, received=3)
    world.look(sent=9, silent_hosts=3, tcp_answered_at=world.now)
    world.now += 3600.0
    assert world.look() is Udp.WORKS


def test_while_it_is_blocked_somebody_is_asked_now_and_then() -> None:
    """Without that, the end of the block would go unnoticed."""
    world = World()
    world.look(sent=3)
    world.wait(NOTICED_S)
    world.wishes.clear()
    world.wait(6 * PAUSE_S)
    assert 5 <= len(world.wishes) <= 7
    assert {wish for _, wish in world.wishes} == {Wish.ASK_HOSTS}
    assert world.look(received=1) is Udp.WORKS


def test_a_firewall_that_opens_is_open_when_something_comes() -> None:
    world = World()
    world.look(denied=MIN_DENIED)
    assert world.look(sent=1) is Udp.UNKNOWN
    assert world.look(received=1) is Udp.WORKS


def test_another_network_is_judged_anew() -> None:
    world = World()
    world.look(sent=3)
    world.wait(NOTICED_S)
    world.verdict.restart(world.now)
    assert world.look() is Udp.UNKNOWN
    world.look(sent=9, silent_hosts=0)
    assert world.wait(NOTICED_S) is Udp.BLOCKED


def working() -> World:
    world = World(is_open=True)
    world.look(sent=1, received=1)
    return world


@pytest.mark.parametrize("gap_s", [3, 7, 25])
@pytest.mark.parametrize("has_relay", [False, True])
def test_dead_hosts_cost_a_ping_and_prove_nothing(gap_s: int, has_relay: bool) -> None:
    world = working()
    for _ in range(10):
        world.look(sent=world.seen.sent + 5, silent_hosts=5)
        for _ in range(gap_s):
            world.look(tcp_answered_at=world.now if has_relay else None)
            assert world.wait(1.0) is Udp.WORKS
    assert {wish for _, wish in world.wishes} == {Wish.ASK_HOSTS}


def test_datagrams_that_nobody_must_answer_seldom_cause_a_probe() -> None:
    world = working()
    for _ in range(3600 // 5):
        world.look(sent=world.seen.sent + 1, tcp_answered_at=world.now)
        assert world.wait(5.0) is Udp.WORKS
    assert {wish for _, wish in world.wishes} == {Wish.ASK_HOSTS}
    gaps_s = [later[0] - one[0] for one, later in pairwise(world.wishes)]
    assert 25 <= min(gaps_s) <= max(gaps_s) < health.SILENCE_S


def test_an_unanswered_dial_is_reason_to_probe() -> None:
    world = working()
    world.look(sent=2)
    world.wait(PAUSE_S + 1)
    world.is_open = False
    world.look(sent=9, is_dialling=True)
    assert world.wait(NOTICED_S - 1.0) is Udp.BLOCKED


@pytest.mark.parametrize("has_server", [True, False])
@pytest.mark.parametrize("quiet_s", [0, 60])
def test_a_block_after_a_good_probe_is_told_from_an_outage(quiet_s: int, has_server: bool) -> None:
    world = working()
    world.look(sent=2)
    world.wait(2.0)
    world.look(sent=9, tcp_answered_at=world.now if quiet_s else None)
    world.wait(quiet_s)
    world.is_open, world.has_server = False, has_server
    world.look(sent=20, silent_hosts=MIN_SILENT_HOSTS)
    assert world.wait(NOTICED_S - 1.0) is (Udp.BLOCKED if has_server else Udp.WORKS)


@pytest.mark.parametrize("is_open", [True, False])
def test_a_probe_that_was_lost_in_an_outage_is_repeated(is_open: bool) -> None:
    world = World(has_server=False)
    world.look(sent=3)
    world.wait(65.0)
    world.is_open = is_open
    assert world.look(tcp_answered_at=world.now) is Udp.UNKNOWN
    assert world.wait(2.0) is (Udp.WORKS if is_open else Udp.BLOCKED)
