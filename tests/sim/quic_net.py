"""A network of `net.quic` stand-ins on the virtual clock, for tests of the services above it.

Simulated connections have ordered streams, a fixed latency, acknowledgements, closes, partitions and deaths.
All layers above (pool, swarm, topics, gossip core) are production code.
"""

from __future__ import annotations

import heapq
import itertools
from collections.abc import AsyncIterator, Callable, Container, Sequence
from contextlib import asynccontextmanager
from functools import partial
from math import inf
from random import Random
from typing import Self

import anyio

from kukuri_sidecar.errors import DialTimeout, Refused
from kukuri_sidecar.net.movable_timer import MovableTimer
from kukuri_sidecar.net.quic import ConnectionLost, ConnectionUser, LossKind
from kukuri_sidecar.proto.quic.limits import QuicLimits
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId

LATENCY_S = 0.02
INITIAL_WINDOW_BYTES = 12_000
IDLE_S = 15.0
RETRANSMIT_S = 0.25


class SimConnection:
    """One side of a connection, with the interface of `net.quic.Connection`."""

    def __init__(self, net: SimNet, owner: SimEndpoint, other: SimEndpoint, *, inbound: bool) -> None:
        self.net, self.owner, self.other, self.inbound = net, owner, other, inbound
        self.peer: EndpointId = other.endpoint_id
        self.address = other.address
        self.alpn = "/iroh-gossip/1"
        self.established_at = anyio.current_time()
        self.rtt_s = 2 * LATENCY_S
        self.path = "direct"
        self.relay_url = None
        self.is_iroh = other.is_iroh
        self.dialled_at = -inf
        self.heard_at = inf
        self.is_closed = self.is_narrow = self.is_stalled = self.is_overdue = False
        self.reads = True  # False: sent data is never acknowledged, as if the peer's window were full
        self.peer_ack_delay_s = 0.0
        self.twin: SimConnection
        self.user: ConnectionUser
        self._streams = itertools.count(2 + inbound, 4)
        self._written: dict[int, int] = {}
        self._acked: dict[int, int] = {}
        self._ack_delay_s = 0.0
        self._is_hasty = False

    def acknowledge_late(self) -> None:
        self._ack_delay_s = QuicLimits().late_ack_s

    def hasten_ack(self) -> None:
        self._is_hasty = True

    def try_addresses(self, addresses: Sequence[SocketAddr], *, is_mutual: bool = False) -> None:
        """Do nothing: simulated connections never migrate."""

    def stop_probing(self) -> None:
        """Do nothing: simulated connections never migrate."""

    def send_note(self, data: bytes) -> None:
        """Send a datagram. Unless the network passes notes, the peer ignores it as plain iroh nodes do."""

        def arrive() -> None:
            if not self.twin.is_closed and self.net.is_open(self.owner, self.other):
                self.other.noted(self.twin, data)

        if self.net.passes_notes and not self.is_closed and self.net.rng.random() >= self.net.loss:
            self.net._at(anyio.current_time() + LATENCY_S, arrive)

    def open_uni(self) -> int:
        return next(self._streams)

    def send(self, stream_id: int, data: bytes, *, end: bool = False) -> None:
        if self.is_closed:
            return
        self._written[stream_id] = self._written.get(stream_id, 0) + len(data)
        self.owner.sent += len(data)
        is_hasty, self._is_hasty = self._is_hasty or end, False

        def arrive(data: bytes, end: bool) -> None:
            if self.twin.is_closed or not self.reads:
                return
            self.other.received += len(data)
            self.twin.user.stream_data(self.twin, stream_id, data, end)
            delay_s = 0.0 if is_hasty else self.twin._ack_delay_s
            self.net.later(self, lambda: self._on_ack(stream_id, len(data), delay_s), delay_s)

        size = self.owner.packet_bytes or len(data) or 1
        for at in range(0, len(data) or 1, size):
            piece, is_last = data[at : at + size], at + size >= len(data)
            self.net.later(self, partial(arrive, piece, end and is_last), self.owner.sending_s(len(piece)))

    @property
    def congestion_window_bytes(self) -> float:
        return self.owner.bytes_per_s * self.rtt_s

    def sendable_bytes(self) -> float:
        return min(self.congestion_window_bytes, INITIAL_WINDOW_BYTES) - self.backlog()

    def widen(self, stream_id: int, extra_bytes: int) -> None:
        """Do nothing: there is no flow control here."""

    def _on_ack(self, stream_id: int, size: int, delay_s: float) -> None:
        if not self.is_closed:
            self.peer_ack_delay_s = delay_s
            self._acked[stream_id] = self._acked.get(stream_id, 0) + size
            self.user.progressed(self)

    def backlog(self, stream_id: int | None = None) -> int:
        streams = self._written if stream_id is None else [stream_id]
        return sum(self._written.get(s, 0) - self._acked.get(s, 0) for s in streams)

    def acked(self, stream_id: int) -> int:
        return self._acked.get(stream_id, 0)

    def consume(self, stream_id: int, count: int) -> None:
        pass

    def close(self, code: int = 0, reason: str = "") -> None:
        if self.is_closed:
            return
        self.end(ConnectionLost(code, reason, by_peer=False, kind=LossKind.LOCAL))
        lost = ConnectionLost(code, reason, by_peer=True, kind=LossKind.CLOSED)
        self.net.later(self, lambda: self.twin.end(lost))

    abandon = close

    def end(self, lost: ConnectionLost) -> None:
        if not self.is_closed:
            self.is_closed = True
            self.owner.live.pop(self, None)
            # Runs at the end of the event loop pass, as in the real endpoint, and never inside `close`.
            self.net.soon(lambda: self.user.closed(self, lost))


