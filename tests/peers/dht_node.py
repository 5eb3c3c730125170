"""Our own DHT nodes on loopback for interop tests: the production core, service and socket."""

from __future__ import annotations

from collections.abc import AsyncIterator, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from random import SystemRandom
from typing import Any

import anyio

from kukuri_sidecar.net.udp import Datagram, UdpCounters, UdpSocket
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.proto.dht.config import DhtCoreConfig
from kukuri_sidecar.proto.dht.events import (
    AnnouncePeer,
    FindNode,
    GetMutable,
    GetPeers,
    ItemFound,
    LookupFinished,
    LookupReport,
    PeersFound,
    Policy,
    PutMutable,
)
from kukuri_sidecar.proto.dht.node import DhtCore
from kukuri_sidecar.proto.dht.saved import SavedNode
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.bencode import Encoded
from kukuri_sidecar.wire.bencode import encode as encode_value
from kukuri_sidecar.wire.ids import DhtNodeId, EndpointId, Target
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.krpc import Args, Error, Query, Response
from kukuri_sidecar.wire.krpc_decode import decode
from kukuri_sidecar.wire.krpc_encode import encode
from kukuri_sidecar.wire.mutable_item import MutableItem, sign_item

ANSWER_S = 5.0
# Twenty copies go to twelve nodes, perhaps all on one host, because a test network is small.
BUSY = {"host_per_s": 1_000, "host_per_10_s": 10_000, "queries_per_s": 10_000.0}
SERVER = {**BUSY, "mode": "server", "serve_bytes_per_s": 1e7, "host_queries_per_10_s": 10_000}


def text(value: bytes) -> Encoded:
    """Return a byte string encoded as an item's value."""
    return Encoded(encode_value(value))


def fresh(value: bytes, seq: int = 1, salt: bytes = b"") -> tuple[SecretKey, MutableItem]:
    """Return a new key and an item signed by it."""
    secret = SecretKey(SystemRandom().randbytes(32))
    return secret, sign_item(secret, text(value), seq, salt)


class OurNode:
    """One node; its methods wait for the end of the lookup."""

    def __init__(self, dht: Dht, addr: SocketAddr) -> None:
        self.dht = dht
        self.addr = addr
        self._heard = anyio.Event()

    def on_batch(self, batch: list[Datagram]) -> None:
        self.dht.datagrams(batch)
        self._heard.set()

    @property
    def core(self) -> DhtCore:
        return self.dht._cores[self.addr.is_ipv6]

    async def put(self, item: MutableItem, cas: int | None = None) -> LookupReport:
        return (await self._do(lambda id: PutMutable(id, item, cas)))[1]

    async def get(
        self, key: EndpointId, salt: bytes = b"", policy: Policy = Policy.COMPLETE
    ) -> tuple[MutableItem | None, LookupReport]:
        """Return the newest item and the lookup's report."""
        found, report = await self._do(lambda id: GetMutable(id, key, salt, policy))
        items = [find.item for find in found if isinstance(find, ItemFound)]
        return (items[-1] if items else None), report

    async def variants(self, key: EndpointId) -> set[MutableItem]:
        """Return every item of the key that any node stores."""
        found, _ = await self._do(lambda id: GetMutable(id, key, policy=Policy.EVERY))
        return {find.item for find in found if isinstance(find, ItemFound)}

    async def announce(self, info_hash: Target, port: int) -> LookupReport:
        return (await self._do(lambda id: AnnouncePeer(id, info_hash, port, implied_port=False)))[1]

    async def peers(self, info_hash: Target) -> set[SocketAddr]:
        found, _ = await self._do(lambda id: GetPeers(id, info_hash))
        return {peer for find in found if isinstance(find, PeersFound) for peer in find.peers}

    async def find(self, target: Target) -> LookupReport:
        return (await self._do(lambda id: FindNode(id, target)))[1]

    async def contacts(self, least: int) -> None:
        """Wait until the routing table contains ``least`` good nodes."""
        with anyio.fail_after(20):
            while self.core.status(anyio.current_time()).nodes_good < least:
                self._heard = anyio.Event()
                await self._heard.wait()

    async def _do(self, make: Any) -> tuple[list[Any], LookupReport]:
        found = []
        async with self.dht.lookup(make) as finds:
            async for find in finds:
                if isinstance(find, LookupFinished):
                    return found, find.report
                found.append(find)
        raise AssertionError("a look-up without an end")


