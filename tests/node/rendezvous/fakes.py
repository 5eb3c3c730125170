"""Stand-ins for rendezvous tests: a DHT that expires announcements as real ones do, a pool, a topic."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from random import Random

import anyio

from kukuri_sidecar.errors import DialTimeout
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.dht.findings import Finding
from kukuri_sidecar.node.peers.absences import Absences
from kukuri_sidecar.node.peers.address_book import AddressBook
from kukuri_sidecar.node.peers.sharing import Shares
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.proto.dht.events import (
    AnnouncePeer,
    Command,
    Ending,
    LookupFinished,
    LookupId,
    LookupReport,
    PeersFound,
    WriteReport,
)
from kukuri_sidecar.proto.dht.storage import PEER_S
from kukuri_sidecar.wire.addr import HostPort, PeerHint, SocketAddr
from kukuri_sidecar.wire.ids import EndpointId, Target, TopicId
from kukuri_sidecar.wire.keys import SecretKey
from sim.dht_service import SimDht
from sim.quic_net import SimNet

LOOKUP_S = 0.6
DIAL_S = 3.0
TOPIC = TopicId(b"t" * 32)


class Network:
    """The stored announcements: addresses by key, each for half an hour."""

    def __init__(self) -> None:
        self.is_reachable = True
        self.items = SimDht()
        self.records: dict[Target, dict[SocketAddr, float]] = {}

    def holds(self, key: Target, address: SocketAddr) -> bool:
        return anyio.current_time() < self.records.get(key, {}).get(address, 0)


class FakeDht:
    """The DHT service as the member at ``address`` sees it."""

    def __init__(self, network: Network, address: SocketAddr) -> None:
        self.commands: list[Command] = []
        self.running = 0
        self._network, self._address = network, address

    def load(self) -> tuple[int, int]:
        return 0, self.running

    @asynccontextmanager
    async def lookup(self, make: Callable[[LookupId], Command]) -> AsyncIterator[AsyncIterator[Finding]]:
        command = make(LookupId(1))
        if not hasattr(command, "info_hash"):
            async with self._network.items.lookup(make) as findings:
                yield findings
            return
        self.commands.append(command)
        self.running += 1
        try:
            yield self._find(command)
        finally:
            self.running -= 1

    async def _find(self, command: Command) -> AsyncIterator[Finding]:
        network, now = self._network, anyio.current_time()
        assert hasattr(command, "info_hash")
        await anyio.sleep(LOOKUP_S if network.is_reachable else 0)
        is_announce, stored = isinstance(command, AnnouncePeer), 0
        if network.is_reachable:
            records = network.records.setdefault(command.info_hash, {})
            alive = tuple(address for address, until in records.items() if now < until)
            if alive:
                yield PeersFound(LookupId(1), alive, self._address)
            if is_announce:
                records[self._address] = anyio.current_time() + PEER_S
                stored = 8
        ending = Ending.COMPLETE if network.is_reachable else Ending.NO_NODES
        write = WriteReport(stored, 0, 0, 0, 0) if is_announce else None
        report = LookupReport(command.info_hash, ending, 8, 8, LOOKUP_S, None, None, (), write)
        yield LookupFinished(LookupId(1), report)


def absences() -> Absences:
    """Return the production back-offs for a pool without peers."""
    context = NodeContext(SecretKey(bytes(32)), Config(), lambda _: None, Random(0), lambda: 0)
    return Absences(
        context, {}, AddressBook(), SimNet().endpoint(context.secret.endpoint_id, None), lambda: None
    )


class FakePeers:
    """A connection pool: ``members`` answer a dial at once, other addresses never."""

    def __init__(self, members: dict[SocketAddr, EndpointId] | None = None) -> None:
        self.members = members or {}
        self.learnt: dict[EndpointId, tuple[HostPort, ...]] = {}
        self.connected: dict[SocketAddr, EndpointId] = {}
        self.dialled: list[SocketAddr] = []
        self.dialling = self.most = 0
        self.absences, self.shares = absences(), Shares(50)

    async def meet(self, address: SocketAddr) -> EndpointId:
        self.dialled.append(address)
        self.dialling += 1
        self.most = max(self.most, self.dialling)
        try:
            if address not in self.members:
                await anyio.sleep(DIAL_S)
                self.absences.unanswered(address)
                raise DialTimeout("nobody there", tried=[str(address)])
            await anyio.sleep(0.1)
        finally:
            self.dialling -= 1
        self.absences.forget_address(address)
        self.connected[address] = self.members[address]
        return self.members[address]

    def knows(self, endpoint_id: EndpointId) -> bool:
        return endpoint_id in self.learnt

    def learn(self, hint: PeerHint, origin: str) -> bool:
        assert origin == "local"
        self.learnt[hint.endpoint_id] = hint.hosts
        return True

    def note_found(self, endpoint_id: EndpointId, way: str) -> None:
        pass

    def peer_at(self, address: SocketAddr) -> EndpointId | None:
        return self.connected.get(address)


class FakeTopic:
    """Records the calls to the topics service."""

    def __init__(self) -> None:
        self.members: list[EndpointId] = []
        self.in_vain: list[EndpointId] = []
        self.neighbors: list[EndpointId] = []

    def met(self, topic_id: TopicId, peer: EndpointId) -> None:
        assert topic_id == TOPIC
        self.members.append(peer)

    def on_join_timeout(self, peer: EndpointId) -> None:
        self.in_vain.append(peer)

    def knows(self, topic_id: TopicId, peer: EndpointId) -> bool:
        return peer in self.neighbors
