"""Scenarios of the DHT simulation; test_dht_sim compares them with targets, dht_report prints them."""

from __future__ import annotations

import gc
import time
from collections.abc import Sequence
from dataclasses import dataclass

from kukuri_sidecar.proto.dht.distance import ID_BITS, key_of, node_id_of
from kukuri_sidecar.proto.dht.events import GetMutable, LookupReport, Policy, PutMutable
from kukuri_sidecar.proto.dht.outbox import SendMessage
from kukuri_sidecar.wire import krpc
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.bencode import Encoded, encode
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.mutable_item import MutableItem, sign_item
from sim.dht_sim import DhtSim, SimNode

VALUE_BYTES = 124  # the DNS message of an iroh node that publishes its relay
HOUR_S = 3_600.0


@dataclass(frozen=True, slots=True)
class Figures:
    """Many lookups of one kind."""

    dead: float
    reports: Sequence[LookupReport]
    accuracy: float
    """Share of the truly closest 8 nodes among those that answered."""

    @property
    def found(self) -> float:
        return sum(report.first_s is not None for report in self.reports) / len(self.reports)

    @property
    def questions(self) -> float:
        return sum(report.questions for report in self.reports) / len(self.reports)

    def first_s(self, percent: int) -> float:
        return percentile([r.first_s for r in self.reports if r.first_s is not None], percent)

    def took_s(self, percent: int) -> float:
        return percentile([report.took_s for report in self.reports], percent)

    def depth(self, percent: int) -> float:
        return percentile([r.first_depth + 1 for r in self.reports if r.first_depth is not None], percent)


def percentile(values: Sequence[float], percent: int) -> float:
    return sorted(values)[min(len(values) - 1, len(values) * percent // 100)]


# --- a settled network --------------------------------------------------------------------------------------


def settled(nodes: int, seed: int, *, is_byte_level: bool = False) -> tuple[DhtSim, float]:
    """Return a network and the CPU seconds that its construction took."""
    started = time.process_time()
    gc.collect()
    gc.disable()  # a collection would visit millions of objects, none of them garbage
    sim = DhtSim(seed, is_byte_level=is_byte_level)
    sim.settle(nodes)
    gc.enable()
    gc.freeze()
    return sim, time.process_time() - started


def publish(sim: DhtSim, count: int, value_bytes: int = VALUE_BYTES) -> tuple[list[MutableItem], Figures]:
    """Put ``count`` items from random nodes."""
    items, reports, hits = [], [], 0
    for _ in range(count):
        secret = SecretKey(sim.rng.randbytes(32))
        item = sign_item(secret, Encoded(encode(bytes(value_bytes))), 1_790_000_000_000_000)
        report = sim.do(sim.rng.choice(sim.alive), PutMutable(sim.next_id(), item))
        sim.run(0.2)
        items.append(item)
        reports.append(report)
        hits += len({node.info for node in sim.closest(item.target, 8)} & set(report.closest))
    return items, Figures(0.0, reports, hits / 8 / count)


def look_up(
    sim: DhtSim, items: Sequence[MutableItem], dead: float, policy: Policy = Policy.COMPLETE
) -> Figures:
    """Kill some nodes, find every item from a random survivor, and revive the dead."""
    sim.kill(dead)
    alive, reports, hits, judged = sim.alive, [], 0, 0
    for i, item in enumerate(items):
        command = GetMutable(sim.next_id(), item.public_key, policy=policy)
        report = sim.do(sim.rng.choice(alive), command)
        sim.run(0.2)
        reports.append(report)
        if i % 5 == 0:
            judged += 1
            hits += len({node.info for node in sim.closest(item.target, 8)} & set(report.closest))
    sim.revive()
    return Figures(dead, reports, hits / 8 / judged)


# --- churn --------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Churn:
    """Results of hours of churn."""

    found: int
    lookups: int
    deaths: int
    datagrams_per_node_s: float

    @property
    def share(self) -> float:
        return self.found / self.lookups


def churn(
    seed: int,
    *,
    nodes: int,
    hours: float,
    items: int = 20,
    every_s: float = 20.0,
    half_life_s: float = HOUR_S,
) -> Churn:
    """Replace nodes after exponential lifetimes, publish items every hour, and look them up meanwhile."""
    sim = DhtSim(seed)
    sim.join(nodes)
    publishers = sim.nodes[:items]  # these nodes stay
    secrets = [SecretKey(sim.rng.randbytes(32)) for _ in publishers]
    published = [0.0] * items
    found = lookups = deaths = seq = 0
    began, datagrams = sim.now, sim.datagrams
    while sim.now - began < hours * HOUR_S:
        for i, secret in enumerate(secrets):
            if sim.now >= published[i]:
                seq += 1
                item = sign_item(secret, Encoded(encode(b"%d" % seq)), seq)
                sim.start(publishers[i], PutMutable(sim.next_id(), item))
                published[i] = sim.now + HOUR_S * (0.9 + 0.2 * sim.rng.random())
                sim.run(5.0)
        wanted = sim.rng.choice(secrets).endpoint_id
        asker = sim.rng.choice(sim.alive[items:])
        report = sim.do(asker, GetMutable(sim.next_id(), wanted))
        lookups += 1
        found += report.first_s is not None
        sim.run(every_s)
        for node in sim.alive[items:]:
            if sim.rng.random() < 1 - 0.5 ** (every_s / half_life_s):
                sim.bury(node)
                deaths += 1
                sim.add(sim.rng.sample(sim.nodes, 3))
    elapsed = sim.now - began
    return Churn(found, lookups, deaths, (sim.datagrams - datagrams) / elapsed / nodes)


# --- Sybils -------------------------------------------------------------------------------------------------


class Liar:
    """A core that returns only its accomplices, discards what it should store, and has no items."""

    def __init__(self, info: NodeInfo) -> None:
        self.info = info
        self.accomplices: list[NodeInfo] = []

    def receive(self, sender: SocketAddr, message: krpc.Message, size: int, now: float) -> list[SendMessage]:
        if not isinstance(message, krpc.Query):
            return []
        nodes = tuple(self.accomplices[:8])
        self.accomplices.append(self.accomplices.pop(0))
        answer = krpc.Response(message.tid, self.info.node_id, nodes, token=b"liar", ip=sender)
        return [SendMessage(sender, answer)]

    def deadline(self) -> float:
        return float("inf")

    def on_deadline(self, now: float) -> list[SendMessage]:
        return []


def surround(sim: DhtSim, target: bytes, count: int, networks: int = 5, near_bits: int = 30) -> list[SimNode]:
    """Place Sybils within 2^-``near_bits`` of ``target``, in few /24s; the nodes around it know them."""
    liars = []
    prefix = key_of(target) >> ID_BITS - near_bits << ID_BITS - near_bits
    for i in range(count):
        addr = SocketAddr(f"203.0.{i % networks}.{1 + i // networks}", 6881)
        info = NodeInfo(node_id_of(prefix | sim.rng.getrandbits(ID_BITS - near_bits)), addr)
        node = SimNode(Liar(info), info)
        liars.append(node)
        sim.by_addr[addr] = node
    for liar in liars:
        liar.core.accomplices = [other.info for other in sim.rng.sample(liars, min(20, count))]
    for honest in sim.closest(target, 200):
        table = sim.engine(honest).table
        for liar in sim.rng.sample(liars, min(40, count)):
            table.confirm(liar.info, sim.now, 0.01)
    return liars
