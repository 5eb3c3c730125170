"""A complete node: its first minutes, its place in the network, and its invariants."""

from __future__ import annotations

from collections.abc import Callable
from random import Random

import pytest
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

from kits.dht_kit import HELLO, OWN, SECRET, Wired, addr, info, key
from kukuri_sidecar.proto.core import Core
from kukuri_sidecar.proto.dht.client import MAX_SILENT
from kukuri_sidecar.proto.dht.config import DhtCoreConfig
from kukuri_sidecar.proto.dht.distance import key_of, node_id_of, shared_bits
from kukuri_sidecar.proto.dht.engine import SILENT_S
from kukuri_sidecar.proto.dht.events import (
    AddNodes,
    AnnouncePeer,
    BootstrapWanted,
    Cancel,
    Datagram,
    DhtEffect,
    DhtInput,
    FindNode,
    GetImmutable,
    GetMutable,
    GetPeers,
    InterfacesChanged,
    LookupFinished,
    LookupId,
    ModeChanged,
    NodeIdChanged,
    OtherFamilyHeard,
    Policy,
    ProbeConnectivity,
    PublicAddressVoted,
    PutImmutable,
    PutMutable,
    Reconfigure,
    SendDatagram,
)
from kukuri_sidecar.proto.dht.node import DhtCore
from kukuri_sidecar.proto.dht.probe import MAX_PROBED_HOSTS, STAGGER_S
from kukuri_sidecar.proto.dht.rtt import FIRST_TIMEOUT_S
from kukuri_sidecar.proto.dht.saved import MAX_SAVED_NODES
from kukuri_sidecar.proto.dht.secure_id import is_secure, make_node_id
from kukuri_sidecar.proto.dht.upkeep import CHECK_SPACING_S, WARM_WALKS
from kukuri_sidecar.wire import krpc
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import Target
from kukuri_sidecar.wire.krpc import Query, Response, Want
from kukuri_sidecar.wire.krpc_decode import decode
from kukuri_sidecar.wire.krpc_encode import encode
from kukuri_sidecar.wire.mutable_item import sign_item
from samples import dht_strategies as ds
from samples.wire_strategies import damaged

US = SocketAddr("198.51.100.4", 4001)


def test_it_is_a_core() -> None:
    core: Core[DhtInput, DhtEffect] = DhtCore(is_v6=False, rng=Random(1))
    assert core.deadline() < 0
    core.on_deadline(0.0)
    assert core.deadline() > 0


# --- the first minutes --------------------------------------------------------------------------------------


def test_the_first_thing_is_a_walk_home_through_saved_and_bootstrap_nodes() -> None:
    core = Wired(bootstrap=[addr(900)], nodes=[info(3)])
    core.run(0.0)
    asked = core.queries()
    assert {to for to, _ in asked} == {addr(900), info(3).addr}
    expected = krpc.FindNodeQuery(Target(OWN), Want.NODES | Want.NODES6)
    assert [query.args for _, query in asked] == [expected] * 2


def test_a_new_node_fills_its_far_buckets_next() -> None:
    core = Wired(bootstrap=[addr(900)])
    core.run(0.0)
    ((to, query),) = core.queries()
    core.reply(to, query, node_id_of(key("1")), nodes=tuple(info(key("01", i)) for i in range(8)))
    for to, query in core.queries():
        node = next(key("01", i) for i in range(8) if info(key("01", i)).addr == to)
        core.reply(to, query, node_id_of(node))
    targets: dict[Target, None] = {}
    for _ in range(60):
        core.run(0.5)
        for _, query in core.queries(krpc.FindNodeQuery):
            assert isinstance(query.args, krpc.FindNodeQuery)
            targets[query.args.target] = None
    assert [shared_bits(key_of(target), key_of(OWN)) for target in list(targets)[:WARM_WALKS]] == [0, 1, 2]
    assert core.told(LookupFinished) == []  # internal lookups cause no events


def test_each_refresh_of_a_bucket_looks_for_another_id_in_it() -> None:
    """With a fixed target, all nodes would fill their far buckets with the same few contacts."""
    targets = set()
    for seed in range(4):
        core = Wired(seed=seed).quiet().know(info(key("1")))
        core.engine._walk_into(0, core.now)
        core.do(AddNodes(()))  # Any input makes the core hand out its datagrams.
        targets |= {query.args.target for _, query in core.queries(krpc.FindNodeQuery)}
    assert [shared_bits(key_of(target), key_of(OWN)) for target in targets] == [0] * 4


