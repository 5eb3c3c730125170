"""Every component reaches each of its states, and none flickers between two states."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

import pytest
from msgspec.structs import replace

from kukuri_sidecar.assembly.insight.health import (
    DHT_ANSWER_S,
    GRACE_S,
    LAG_S,
    MAX_FAILURES,
    MIN_EVIDENCE,
    MIN_GOOD_NODES,
    RECENT_S,
    SETTLE_S,
    SILENCE_S,
    SLOW_HOST_BYTES,
    Changes,
    Facts,
    HealthWatch,
)
from kukuri_sidecar.figures import Components, DhtFigures, State, TopicHealth
from kukuri_sidecar.node.states import LocalFacts, Online, RelayFacts, Udp
from kukuri_sidecar.node.storage.trouble import Trouble
from kukuri_sidecar.proto.tally import Tally

NOTHING = Facts(online=Online.LOCAL_ONLY, topics=TopicHealth(0, 0, 0, 0), connected=0, max_peers=50)

STATES: dict[str, set[State]] = {
    "dht": {"disabled", "idle", "starting", "ok", "degraded", "failed"},
    "dns": {"disabled", "idle", "ok", "degraded", "failed"},
    "pkarr": {"disabled", "idle", "ok", "degraded", "failed"},
    "relay": {"disabled", "idle", "starting", "ok", "failed"},
    "local": {"disabled", "idle", "starting", "ok", "degraded", "failed"},
    "udp": {"idle", "starting", "ok", "degraded", "failed"},
    "peers": {"idle", "starting", "ok", "degraded", "failed"},
    "topics": {"idle", "starting", "ok", "degraded", "failed"},
    "messages": {"idle", "ok", "degraded"},
    "storage": {"degraded", "disabled", "idle", "ok", "failed"},
    "rpc": {"ok", "degraded", "failed"},
}
_reached: dict[str, set[State]] = defaultdict(set)
_ran = set()


@dataclass
class Node:
    """A simulated node that consists only of facts, observed every second."""

    facts: Facts = NOTHING
    now: float = 1000.0
    health: HealthWatch = field(default_factory=HealthWatch)
    changes: list[tuple[float, Changes]] = field(default_factory=list)

    def __post_init__(self) -> None:
        self.look()

    def look(self) -> None:
        if changes := self.health.observe(self.facts, self.now):
            self.changes.append((self.now, changes))
        for name, shown in self.health.components.items():
            _reached[name].add(shown.verdict.state)

    def become(self, seconds: float = 0.0, **facts: Any) -> None:
        """Set facts, then let time pass."""
        self.facts = replace(self.facts, **facts)
        self.look()
        end = self.now + seconds
        while self.now < end:
            self.now = min(self.now + 1.0, end)
            self.look()

    def count(self, seconds: int, **steps: int) -> None:
        """Increase counters by their steps every second."""
        for _ in range(seconds):
            grown = {name: getattr(self.facts, name) + step for name, step in steps.items()}
            self.become(1.0, **grown)

    def state(self, name: str) -> State:
        return self.health.components[name].verdict.state


def dht(good: int, responses: int = 0, dubious: int = 0) -> DhtFigures:
    return DhtFigures(0, responses, 0, 0, good, dubious, None, 0, 0, 0, 0)


def topics(joined: int = 0, joining: int = 0, isolated: int = 0) -> TopicHealth:
    return TopicHealth(joined, joining, isolated, 0)


@pytest.fixture(autouse=True)
def _every_state_is_reached(request: pytest.FixtureRequest) -> Iterator[None]:
    """Only once this process has run the whole file: a single test reaches only some of the states."""
    yield
    _ran.add(request.node)
    items = {item for item in request.session.items if item.path == request.path}
    whole = {name for name in globals() if name.startswith("test_")}
    if _ran == items and whole <= {item.originalname for item in items}:
        assert _reached == STATES


def test_all_components_are_judged() -> None:
    assert tuple(Node().health.components) == Components.__struct_fields__ == tuple(STATES)


def test_an_empty_configuration_is_well() -> None:
    node = Node()
    node.become(3600.0)
    assert (node.health.overall, node.changes) == ("ok", [])
    assert {node.state(name) for name in STATES} == {"disabled", "idle", "ok"}


# --- dht, topics, udp and what depends on them --------------------------------------------------------------


def test_dht_from_the_first_node_to_the_last() -> None:
    node = Node()
    node.become(1.0, dht=dht(0))
    assert node.state("dht") == "starting"
    node.become(1.0, dht=dht(MIN_GOOD_NODES - 1, responses=20))
    assert node.state("dht") == "starting"
    node.become(1.0, dht=dht(MIN_GOOD_NODES, responses=21))
    assert node.state("dht") == "ok"
    node.become(SETTLE_S - 1, dht=dht(MIN_GOOD_NODES - 1, responses=21))
    assert node.state("dht") == "ok"
    node.become(GRACE_S)
    assert node.state("dht") == "degraded"
    node.become(SETTLE_S, dht=dht(0, responses=21))
    assert node.state("dht") == "failed"
    node.become(dht=None)
    assert node.state("dht") == "disabled"


def test_a_dht_that_has_not_answered_for_15_minutes_is_not_ok() -> None:
    node = Node()
    node.become(1.0, dht=dht(20))
    node.become(dht=dht(20, responses=1))
    node.become(DHT_ANSWER_S - 1)
    assert node.state("dht") == "ok"
    node.become(1 + SETTLE_S)
    assert node.state("dht") == "failed"


def test_a_dht_without_anybody_to_begin_with_is_idle() -> None:
    node = Node()
    node.become(100.0, dht=dht(0), has_dht_contacts=False)
    assert (node.state("dht"), node.health.overall) == ("idle", "ok")


@pytest.mark.parametrize("name", ["dns", "pkarr"])
def test_one_server_that_answers_is_enough(name: str) -> None:
    tally = Tally()
    node = Node()
    node.become(**{name: tally})
    assert node.state(name) == "idle"
    tally.answered("a", node.now)
    tally.missed("b", "dns_failure")
    node.become()
    assert node.state(name) == "ok"
    tally.missed("a", "dns_failure")
    node.become(SETTLE_S)
    assert node.state(name) == "degraded", "that was perhaps chance"
    for _ in range(MAX_FAILURES):
        tally.missed("a", "dns_failure")
        tally.missed("b", "dns_failure")
    node.become(SETTLE_S)
    assert node.state(name) == "failed"
    assert node.health.components[name].verdict.last_error == "dns_failure"
    tally.answered("b", node.now)
    node.become(RECENT_S - 1)
    assert node.state(name) == "ok"
    node.become(1.0)
    assert node.state(name) == "idle", "an old answer says nothing about now"


def test_local() -> None:
    node = Node()
    node.become(local=LocalFacts(0, 0, None))
    assert node.state("local") == "idle"
    node.become(local=LocalFacts(1, 0, None))
    assert node.state("local") == "starting"
    node.become(GRACE_S + SETTLE_S)
    assert node.state("local") == "degraded"
    node.become(SETTLE_S, local=LocalFacts(0, 0, "offline"))
    assert node.state("local") == "failed"
    node.become(local=LocalFacts(2, 1, None))
    assert node.state("local") == "ok"


def test_relay() -> None:
    node = Node()
    node.become(relay=RelayFacts())
    assert node.state("relay") == "idle"
    node.become(relay=RelayFacts(None, 2, 1))
    assert node.state("relay") == "starting"
    node.become(SETTLE_S, relay=RelayFacts(None, 2, 2))
    assert node.state("relay") == "failed"
    node.become(relay=RelayFacts("https://relay.example/", 2, 1))
    assert node.state("relay") == "ok"


def test_udp() -> None:
    node = Node()
    node.become(datagrams_sent=1)
    assert node.state("udp") == "starting"
    node.become(datagrams_sent=2, datagrams_received=1)
    assert node.state("udp") == "ok"
    node.count(int(SILENCE_S + SETTLE_S) + 1, datagrams_sent=1)
    assert (node.state("udp"), node.health.overall) == ("degraded", "degraded")
    node.become(SETTLE_S, dht=dht(20))
    assert (node.state("udp"), node.health.overall) == ("failed", "down")
    assert node.health.components["udp"].verdict.last_error == "offline", "no server answers either"
    node.become(datagrams_received=2)
    assert node.state("udp") == "ok"
    node.become(SETTLE_S, datagrams_refused=MIN_EVIDENCE - 1)
    assert node.state("udp") == "ok", "an address without a route is no broken network"
    node.become(SETTLE_S, datagrams_refused=MIN_EVIDENCE)
    assert node.state("udp") == "failed"
    assert node.health.components["udp"].verdict.last_error == "offline"


def test_blocked_udp_is_shown_at_once_and_relays_may_do_without() -> None:
    node = Node()
    node.become(SETTLE_S, datagrams_sent=1, datagrams_received=1, dht=dht(20, responses=1))
    node.become(udp=Udp.BLOCKED)
    assert (node.state("udp"), node.state("dht"), node.health.overall) == ("failed", "failed", "down")
    assert node.health.components["dht"].verdict.last_error == "udp_blocked"
    node.become(relay=RelayFacts("https://relay.example/", 1, 0))
    assert node.health.overall == "degraded"
    node.become(udp=Udp.WORKS)
    assert node.health.overall == "ok"


def test_one_dead_peer_after_a_quiet_hour_proves_nothing() -> None:
    node = Node()
    node.become(3600.0, datagrams_sent=100, datagrams_received=100, dht=dht(20, responses=50))
    node.count(10, datagrams_sent=8)  # packets of a dial that takes ten seconds
    node.become(3600.0)
    assert node.state("udp") == "idle"


def test_peers() -> None:
    node = Node()
    node.become(topics=topics(joining=1))
    assert node.state("peers") == "starting"
    node.become(GRACE_S + SETTLE_S, topics=topics(isolated=1))
    assert node.state("peers") == "degraded", "nobody was found"
    node.become(SETTLE_S, dials_failed=1, dial_error="dial_timeout")
    assert node.state("peers") == "failed", "somebody was, and cannot be reached"
    assert node.health.components["peers"].verdict.last_error == "dial_timeout"
    node.become(connected=1)
    assert node.state("peers") == "ok"
    node.become(connected=0, topics=topics())
    assert node.state("peers") == "idle"


def test_without_a_network_and_with_a_topic_we_are_down() -> None:
    node = Node()
    node.become(online=Online.OFFLINE)
    assert node.health.overall == "ok", "nothing is wanted"
    node.become(topics=topics(isolated=1))
    assert node.health.overall == "down"


def test_topics() -> None:
    node = Node()
    node.become(topics=topics(joining=1))
    assert node.state("topics") == "starting"
    node.become(topics=topics(joined=1, joining=1))
    assert node.state("topics") == "ok"
    node.become(GRACE_S + SETTLE_S, topics=topics(joined=1, isolated=1))
    assert node.state("topics") == "degraded"
    node.become(SETTLE_S, topics=topics(isolated=2))
    assert node.state("topics") == "failed"


def test_messages() -> None:
    node = Node()
    node.become(topics=topics(joined=1))
    assert node.state("messages") == "ok"
    node.become(SETTLE_S, lagged=1)
    assert node.state("messages") == "degraded"
    node.become(LAG_S - SETTLE_S - 1)
    assert node.state("messages") == "degraded"
    node.become(1.0)
    assert node.state("messages") == "ok"
    node.become(SETTLE_S, limited=1)
    assert node.state("messages") == "degraded"


def test_storage() -> None:
    node = Node()
    node.become(has_profile=True)
    assert node.state("storage") == "idle"
    node.become(writes=1)
    assert node.state("storage") == "ok"
    node.become(backups=1)
    assert "damaged" in node.health.components["storage"].verdict.detail
    node.become(SETTLE_S, trouble=Trouble.BYPASSED)
    assert node.state("storage") == "degraded"
    node.become(SETTLE_S, trouble=Trouble.FULL)
    assert node.state("storage") == "failed"


def test_rpc() -> None:
    node = Node()
    node.become(SETTLE_S, queue_bytes=SLOW_HOST_BYTES)
    assert node.state("rpc") == "degraded"
    node.become(2 * SETTLE_S, is_host_deaf=True)
    assert node.state("rpc") == "failed"
    node.count(1, writes_to_host=1)
    assert node.state("rpc") == "degraded", "it reads, slowly"
    node.become(is_host_deaf=False, queue_bytes=0)
    assert node.state("rpc") == "ok"


# --- reported changes ---------------------------------------------------------------------------------------


def test_a_component_on_the_border_does_not_flicker() -> None:
    node = Node()
    node.become(GRACE_S, dht=dht(MIN_GOOD_NODES, responses=1))
    node.changes.clear()
    for second in range(600):
        node.become(1.0, dht=dht(MIN_GOOD_NODES - second % 2, responses=2 + second))
    assert (node.changes, node.state("dht")) == ([], "ok")


def test_a_state_began_when_it_began_not_when_it_was_shown() -> None:
    node = Node()
    node.become(10.0)
    node.become(SETTLE_S - 1, trouble=Trouble.FULL, has_profile=True)
    assert node.state("storage") == "disabled"
    began = node.now - (SETTLE_S - 1)
    node.become(100.0)
    assert node.health.components["storage"].since == began
    (at, changes) = node.changes[-1]
    assert (at, changes.components) == (began + SETTLE_S, {"storage": "failed"})


def test_better_is_told_at_once_and_only_once() -> None:
    node = Node()
    node.become(SETTLE_S, trouble=Trouble.FULL, has_profile=True)
    node.changes.clear()
    node.become(50.0, trouble=None, writes=1)
    assert [changes.components for _, changes in node.changes] == [{"storage": "ok"}]
    assert node.health.overall == "ok"


def test_online_alone_is_worth_an_event() -> None:
    node = Node()
    node.become(online=Online.ONLINE)
    ((_, changes),) = node.changes
    assert (dict(changes.components), changes.is_other_overall) == ({}, True)
