"""Runs standalone DHT nodes: a single bootstrap node for a private network, or a whole test network.

Each node has its own socket, and all share one event loop. They know nothing of identities, QUIC or topics.
"""

from __future__ import annotations

import ipaddress
from collections import deque
from collections.abc import Sequence
from functools import partial
from heapq import nsmallest

import anyio
from anyio.abc import TaskGroup, TaskStatus
from msgspec import Struct

from kukuri_sidecar.assembly.servers.refusals import Figures
from kukuri_sidecar.errors import DecodeError, InvalidConfig
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.net.file_limit import free_sockets
from kukuri_sidecar.net.udp import Datagram, UdpCounters, UdpSocket
from kukuri_sidecar.node.config.meaning import parse_bind
from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.proto.core import Rng, sample
from kukuri_sidecar.proto.dht.config import DhtCoreConfig
from kukuri_sidecar.proto.dht.distance import key_of
from kukuri_sidecar.proto.dht.saved import SavedNode
from kukuri_sidecar.proto.dht.secure_id import make_node_id
from kukuri_sidecar.wire.addr import HostPort, SocketAddr, is_public
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.pasted import clean_address

MAX_NODES = 4_096  # Each node needs a socket, and a process has a limited number of file descriptors.
MAX_DELAY_MS = 10_000
NAMED_NODES = 8  # We print at most this many node addresses, which is enough for bootstrapping.
PARALLEL_JOINS = 16  # This many nodes join at a time; more would be no faster, as joining is CPU-bound.
# A new node bootstraps from this many nodes closest to its id, plus the same number of random nodes.
FIRST_CONTACTS = 8
SUBNETS = 250  # The nodes of a test network are spread over this many /24 subnets of 127.1.0.0/16.
# If a test network binds to this address, each node gets its own loopback IP (where the OS supports that).
NETWORK_HOST = "127.0.0.1"

# A public node gets enough upload bandwidth to answer about 1,000 queries a second.
# It may be the only node that its users have, and ten of them may share one address behind a router.
PUBLIC = DhtCoreConfig(
    mode="server",
    serve_bytes_per_s=256_000.0,
    host_per_s=50,
    host_per_10_s=400,
    host_queries_per_10_s=500,
    block_s=10.0,
)
# On a local network, all DHT nodes may share one IP address, so the per-IP rate limits must be high.
LOCAL = DhtCoreConfig(
    mode="server",
    queries_per_s=20_000.0,
    host_per_s=1_000,
    host_per_10_s=10_000,
    serve_bytes_per_s=1e8,
    host_queries_per_10_s=100_000,
    # Allow large answers to unvalidated addresses, since spoofing is no threat on a local network. Read-only
    # DHT clients need this, because they ignore our address validation pings.
    amplification=20.0,
)


class DhtServerOptions(Struct, frozen=True):
    """Options of the ``serve dht`` command. If ``nodes`` > 1, the command runs a whole test network.

    ``dead`` is the fraction of nodes that stop answering once the network has formed; ``delay_s`` delays
    every datagram that we send.
    """

    bind: SocketAddr
    bootstrap: tuple[str, ...] = ()
    nodes: int = 1
    dead: float = 0.0
    delay_s: float = 0.0


def check_options(
    *, bind: str, bootstrap: Sequence[str], nodes: int, dead: float, delay_ms: int
) -> DhtServerOptions:
    """Validate the command line options. Raises InvalidConfig, which names the invalid option."""
    bootstrap = [clean_address(text) for text in bootstrap]
    for index, text in enumerate(bootstrap):
        try:
            HostPort.parse(text)
        except DecodeError as exc:
            raise InvalidConfig(f"bootstrap: {text}: {exc.reason}", field="bootstrap", index=index) from None
    for name, value, most in (
        ("nodes", nodes - 1, MAX_NODES - 1),
        ("dead", dead, 0.9),
        ("delay_ms", delay_ms, MAX_DELAY_MS),
    ):
        if not 0 <= value <= most:
            raise InvalidConfig(f"{name}: out of range", field=name, index=None)
    return DhtServerOptions(parse_bind(bind, "bind"), tuple(bootstrap), nodes, dead, delay_ms / 1000)