def test_when_nobody_answers_fresh_addresses_are_wanted_ever_more_seldom() -> None:
    core = Wired(bootstrap=[addr(900)])
    core.run(3_600.0)
    wanted = core.told(BootstrapWanted)
    assert 12 <= len(wanted) <= 30
    assert core.core.status(core.now).counters.timeouts == len(wanted)


def test_fresh_addresses_are_asked_at_once() -> None:
    core = Wired()
    core.run(0.1)
    assert core.told(BootstrapWanted) == [BootstrapWanted()]
    v6 = SocketAddr("2600::1", 1)
    core.do(AddNodes((addr(7), v6, SocketAddr("1.2.3.4", 0)), are_bootstrap=True))
    core.run(0.1)
    assert [to for to, _ in core.queries()] == [addr(7)]
    core.run(200.0)
    assert {to for to, _ in core.queries()} == {addr(7)}  # repeatedly: it is the bootstrap list now


def test_addresses_that_come_one_after_the_other_are_all_asked() -> None:
    """Names resolve at different times, some after the first lookup has started."""
    core = Wired()
    core.run(0.1)
    for i in (7, 8, 9):
        core.do(AddNodes((addr(i),)))
        core.run(0.05)
    assert [to for to, _ in core.queries()] == [addr(7), addr(8), addr(9)]


def test_nodes_that_were_only_heard_of_are_tried_once() -> None:
    core = Wired()
    core.run(0.1)
    core.do(AddNodes((addr(7),)))
    core.run(400.0)
    assert len(core.queries()) == 1


def test_the_other_familys_nodes_are_handed_over() -> None:
    core = Wired(bootstrap=[addr(900)])
    core.run(0.0)
    ((to, query),) = core.queries()
    there = SocketAddr("2600::1", 9)
    core.reply(to, query, node_id_of(5), nodes6=(NodeInfo(node_id_of(6), there),))
    assert core.told(OtherFamilyHeard) == [OtherFamilyHeard((there,))]
    v6 = Wired(is_v6=True, bootstrap=[there])
    v6.run(0.0)
    ((to, query),) = v6.queries()
    v6.reply(to, query, node_id_of(5), nodes=(info(7),), nodes6=(NodeInfo(node_id_of(6), there),))
    assert v6.told(OtherFamilyHeard) == [OtherFamilyHeard((info(7).addr,))]


def test_contacts_are_checked_after_fifteen_minutes() -> None:
    core = Wired().know(info(1), info(2))
    upkeep = core.engine._upkeep
    upkeep._home_at, upkeep._into_at, upkeep._check_at = float("inf"), float("inf"), 0.0
    core.run(899.0)
    assert core.queries() == []
    core.run(1.0 + 2 * CHECK_SPACING_S)
    assert sorted(to for to, _ in core.queries(krpc.Ping)) == sorted([info(1).addr, info(2).addr])


def test_a_quiet_node_is_cheap() -> None:
    """About ten datagrams a minute with a hundred contacts."""
    core = Wired().know(*(info(key("1", i), i) for i in range(100)))
    everybody = {contact.info.addr: contact.info.node_id for contact in core.engine.table}
    sent = 0
    while core.now < 3_600.0:
        core.run(1.0)
        for to, query in core.queries():
            sent += 1
            core.reply(to, query, everybody[to])
    assert len(core.engine.table) == 100
    assert sent / 60 < 12


def test_a_look_around_asks_a_few_and_remembers_who_is_silent() -> None:
    core = Wired(bootstrap=[addr(900), addr(901)]).quiet()
    core.do(ProbeConnectivity())
    core.run(STAGGER_S)
    assert [to for to, _ in core.queries(krpc.Ping)] == [addr(900), addr(901)]
    core.know(*(info(i) for i in range(1, 9)))
    core.do(ProbeConnectivity())
    core.run(STAGGER_S)
    asked = core.queries(krpc.Ping)
    assert len({to.host for to, _ in asked}) == len(asked) == MAX_PROBED_HOSTS
    core.run(FIRST_TIMEOUT_S)
    hosts = {addr(900).host, addr(901).host, *(to.host for to, _ in asked)}
    assert set(core.core.silent_hosts) == hosts
    to, query = asked[0]
    core.reply(to, query, next(node_id_of(i) for i in range(1, 9) if info(i).addr == to))
    assert core.core.silent_hosts == ()


