"""Thousands of production DHT nodes on one virtual clock.

Two levels: ``Engine`` exchanges messages as objects, ``DhtCore`` exchanges datagrams. The round trip time of
each query is log-normal with median 120 ms and sigma 0.6; dead nodes are silent; datagrams can be lost. The
same seed gives the same run.
"""

from __future__ import annotations

import gc
import heapq
from bisect import bisect_left
from collections.abc import Callable, Iterable
from math import inf, log
from random import Random

from kukuri_sidecar.net.process import rss_bytes
from kukuri_sidecar.proto.dht.config import DhtCoreConfig
from kukuri_sidecar.proto.dht.distance import ID_BITS, key_of
from kukuri_sidecar.proto.dht.engine import Engine
from kukuri_sidecar.proto.dht.events import (
    Command,
    Datagram,
    DhtEffect,
    LookupFinished,
    LookupId,
    LookupReport,
    SendDatagram,
)
from kukuri_sidecar.proto.dht.node import DhtCore
from kukuri_sidecar.proto.dht.outbox import Outgoing, SendMessage
from kukuri_sidecar.proto.dht.routing_table import BUCKET_SIZE
from kukuri_sidecar.proto.dht.saved import SavedNode
from kukuri_sidecar.proto.dht.secure_id import make_node_id
from kukuri_sidecar.proto.dht.storage import Storage
from kukuri_sidecar.wire import krpc
from kukuri_sidecar.wire.addr import SocketAddr, is_public
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import DhtNodeId

MEDIAN_RTT_S, SIGMA = 0.12, 0.6
QUERY_BYTES = 105  # size of a get that is not read-only; used for messages exchanged as objects
CONFIG = DhtCoreConfig(mode="server")

Effect = Outgoing | DhtEffect


def resident_bytes() -> int:
    """Return this process's resident memory, or 0 outside Linux."""
    return rss_bytes() or 0


class SimNode:
    """A node with its address and state."""

    __slots__ = ("addr", "core", "info", "is_alive", "wakes_at")

    def __init__(self, core: Engine | DhtCore, info: NodeInfo) -> None:
        self.core = core
        self.info = info
        self.addr = info.addr
        self.is_alive = True
        self.wakes_at = inf


