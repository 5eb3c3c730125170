"""Hostile endpoints that complete real handshakes with their own keys, then send arbitrary data. Synchronous.

An `Intruder` uses one address of the crowd. The attack decides how it reacts to received data.
"""

from __future__ import annotations

import itertools
import select
import socket
import time
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from random import SystemRandom

from adversary.street import CROWD
from kukuri_sidecar.errors import LocalProtocolError
from kukuri_sidecar.proto.quic.connection import ConnectionCore
from kukuri_sidecar.proto.quic.endpoint import EndpointCore
from kukuri_sidecar.proto.quic.events import Closed, DialFailed, Established, StreamData
from kukuri_sidecar.proto.quic.limits import QuicLimits
from kukuri_sidecar.wire.gossip_messages import ALPN, GossipMessage, encode, frame, stream_header
from kukuri_sidecar.wire.hashes import proof_bits
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.keys import SecretKey

RNG = SystemRandom()
RECEIVE_BYTES = 65_536
PROOF_BITS = 8  # proof of work of an honest new peer, about 20 ms


@dataclass(frozen=True, slots=True)
class Target:
    """The attacked endpoint and topic."""

    endpoint_id: EndpointId
    address: tuple[str, int]
    topic_id: TopicId

    @property
    def is_local(self) -> bool:
        """Say whether the attack runs on loopback only."""
        return self.address[0].startswith("127.")

    @property
    def bystander(self) -> str:
        """Return the address of an uninvolved host: host 2 of a street."""
        return "127.204.0.1" if self.is_local else "10.202.2.1"

    def crowd(self, number: int) -> str:
        """Return an address of the crowd; consecutive numbers are in different /24s."""
        network = "127.203" if self.is_local else CROWD
        return f"{network}.{number % 250}.{1 + number // 250 % 250}"


def hear(stream_id: int, data: bytes) -> None:
    """Ignore data from the victim."""


@dataclass(eq=False)
class Intruder:
    """One hostile endpoint.

    ``hears`` gets each stream's id and data. Without ``reads`` it never extends the victim's flow control
    credit. Its key has ``proof_bits`` bits of proof of work.
    """

    host: str
    reads: bool = True
    proof_bits: int = 0
    hears: Callable[[int, bytes], None] = hear
    connection: ConnectionCore | None = None
    failures: int = 0
    ends: int = 0
    data_in: int = 0
    _streams: dict[TopicId, int] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
        self.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 20)
        self.socket.bind((self.host, 0))
        self._be_born()

    def _be_born(self) -> None:
        secret = SecretKey(RNG.randbytes(32))
        while proof_bits(secret.endpoint_id) < self.proof_bits:
            secret = SecretKey(RNG.randbytes(32))
        self.core = EndpointCore(
            secret,
            alpns=[ALPN],
            limits=QuicLimits(max_stream_backlog_bytes=8 << 20),
            rng=RNG,
        )

    @property
    def is_in(self) -> bool:
        """Say whether the connection to the victim is open."""
        return (
            self.connection is not None
            and not self.connection.is_closed
            and self.connection in self.core.live
        )

    @property
    def is_knocking(self) -> bool:
        """Say whether a handshake is under way."""
        return self.connection in self.core.connections and not self.is_in

    def dial(self, target: Target, within_s: float = 5.0, alpn: str = ALPN) -> None:
        """Start a handshake; an endpoint that was connected before uses a new key, for keys cost nothing."""
        if self.connection is not None:
            self._be_born()
        now = time.monotonic()
        self._streams.clear()
        self.connection = self.core.dial(target.endpoint_id, alpn, [target.address], now, now + within_s)
        self.pump(now)

    def say(self, topic_id: TopicId, *messages: GossipMessage) -> None:
        """Send gossip messages on the topic's stream."""
        self.say_raw(topic_id, b"".join(frame(encode(message), 1 << 20) for message in messages))

    def say_raw(self, topic_id: TopicId, data: bytes) -> None:
        """Write raw bytes to the topic's stream."""
        assert self.connection is not None
        if topic_id not in self._streams:
            self._streams[topic_id] = self.connection.open_uni()
            data = stream_header(topic_id) + data
        try:
            self.connection.send(self._streams[topic_id], data, is_end=False)
        except LocalProtocolError:  # the victim stopped the stream: the next write opens a new one
            del self._streams[topic_id]

    @property
    def backlog(self) -> int:
        """Return how many sent bytes the victim has not acknowledged."""
        return self.connection.backlog(None) if self.connection else 0

    def receive(self) -> None:
        """Read all datagrams that are waiting."""
        batch = []
        while True:
            try:
                batch.append(self.socket.recvfrom(RECEIVE_BYTES))
            except BlockingIOError:
                break
            except ConnectionRefusedError:
                continue
        if batch:
            now = time.monotonic()
            self.core.receive(batch, now)
            self.pump(now)

    def pump(self, now: float) -> None:
        """Run due timers and send what is due."""
        core = self.core
        if now >= core.deadline():
            core.on_deadline(now)
        while core.needs_transmit:
            for event in core.take_events():
                if isinstance(event, StreamData):
                    self.data_in += len(event.data)
                    self.hears(event.stream_id, event.data)
                    if self.reads:
                        event.connection.consume(event.stream_id, len(event.data))
                elif isinstance(event, DialFailed):
                    self.failures += 1
                elif isinstance(event, Closed):
                    self.ends += 1
                elif isinstance(event, Established):
                    self.connection = event.connection
            for data, address in core.transmit(now):
                try:
                    self.socket.sendto(data, address)
                except (BlockingIOError, ConnectionRefusedError):
                    continue