def test_a_probe_asks_who_answered_last_and_a_bootstrap_node() -> None:
    core = Wired(bootstrap=[addr(900), addr(901)]).quiet()
    for i in (1, 2, 4, 6, 8, 7, 3, 5):
        core.know(info(i))
        core.run(1.0)
    core.do(ProbeConnectivity())
    core.run(STAGGER_S)
    assert [to for to, _ in core.queries(krpc.Ping)] == [*(info(i).addr for i in (5, 3, 7)), addr(900)]


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_silent_hosts_are_bounded(over: int) -> None:
    core = Wired(bootstrap=[addr(i) for i in range(900, 900 + MAX_SILENT + over)])
    core.run(5.0)
    assert len(core.core.silent_hosts) == min(MAX_SILENT + over, MAX_SILENT)


# --- saved state --------------------------------------------------------------------------------------------


def test_good_nodes_are_saved_and_a_new_core_starts_from_them() -> None:
    core = Wired().quiet().know(*(info(i) for i in range(1, 9)))
    core.engine.table.fail(info(3), 1.0)
    saved = core.core.saved(5.0)
    assert saved.node_id == OWN
    assert {key_of(node.node_id) for node in saved.nodes} == {1, 2, 4, 5, 6, 7, 8}
    again = Wired(nodes=saved.nodes, node_id=saved.node_id)
    again.run(0.0)
    assert {to for to, _ in again.queries()} == {node.addr for node in saved.nodes}
    assert core.core.saved(1_000.0).nodes == ()


@pytest.mark.parametrize("absence", ["restart", "sleep"])
def test_after_a_long_absence_look_ups_soon_reach_the_bootstrap_nodes(absence: str) -> None:
    nodes = [info(key(["1", "01", "001"][i % 3], i), i) for i in range(MAX_SAVED_NODES)]
    if absence == "restart":
        core = Wired(nodes=nodes)
    else:
        core = Wired().know(*nodes)
        core.now = 30 * 86_400.0
    core.run(SILENT_S)
    assert core.told(BootstrapWanted) == [BootstrapWanted()]
    core.do(AddNodes((addr(900),), are_bootstrap=True))
    core.do(GetPeers(LookupId(1), Target(OWN)))
    core.run(2.0)
    assert addr(900) in [to for to, _ in core.queries(krpc.GetPeersQuery)]


def test_one_saved_node_that_answers_spares_the_bootstrap_hosts() -> None:
    core = Wired(nodes=[info(3), info(4)])
    core.run(0.0)
    to, query = core.queries()[0]
    core.reply(to, query, next(one.node_id for one in (info(3), info(4)) if one.addr == to))
    core.run(10.0)
    assert core.told(BootstrapWanted) == []


@pytest.mark.parametrize("over", [-1, 0, 1])
def test_saved_nodes_are_bounded(over: int) -> None:
    core = Wired().quiet()
    count = MAX_SAVED_NODES + over
    core.know(*(info(key(["1", "01", "001"][i % 3], i), i) for i in range(count)))
    present = len(core.engine.table)
    assert len(core.core.saved(1.0).nodes) == min(present, MAX_SAVED_NODES)


# --- its place in the network -------------------------------------------------------------------------------


def hear_ip(core: Wired, seen: SocketAddr, voters: range) -> None:
    """Let nodes answer our pings and report the address they see us at."""
    for i in voters:
        assert core.engine._client.ping(addr(i), None, None, core.now)
        core._take([SendDatagram(e.to, encode(e.message)) for e in core.engine._outbox.drain()])  # type: ignore[union-attr,arg-type]
        to, query = core.queries()[-1]  # A disputed address has led to other pings before.
        core.receive(to, Response(query.tid, node_id_of(1_000 + i), ip=seen))


def test_our_address_is_voted_and_our_id_follows() -> None:
    """BEP 42: the id must match the address that others see."""
    core = Wired(node_id=node_id_of(12_345)).quiet()
    hear_ip(core, US, range(3))
    assert core.told(PublicAddressVoted) == [PublicAddressVoted(US.host, US.port)]
    (changed,) = core.told(NodeIdChanged)
    assert is_secure(changed.node_id, US.host)
    assert core.core.status(0.0).node_id == changed.node_id
    assert len(core.engine.table) == 3  # the contacts are kept
    core.run(0.0)
    assert core.queries(krpc.FindNodeQuery)  # it looks up its new neighbors
    hear_ip(core, US, range(3, 6))
    assert core.told(NodeIdChanged) == core.told(PublicAddressVoted) == []


def test_an_id_that_fits_stays(rng: Random) -> None:
    node_id = make_node_id(US.host, rng)
    core = Wired(node_id=node_id).quiet()
    hear_ip(core, US, range(3))
    assert core.told(PublicAddressVoted) == [PublicAddressVoted(US.host, US.port)]
    assert core.told(NodeIdChanged) == []