Accept = Callable[[SimConnection], ConnectionUser | None]


class SimEndpoint:
    """The part of `net.quic.QuicEndpoint` that `node.peers` uses."""

    def __init__(
        self,
        net: SimNet,
        endpoint_id: EndpointId,
        port: int,
        accept: Callable[[SimConnection], ConnectionUser | None],
    ) -> None:
        self.net, self.endpoint_id, self.accept = net, endpoint_id, accept
        self.address = SocketAddr("127.0.0.1", port)
        self.bound = (self.address,)
        self.is_up = True
        self.is_iroh = False  # what its handshake tells the others
        self.noted: Callable[[SimConnection, bytes], None] = lambda connection, data: None
        self.nudged = lambda batch: None
        self.datagrams: list[tuple[bytes, SocketAddr, float]] = []
        self.sent = self.received = 0  # bytes
        self.bytes_per_s = inf  # capacity of the link; data beyond it waits in a queue
        self.packet_bytes = 0  # If set, a write arrives in pieces of this size.
        self._busy_until = 0.0
        self.live: dict[SimConnection, None] = {}
        self.leave_unneeded_relays = lambda: None  # There is no relay.
        self.dials: list[tuple[EndpointId, float]] = []
        self.relays: dict[str, SocketAddr] = {}  # the address that stands for the only peer behind each relay
        self._dialling: dict[EndpointId, list[SocketAddr]] = {}
        self._added = anyio.Event()

    def add_addresses(self, endpoint_id: EndpointId, addresses: Sequence[SocketAddr]) -> bool:
        self._dialling.get(endpoint_id, []).extend(addresses)
        self._added.set()  # new addresses get the first flight at once
        self._added = anyio.Event()
        return endpoint_id in self._dialling

    def sending_s(self, size: int) -> float:
        """Queue ``size`` bytes on the link; return the seconds until the last one is sent."""
        now = anyio.current_time()
        self._busy_until = max(now, self._busy_until) + size / self.bytes_per_s
        return self._busy_until - now

    @property
    def peer_count(self):
        return len({one.peer for one in self.connections})

    def connections_to(self, peer):
        return [one for one in self.connections if one.peer == peer]

    def carried(self) -> tuple[int, int]:
        return self.sent, self.received

    def send_nudges(self, datagrams: Sequence[tuple[bytes, SocketAddr]]) -> None:
        now = anyio.current_time()
        for data, address in datagrams:
            self.datagrams.append((data, address, now))
            if (target := self.net.at.get(address)) and self.net.is_open(self, target):
                self.net._at(now + LATENCY_S, partial(target.nudged, [(data, self.address)]))

    def accept_alpn(self, alpn: str) -> None:
        """Do nothing: every ALPN is accepted here."""

    def ping_all(self) -> None:
        """Do nothing: addresses never change here."""

    def relay_url(self, address: SocketAddr) -> str | None:
        return None

    def relay_address(self, endpoint_id: EndpointId, url: str) -> SocketAddr | None:
        return self.relays.get(url)

    def has_relay_failed(self, url: str) -> bool:
        return False

    def is_answered(self, endpoint_id: EndpointId) -> bool:
        return self._answering(endpoint_id, self._dialling.get(endpoint_id, ())) is not None

    def _answering(self, endpoint_id: EndpointId, addresses: Sequence[SocketAddr]) -> SimEndpoint | None:
        found = [self.net.at[address] for address in addresses if address in self.net.at]
        return next((t for t in found if t.endpoint_id == endpoint_id and self.net.is_open(self, t)), None)

    @property
    def connections(self) -> list[SimConnection]:
        return list(self.live)

    async def dial(
        self,
        endpoint_id: EndpointId,
        addresses: Sequence[SocketAddr],
        alpn: str,
        user_for: Callable[[SimConnection], ConnectionUser],
        *,
        timeout_s: float,
        is_routine: bool = False,
        guesses: Container[SocketAddr] = (),
    ) -> SimConnection:
        self.dials.append((endpoint_id, anyio.current_time()))
        tried = self._dialling[endpoint_id] = list(addresses)
        give_up_at = anyio.current_time() + timeout_s
        while (target := self._answering(endpoint_id, tried)) is None:
            if anyio.current_time() >= give_up_at:
                raise DialTimeout("no address of the peer answered in time", tried=tried)
            with anyio.move_on_after(RETRANSMIT_S):
                await self._added.wait()
            await self.net.awake(self)
        if not await self.net.handshake(self, target):
            raise DialTimeout("the peer fell silent during the handshake", tried=tried)
        mine = SimConnection(self.net, self, target, inbound=False)
        theirs = SimConnection(self.net, target, self, inbound=True)
        mine.twin, theirs.twin = theirs, mine
        mine.alpn = theirs.alpn = alpn
        mine.binding = theirs.binding = next(self.net.serials).to_bytes(32)
        if all(address in self.relays.values() for address in tried if self.net.at.get(address) is target):
            mine.path = theirs.path = "relay"
        user = target.accept(theirs)
        if user is None:
            raise Refused("the peer refused the connection", code=2, reason="")
        theirs.user = user
        target.live[theirs] = None
        self.live[mine] = None
        mine.user = user_for(mine)
        return mine