@asynccontextmanager
async def our_node(
    host: str,
    bootstrap: Sequence[SocketAddr] = (),
    *,
    saved: SavedNode | None = None,
    **config: Any,
) -> AsyncIterator[OurNode]:
    """Start a node at ``host``.

    ``config`` contains fields of ``DhtCoreConfig``, with ``mode`` "client" by default.
    """
    udp = UdpSocket(SocketAddr(host, 0), UdpCounters())
    timer_queue = TimerQueue()

    def send(datagrams: Sequence[Datagram]) -> None:
        for data, to in datagrams:
            udp.send(data, to)

    dht = Dht(
        config=DhtCoreConfig(**{"mode": "client", **config}),
        bootstrap=[str(addr) for addr in bootstrap],
        timer_queue=timer_queue,
        rng=SystemRandom(),
        send=send,
        on_public_address=lambda: None,
        saved={} if saved is None else {":" in host: saved},
    )
    try:
        async with anyio.create_task_group() as tasks:
            node = OurNode(dht, udp.address)
            await tasks.start(timer_queue.run)
            await tasks.start(udp.run, node.on_batch)
            await tasks.start(dht.run, [udp.address])
            yield node
            tasks.cancel_scope.cancel()
    finally:
        udp.close()


@asynccontextmanager
async def our_network(count: int, prefix: int) -> AsyncIterator[list[OurNode]]:
    """Start serving nodes at 127.``prefix``.i.1 that know each other."""
    async with AsyncExitStack() as stack:
        nodes: list[OurNode] = []
        for i in range(count):
            bootstrap = [node.addr for node in nodes[:3]]
            node = await stack.enter_async_context(our_node(f"127.{prefix}.{i}.1", bootstrap, **SERVER))
            nodes.append(node)
        for node in nodes:
            await node.contacts(8)
        yield nodes


class RawClient:
    """Sends single queries of any kind."""

    def __init__(self, host: str) -> None:
        self._udp = UdpSocket(SocketAddr(host, 0), UdpCounters())
        self._asked = 0
        self._answers: dict[bytes, Response | Error] = {}
        self._news = anyio.Event()
        self.node_id = DhtNodeId(SystemRandom().randbytes(20))
        self.heard: list[Any] = []

    def tell(self, to: SocketAddr, data: bytes) -> None:
        """Send a datagram with any content."""
        self._udp.send(data, tuple(to))

    async def ask(self, to: SocketAddr, args: Args, *, read_only: bool = True) -> Response | Error:
        """Return the answer; TimeoutError after 5 s."""
        self._asked += 1
        tid = self._asked.to_bytes(4, "big")
        self.tell(to, encode(Query(tid, self.node_id, args, read_only)))
        with anyio.fail_after(ANSWER_S):
            while tid not in self._answers:
                self._news = anyio.Event()
                await self._news.wait()
        return self._answers.pop(tid)

    def on_batch(self, batch: list[Datagram]) -> None:
        for data, _ in batch:
            message = decode(data)
            self.heard.append(message)
            if isinstance(message, Response | Error):
                self._answers[message.tid] = message
        self._news.set()


@asynccontextmanager
async def raw_client(host: str) -> AsyncIterator[RawClient]:
    client = RawClient(host)
    try:
        async with anyio.create_task_group() as tasks:
            await tasks.start(client._udp.run, client.on_batch)
            yield client
            tasks.cancel_scope.cancel()
    finally:
        client._udp.close()