def test_strangers_make_a_server_and_a_move_unmakes_it() -> None:
    core = Wired(mode="auto").quiet()
    hear_ip(core, US, range(20, 23))
    core.told(NodeIdChanged)
    core.quiet()
    for i in range(3):
        core.ask(addr(i), node_id_of(i + 1), krpc.Ping())
    assert core.sent == []
    core.run(600.0)
    core.ask(addr(9), node_id_of(9), krpc.Ping())
    assert core.told(ModeChanged) == [ModeChanged(True)]
    assert core.answers()
    core.queries()  # those of its upkeep
    hear_ip(core, SocketAddr("203.0.113.200", 1), range(20, 23))
    assert core.told(ModeChanged) == [ModeChanged(False)]


def test_another_network_voids_what_was_learnt() -> None:
    core = Wired(mode="server").quiet().know(info(1))
    core.do(GetPeers(LookupId(1), Target(bytes(20))))
    core.queries()
    core.do(InterfacesChanged())
    core.run(0.0)
    assert core.queries(krpc.FindNodeQuery)  # a lookup of our own id
    assert len(core.engine.table) == 1  # the contacts are kept
    assert core.told(ModeChanged) == []


def test_everything_can_be_set_while_it_runs() -> None:
    core = Wired(mode="client").quiet().know(*(info(i) for i in range(1, 30)))
    core.ask(addr(500), node_id_of(77), krpc.Ping())
    assert core.sent == []
    core.do(Reconfigure(DhtCoreConfig(mode="server", alpha=3, max_items=1)))
    assert core.told(ModeChanged) == [ModeChanged(True)]
    core.ask(addr(500), node_id_of(77), krpc.Ping(), read_only=True)
    assert len(core.answers()) == 1
    core.do(GetPeers(LookupId(1), Target(bytes(20))))
    asked = core.queries()
    assert len(asked) == 3
    assert not asked[0][1].read_only
    assert core.core.status(0.0).fill["items"] == (0, 1)


def test_own_bootstrap_nodes_make_a_network_of_ones_own() -> None:
    """There is no built-in list of bootstrap nodes, so nothing else is ever contacted."""
    core = Wired(bootstrap=[SocketAddr("10.0.0.1", 6881)])
    core.run(600.0)
    assert {to for to, _ in core.queries()} == {SocketAddr("10.0.0.1", 6881)}


def test_status_counts() -> None:
    core = Wired().quiet().know(*(info(i) for i in range(1, 9)))
    core.engine.table.fail(info(1), 0.0)
    status = core.core.status(1.0)
    assert (status.nodes_good, status.nodes_dubious, status.network_size) == (7, 1, None)
    assert status.is_serving
    assert all(used <= limit for used, limit in status.fill.values())
    core.engine.counters.queries += 1
    assert status.counters.queries == 0  # a snapshot


# --- invariants ---------------------------------------------------------------------------------------------

NODES = [info(i) for i in range(1, 30)] + [
    NodeInfo(node_id_of(key("1", i)), addr(100 + i)) for i in range(30)
]
senders = st.sampled_from([node.addr for node in NODES])
lookup_ids = st.integers(0, 5).map(LookupId)
targets = st.sampled_from([Target(bytes(20)), Target(bytes([255]) * 20), sign_item(SECRET, HELLO, 1).target])
commands = st.one_of(
    st.builds(GetMutable, lookup_ids, st.just(SECRET.endpoint_id), policy=st.sampled_from(Policy)),
    st.builds(GetImmutable, lookup_ids, targets),
    st.builds(PutMutable, lookup_ids, st.just(sign_item(SECRET, HELLO, 1)), st.none() | st.integers(0, 3)),
    st.builds(PutImmutable, lookup_ids, st.just(HELLO)),
    st.builds(GetPeers, lookup_ids, targets, st.sampled_from(Policy)),
    st.builds(AnnouncePeer, lookup_ids, targets, st.integers(1, 65_535), st.booleans()),
    st.builds(FindNode, lookup_ids, targets),
)
controls = st.one_of(
    st.builds(Cancel, lookup_ids),
    st.builds(AddNodes, st.lists(senders, max_size=3).map(tuple), st.booleans()),
    st.just(InterfacesChanged()),
    st.just(ProbeConnectivity()),
    st.builds(
        Reconfigure,
        st.sampled_from(
            [
                DhtCoreConfig(mode="server"),
                DhtCoreConfig(mode="client", alpha=2),
                DhtCoreConfig(max_items=0, max_in_flight=3),
            ]
        ),
    ),
)
datagrams = st.builds(
    Datagram,
    senders,
    st.one_of(
        ds.messages.map(encode),
        ds.queries.map(encode),
        st.binary(max_size=60),
        damaged(ds.messages.map(encode)),
    ),
)
# An answer to the n-th open query, with fields drawn by the strategy; or a pause.
replies = st.tuples(st.just("reply"), st.integers(0, 9), ds.responses)
passing = st.floats(0, 1_000).map(lambda pause_s: ("pass", pause_s / 10))
steps = st.lists(commands | controls | datagrams | replies | passing, max_size=30)
Step = object