class DhtSim:
    """The network. Add nodes, let them ``run``, start a ``lookup`` and ``wait`` for it."""

    def __init__(
        self, seed: int, *, is_byte_level: bool = False, loss: float = 0.0, config: DhtCoreConfig = CONFIG
    ) -> None:
        self.rng = Random(seed)
        self.now = 0.0
        self.is_byte_level = is_byte_level
        self.loss = loss
        self.config = config
        self.nodes: list[SimNode] = []
        self.by_addr: dict[SocketAddr, SimNode] = {}
        self.datagrams = 0
        self.node_bytes = 0.0
        """Resident memory per settled node, including the simulator's own data."""
        self.on_effect: Callable[[SimNode, Effect], None] | None = None
        self._heap: list[tuple[float, int, SimNode, SocketAddr | None, object, float]] = []
        self._serial = 0
        self._lookups = 0
        self._reports: dict[int, LookupReport] = {}

    # --- construction ---------------------------------------------------------------------------------------

    def add(
        self,
        bootstrap: Iterable[SimNode] = (),
        *,
        addr: SocketAddr | None = None,
        node_id: DhtNodeId | None = None,
        config: DhtCoreConfig | None = None,
        saved: tuple[NodeInfo, ...] = (),
        is_settled: bool = False,
    ) -> SimNode:
        """Start a node at a separate public address, with a BEP 42 id; it knows the given addresses."""
        addr = addr or self._free_addr()
        rng = self.rng
        node_id = node_id or make_node_id(addr.host, rng)
        config = config or self.config
        addrs, saved_node = [node.addr for node in bootstrap], SavedNode(node_id, saved)
        core: Engine | DhtCore
        if self.is_byte_level:
            core = DhtCore(is_v6=False, rng=rng, config=config, bootstrap=addrs, saved=saved_node)
        else:
            core = Engine(
                is_v6=False,
                config=config,
                bootstrap=addrs,
                saved=saved_node,
                storage=Storage(config),
                rng=rng,
            )
        node = SimNode(core, NodeInfo(node_id, addr))
        self.nodes.append(node)
        self.by_addr[addr] = node
        if not is_settled:
            self._wake(node, self.now)
        return node

    def join(self, count: int, *, every_s: float = 0.05, settle_s: float = 15.0) -> None:
        """Let ``count`` nodes join one after the other, each through three earlier ones."""
        gc.disable()  # there is no cyclic garbage, and a collection would visit a million objects
        for _ in range(count):
            alive = self.nodes[-2_000:]
            self.add(self.rng.sample(alive, min(3, len(alive))))
            self.run(every_s)
        self.run(settle_s)
        gc.enable()

    def settle(self, count: int, per_bucket: int = BUCKET_SIZE) -> None:
        """Add ``count`` nodes with full tables: ``per_bucket`` random contacts in each bucket.

        This replaces minutes of joining; no message is sent. The production code fills the tables. Their
        maintenance is switched off, so that only lookups are measured.
        """
        identities = []
        for _ in range(count):
            addr = self._free_addr()
            identities.append(NodeInfo(make_node_id(addr.host, self.rng), addr))
        identities.sort(key=lambda info: info.node_id)
        keys = [key_of(info.node_id) for info in identities]
        before = resident_bytes()
        for info, own_key in zip(identities, keys, strict=True):
            table = self._settled(info).table
            low, end = 0, count  # the range of keys that share all higher bits with ours
            for size in range(ID_BITS - 1, -1, -1):
                middle = bisect_left(keys, (own_key >> size | 1) << size, low, end)
                near, far = ((low, middle), (middle, end))[:: -1 if own_key >> size & 1 else 1]
                others = range(*far)
                for i in self.rng.sample(others, min(per_bucket, len(others))):
                    table.confirm(identities[i], self.now, MEDIAN_RTT_S)
                low, end = near
                if end - low == 1:
                    break
        self.node_bytes = (resident_bytes() - before) / count

    def _settled(self, info: NodeInfo) -> Engine:
        node = self.add(addr=info.addr, node_id=info.node_id, is_settled=True)
        engine = self.engine(node)
        upkeep, rtt = engine._upkeep, engine._client.inflight.rtt
        upkeep._home_at = upkeep._into_at = upkeep._check_at = inf
        upkeep._warm_walks = 0
        for _ in range(30):
            rtt.observe(self._rtt_s())
        return engine

    @staticmethod
    def engine(node: SimNode) -> Engine:
        """Return the node's engine, at either level."""
        return node.core if isinstance(node.core, Engine) else node.core._engine

    def kill(self, fraction: float, keep: Iterable[SimNode] = ()) -> None:
        """Silence a share of the nodes at once; routing tables do not notice by themselves."""
        kept = {id(node) for node in keep}
        for node in self.rng.sample(self.nodes, int(len(self.nodes) * fraction)):
            if id(node) not in kept:
                node.is_alive = False

    def bury(self, node: SimNode) -> None:
        """Silence one node permanently."""
        node.is_alive = False
        self.nodes.remove(node)
        del self.by_addr[node.addr]

    def revive(self) -> None:
        """Let all nodes answer again; they do not get missed messages."""
        for node in self.nodes:
            if not node.is_alive:
                node.is_alive = True
                node.wakes_at = inf
                self._wake(node, node.core.deadline())

    @property
    def alive(self) -> list[SimNode]:
        """Return the live nodes."""
        return [node for node in self.nodes if node.is_alive]

    # --- lookups --------------------------------------------------------------------------------------------

    def next_id(self) -> LookupId:
        """Return a new lookup id."""
        self._lookups += 1
        return LookupId(self._lookups)

    def start(self, node: SimNode, command: Command) -> None:
        """Let ``node`` start a lookup."""
        core = node.core
        effects = (
            core.command(command, self.now) if isinstance(core, Engine) else core.handle(command, self.now)
        )
        self._perform(node, effects, None, 0.0)

    def wait(self, lookup: LookupId) -> LookupReport:
        """Let time pass until the lookup has ended."""
        while lookup not in self._reports:
            assert self._step(inf), "the network fell asleep"
        return self._reports.pop(lookup)

    def do(self, node: SimNode, command: Command) -> LookupReport:
        """Start a lookup and wait for its end."""
        self.start(node, command)
        return self.wait(command.lookup)

    def closest(self, target: bytes, count: int) -> list[SimNode]:
        """Return the live nodes that are truly closest, as the reference."""
        key = key_of(target)
        return heapq.nsmallest(count, self.alive, key=lambda node: key_of(node.info.node_id) ^ key)

    # --- time -----------------------------------------------------------------------------------------------

    def run(self, seconds: float) -> None:
        """Let virtual time pass."""
        until = self.now + seconds
        while self._step(until):
            pass
        self.now = until

    def _step(self, until: float) -> bool:
        if not self._heap or self._heap[0][0] > until:
            return False
        self.now, _, node, sender, message, half_s = heapq.heappop(self._heap)
        if not node.is_alive:
            return True
        core = node.core
        if sender is None:
            if self.now >= node.wakes_at:
                node.wakes_at = inf
                self._perform(node, core.on_deadline(self.now), None, 0.0)
        elif isinstance(core, DhtCore):
            assert isinstance(message, bytes)
            self._perform(node, core.handle(Datagram(sender, message), self.now), sender, half_s)
        else:
            self._perform(node, core.receive(sender, message, QUERY_BYTES, self.now), sender, half_s)
        return True

    def _perform(
        self, node: SimNode, effects: Iterable[Effect], asker: SocketAddr | None, half_s: float
    ) -> None:
        for effect in effects:
            if isinstance(effect, SendMessage):
                is_answer = type(effect.message) is not krpc.Query
                self._send(
                    node, effect.to, effect.message, half_s if is_answer and effect.to == asker else 0.0
                )
            elif isinstance(effect, SendDatagram):
                self._send(node, effect.to, effect.data, half_s if effect.to == asker else 0.0)
            elif isinstance(effect, LookupFinished):
                self._reports[effect.lookup] = effect.report
            if self.on_effect is not None:
                self.on_effect(node, effect)
        self._wake(node, node.core.deadline())

    def _send(self, node: SimNode, to: SocketAddr, message: object, half_s: float) -> None:
        self.datagrams += 1
        target = self.by_addr.get(to)
        if target is None or not target.is_alive or (self.loss and self.rng.random() < self.loss):
            return
        if not half_s:
            half_s = self._rtt_s() / 2
        self._serial += 1
        heapq.heappush(self._heap, (self.now + half_s, self._serial, target, node.addr, message, half_s))

    def _rtt_s(self) -> float:
        return self.rng.lognormvariate(log(MEDIAN_RTT_S), SIGMA)

    def _wake(self, node: SimNode, at: float) -> None:
        if at < node.wakes_at:
            node.wakes_at = max(at, self.now)
            self._serial += 1
            heapq.heappush(self._heap, (node.wakes_at, self._serial, node, None, None, 0.0))

    def _free_addr(self) -> SocketAddr:
        while True:
            octets = self.rng.getrandbits(32).to_bytes(4, "big")
            addr = SocketAddr(".".join(map(str, octets)), 6881)
            if 11 <= octets[0] <= 126 and is_public(addr.host) and addr not in self.by_addr:
                return addr