class Gang:
    """Several intruders in one event loop."""

    def __init__(self, members: Iterable[Intruder] = ()) -> None:
        self.members: list[Intruder] = []
        self._poll = select.epoll()
        self._by_fd: dict[int, Intruder] = {}
        for member in members:
            self.add(member)

    def add(self, member: Intruder) -> Intruder:
        """Add an intruder."""
        self.members.append(member)
        self._by_fd[member.socket.fileno()] = member
        self._poll.register(member.socket, select.EPOLLIN)
        return member

    def remove(self, member: Intruder) -> None:
        """Remove an intruder without closing its connection."""
        self.members.remove(member)
        del self._by_fd[member.socket.fileno()]
        self._poll.unregister(member.socket)
        member.socket.close()

    def run(self, seconds: float, until: Callable[[], bool] = lambda: False) -> bool:
        """Serve all intruders for ``seconds`` or until ``until`` is true; return whether it became true."""
        end = time.monotonic() + seconds
        for turn in itertools.count():
            now = time.monotonic()
            if until():
                return True
            if now >= end and turn:
                return False
            for fd, _ in self._poll.poll(max(0.0, min(end - now, 0.005))):
                self._by_fd[fd].receive()
            now = time.monotonic()
            for member in self.members:
                if member.core.needs_transmit or now >= member.core.deadline():
                    member.pump(now)
        return False

    def enter(self, target: Target, within_s: float = 6.0) -> int:
        """Let all intruders dial, eight at a time; return how many were admitted."""
        waiting = [member for member in self.members if not member.is_in]
        end = time.monotonic() + within_s
        while waiting and time.monotonic() < end:
            group, waiting = waiting[:8], waiting[8:]
            for member in group:
                member.dial(target, 3.0)
            self.run(3.0, lambda group=group: not any(m.is_knocking for m in group))
        return sum(member.is_in for member in self.members)


def shown(**figures: float | str) -> dict[str, float | str]:
    """Return the figures that an attack reports about itself."""
    return figures


Attack = Callable[[Target, float], dict[str, float | str]]
"""An attack: takes the victim and the duration in seconds, returns its own figures."""