class Player:
    """Applies the steps to a core and checks the invariants."""

    def __init__(self, seed: int) -> None:
        self.core = DhtCore(
            is_v6=False,
            rng=Random(seed),
            config=DhtCoreConfig(mode="server"),
            bootstrap=[node.addr for node in NODES[:3]],
        )
        self.now = 0.0
        self.open: list[tuple[SocketAddr, Query]] = []
        self.running: set[LookupId] = set()
        self.log: list[DhtEffect] = []
        for node in NODES:
            self.core._engine.table.confirm(node, 0.0, 0.1)
        self.pass_time(0.0)

    def play(self, step: Step) -> None:
        match step:
            case ("pass", float() as pause_s):
                self.pass_time(pause_s)
            case ("reply", int() as n, Response() as response):
                if n < len(self.open):
                    to, query = self.open.pop(n)
                    self.take(
                        self.core.handle(Datagram(to, encode(response._replace(tid=query.tid))), self.now)
                    )
            case _:
                if hasattr(step, "lookup") and not isinstance(step, Cancel):
                    is_new = step.lookup not in self.running
                    if is_new:
                        self.running.add(step.lookup)
                self.take(self.core.handle(step, self.now), started=getattr(step, "lookup", None))  # type: ignore[arg-type]

    def pass_time(self, seconds: float) -> None:
        until = self.now + seconds
        for _ in range(10_000):
            if (at := self.core.deadline()) > until:
                break
            self.now = max(self.now, at)
            self.take(self.core.on_deadline(self.now))
            assert self.core.deadline() > self.now
        else:
            raise AssertionError("time does not pass")
        self.now = until

    def take(self, effects: list[DhtEffect], started: LookupId | None = None) -> None:
        for effect in effects:
            if isinstance(effect, SendDatagram):
                message = decode(effect.data)  # every message we send can be decoded
                assert effect.to.port
                if isinstance(message, Query):
                    assert len(message.tid) == 4
                    self.open = [*self.open, (effect.to, message)][-40:]
            elif isinstance(effect, LookupFinished):
                assert effect.lookup in self.running
                if effect.report.ending.value != "busy":
                    self.running.discard(effect.lookup)
        self.log += effects
        status = self.core.status(self.now)
        config = self.core._engine._config
        for name, (used, limit) in status.fill.items():
            assert 0 <= used <= max(limit, 64 if name == "in_flight" else 0), name
        hosts = [contact.info.addr.host for contact in self.core._engine.table]
        assert all(hosts.count(host) <= config.contacts_per_host for host in hosts)


@given(steps, st.integers(0, 3))
@settings(max_examples=60, suppress_health_check=[HealthCheck.too_slow], deadline=None)
def test_arbitrary_events_keep_the_invariants(given_steps: list[Step], seed: int) -> None:
    """No exception, no exceeded bound, no deadline in the past, and every lookup ends exactly once."""
    player = Player(seed)
    for step in given_steps:
        player.play(step)
    player.pass_time(100.0)
    assert player.running == set()


@given(steps)
@settings(max_examples=40, suppress_health_check=[HealthCheck.too_slow], deadline=None)
def test_the_same_seed_gives_the_same_effects(given_steps: list[Step]) -> None:
    logs = []
    for _ in range(2):
        player = Player(7)
        for step in given_steps:
            player.play(step)
        logs.append(player.log)
    assert logs[0] == logs[1]


@given(st.binary(max_size=300) | damaged(ds.messages.map(encode)), senders)
@settings(max_examples=200)
def test_remote_bytes_never_raise(data: bytes, sender: SocketAddr) -> None:
    core = DhtCore(is_v6=False, rng=Random(1), config=DhtCoreConfig(mode="server"))
    core.handle(Datagram(sender, data), 0.0)


@pytest.mark.parametrize("make", [lambda: DhtCore(is_v6=False, rng=Random(1))])
def test_a_core_without_any_input_costs_nothing(make: Callable[[], DhtCore]) -> None:
    core = make()
    effects = core.on_deadline(0.0)
    assert effects == [BootstrapWanted()]