class SimNet:
    """Reachability and arrival times between endpoints."""

    def __init__(self) -> None:
        self.at: dict[SocketAddr, SimEndpoint] = {}
        self.sides: dict[EndpointId, int] = {}  # endpoints on different sides of a partition are cut off
        self.apart: set[frozenset[EndpointId]] = set()  # pairs that can never reach each other
        self.loss = 0.0  # of datagrams; streams are repaired, so their data arrives later
        self.passes_notes = False  # True: nodes exchange hellos, and so learn each other's clocks
        self.rng = Random(0)
        self._arrivals: dict[SimConnection, float] = {}
        self._due: list[tuple[float, int, Callable[[], None]]] = []
        self._numbers = itertools.count()
        self._alarm = MovableTimer()
        self._ports = itertools.count(1000)
        self.serials = itertools.count()

    def endpoint(self, endpoint_id: EndpointId, accept: Accept) -> SimEndpoint:
        endpoint = SimEndpoint(self, endpoint_id, next(self._ports), accept)
        self.at[endpoint.address] = endpoint
        return endpoint

    def is_open(self, a: SimEndpoint, b: SimEndpoint) -> bool:
        same_side = self.sides.get(a.endpoint_id, 0) == self.sides.get(b.endpoint_id, 0)
        is_apart = frozenset((a.endpoint_id, b.endpoint_id)) in self.apart
        return a.is_up and b.is_up and same_side and not is_apart

    async def awake(self, endpoint: SimEndpoint) -> None:
        """Wait while the endpoint's process is stopped, which never happens in this network."""

    async def handshake(self, a: SimEndpoint, b: SimEndpoint) -> bool:
        """Take the time of a handshake; return whether it succeeded."""
        await anyio.sleep(3 * LATENCY_S)
        return True

    def later(self, connection: SimConnection, action: Callable[[], None], after_s: float = 0.0) -> None:
        """Run the action one latency after ``after_s``, in order; drop it if the path is cut by then."""

        def deliver() -> None:
            if self.is_open(connection.owner, connection.other):
                action()

        at = anyio.current_time() + after_s + LATENCY_S
        while self.rng.random() < self.loss:
            at += RETRANSMIT_S
        if self.loss:
            at = self._arrivals[connection] = max(at, self._arrivals.get(connection, at))
        self._at(at, deliver)

    def soon(self, action: Callable[[], None]) -> None:
        self._at(-inf, action)

    def kill(self, endpoint: SimEndpoint) -> None:
        """Power off without a close; the others notice after the idle timeout."""
        endpoint.is_up = False
        self._cut(lambda a, b: endpoint in (a, b))

    def partition(self, *sides: Sequence[SimEndpoint]) -> None:
        """Split the network; connections across the cut end silently at each side after the idle timeout."""
        self.sides = {e.endpoint_id: number for number, side in enumerate(sides) for e in side}
        self._cut(lambda a, b: not self.is_open(a, b))

    def heal(self) -> None:
        self.sides = {}

    def _cut(self, is_cut: Callable[[SimEndpoint, SimEndpoint], bool]) -> None:
        idle = ConnectionLost(0, "idle", by_peer=False, kind=LossKind.IDLE)
        for endpoint in self.at.values():
            for connection in endpoint.connections:
                if is_cut(connection.owner, connection.other):
                    self._at(anyio.current_time() + IDLE_S, lambda c=connection: c.end(idle))

    def _at(self, when: float, action: Callable[[], None]) -> None:
        when = max(when, anyio.current_time())
        heapq.heappush(self._due, (when, next(self._numbers), action))
        if when < self._alarm.at:
            self._alarm.move(when)

    def _run_due(self, now: float) -> None:
        while self._due and self._due[0][0] <= now:
            heapq.heappop(self._due)[2]()

    @asynccontextmanager
    async def running(self) -> AsyncIterator[Self]:
        async with anyio.create_task_group() as tasks:
            tasks.start_soon(self._alarm.serve, lambda: self._due[0][0] if self._due else inf, self._run_due)
            yield self
            tasks.cancel_scope.cancel()