class DhtServer:
    """Runs one or more DHT nodes. ``run`` reports their bootstrap addresses once the network has formed."""

    def __init__(self, options: DhtServerOptions, rng: Rng) -> None:
        self._options = options
        self._rng = rng
        self._timer_queue = TimerQueue()
        self._members: list[_HostedNode] = []
        self._delay_s = 0.0  # The simulated send delay stays 0 until all nodes have joined.
        self._late: deque[tuple[float, UdpSocket, Sequence[Datagram]]] = deque()

    def bind(self) -> None:
        """Bind all sockets. On failure, close them and raise OSError with the address as ``filename``.

        Raises InvalidConfig if the process cannot have a socket for each node.
        """
        if self._options.nodes > (most := max(1, free_sockets())):
            raise InvalidConfig(
                f"nodes: this process can open only {most} sockets", field="nodes", index=None
            )
        try:
            for index in range(self._options.nodes):
                self._members.append(_HostedNode(UdpSocket(self._place(index), UdpCounters())))
        except OSError:
            self._close()
            raise

    async def run(
        self, *, task_status: TaskStatus[tuple[SocketAddr, ...]] = anyio.TASK_STATUS_IGNORED
    ) -> None:
        """Join the network, then serve. Call ``bind`` first."""
        try:
            async with anyio.create_task_group() as tasks:
                await tasks.start(self._timer_queue.run)
                await self._form(tasks)
                self._delay_s = self._options.delay_s
                dead = round(self._options.dead * len(self._members))
                for member in sample(self._rng, self._members[1:], dead):
                    member.is_dead = True
                living = [member.udp.address for member in self._members if not member.is_dead]
                task_status.started(tuple(living[:NAMED_NODES]))
        finally:
            self._close()

    def figures(self) -> Figures:
        """Return the metrics for ``--status``."""
        nodes = [member.dht.figures() for member in self._members if member.dht]
        return {
            "good_nodes": sum(one.nodes_good for one in nodes),
            "requests_total": sum(one.requests_served for one in nodes),
            "refusals_total": {"rate": sum(one.requests_limited for one in nodes)},
        }

    def problems(self) -> dict[str, str]:
        """Return what the operator must mend. The first node of a new DHT is rightly alone."""
        if self._options.bootstrap and not self.figures()["good_nodes"]:
            return {"alone": "no other node answers; check --bootstrap, and that UDP gets through"}
        return {}

    async def _form(self, tasks: TaskGroup) -> None:
        """Start the nodes. Each bootstraps from the running nodes with the closest ids, plus random ones."""
        slots = anyio.CapacityLimiter(PARALLEL_JOINS)
        known: list[NodeInfo] = []
        async with anyio.create_task_group() as joins:
            for member in self._members:
                own = NodeInfo(make_node_id(None, self._rng), member.udp.address)
                key = key_of(own.node_id)
                nearest = nsmallest(FIRST_CONTACTS, known, key=lambda info: key_of(info.node_id) ^ key)
                contacts = nearest + sample(self._rng, known, FIRST_CONTACTS)
                await slots.acquire_on_behalf_of(member)
                await tasks.start(member.run, self._dht(member.udp, SavedNode(own.node_id, tuple(contacts))))
                joins.start_soon(member.join, min(FIRST_CONTACTS, len(known)), slots)
                known.append(own)

    def _close(self) -> None:
        for member in self._members:
            member.udp.close()

    def send(self, udp: UdpSocket, datagrams: Sequence[Datagram]) -> None:
        """Send from one of our sockets, at once or after the configured delay."""
        if self._delay_s:
            self._late.append((anyio.current_time() + self._delay_s, udp, datagrams))
            if len(self._late) == 1:
                self._timer_queue.set(self, self._late[0][0], self._send_late)
        else:
            for data, to in datagrams:
                udp.send(data, to)

    def _send_late(self, now: float) -> None:
        while self._late and now >= self._late[0][0]:
            _, udp, datagrams = self._late.popleft()
            for data, to in datagrams:
                udp.send(data, to)
        if self._late:
            self._timer_queue.set(self, self._late[0][0], self._send_late)

    def _place(self, index: int) -> SocketAddr:
        """Return the bind address of node ``index``.

        Node 0 uses the configured address. On loopback, we spread the other nodes over many /24 subnets if
        the OS allows it. Parts of the DHT code count a whole /24 as one host.
        """
        bind = self._options.bind
        if index == 0:
            return bind
        if bind.host == NETWORK_HOST and _has_all_of_loopback():
            return SocketAddr(f"127.1.{index % SUBNETS}.{1 + index // SUBNETS}", 0)
        return SocketAddr(bind.host, 0)

    def _dht(self, udp: UdpSocket, saved: SavedNode) -> Dht:
        address = ipaddress.ip_address(udp.address.host)
        is_exposed = address.is_unspecified or is_public(udp.address.host)
        return Dht(
            config=PUBLIC if is_exposed else LOCAL,
            bootstrap=self._options.bootstrap,
            timer_queue=self._timer_queue,
            rng=self._rng,
            send=partial(self.send, udp),
            on_public_address=_ignore,
            saved={udp.address.is_ipv6: saved},
        )


class _HostedNode:
    """One of the DHT nodes that this server process runs."""

    def __init__(self, udp: UdpSocket) -> None:
        self.udp = udp
        self.is_dead = False
        self.dht: Dht | None = None
        self._heard = Bell()

    async def run(self, dht: Dht, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        self.dht = dht
        async with anyio.create_task_group() as tasks:
            await tasks.start(self.udp.run, self._on_batch)
            await tasks.start(dht.run, [self.udp.address])
            task_status.started()

    async def join(self, contacts: int, slots: anyio.CapacityLimiter) -> None:
        """Wait until this node knows at least ``contacts`` good DHT nodes, then release its limiter slot."""
        assert self.dht is not None  # noqa: S101 - run() sets dht before join() is called
        while sum(status.nodes_good for status in self.dht.status().values()) < contacts:
            await self._heard.next()
        slots.release_on_behalf_of(self)

    def _on_batch(self, batch: list[Datagram]) -> None:
        if not self.is_dead and self.dht:
            self.dht.datagrams(batch)
            self._heard.ring()


def _has_all_of_loopback() -> bool:
    """Return whether all of 127.0.0.0/8 can be bound; macOS has only 127.0.0.1."""
    try:
        UdpSocket(SocketAddr("127.1.0.1", 0), UdpCounters()).close()
    except OSError:
        return False
    return True


def _ignore() -> None: ...
