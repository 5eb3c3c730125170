"""QUIC endpoint on our UDP sockets: dials and accepts, and calls each connection's user synchronously.

Everything that a user sends while it is called leaves together, with one transmit per connection. Data sent
at other times leaves at the end of the event loop iteration, or with the next batch
(proto/quic/send_batcher.py). Runs
on asyncio and on trio.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING

import anyio
from anyio.lowlevel import checkpoint

from kukuri_sidecar.errors import (
    Cancelled,
    LocalProtocolError,
    NoAddresses,
    Offline,
    ShuttingDown,
    SidecarError,
    UdpBlocked,
)
from kukuri_sidecar.net.connection import NOBODY, Connection, ConnectionUser
from kukuri_sidecar.net.datagram_transports import DatagramTransports
from kukuri_sidecar.net.movable_timer import MovableTimer
from kukuri_sidecar.net.relay_paths import RelayPaths
from kukuri_sidecar.net.udp import FORBIDS_FRAGMENTS, Datagram, UdpCounters, UdpSockets
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.demux import Kind, classify
from kukuri_sidecar.proto.latencies import Latencies
from kukuri_sidecar.proto.quic.connection import ConnectionCore, Phase
from kukuri_sidecar.proto.quic.counters import QuicCounters
from kukuri_sidecar.proto.quic.endpoint import EndpointCore
from kukuri_sidecar.proto.quic.events import (
    AddressesAnnounced,
    Closed,
    ConnectionLost,
    DialFailed,
    Established,
    LossKind,
    Moved,
    NoteReceived,
    Progressed,
    QuicEvent,
    StreamData,
    StreamReset,
    StreamStopped,
)
from kukuri_sidecar.proto.quic.limits import QuicLimits
from kukuri_sidecar.proto.quic.send_batcher import SendBatcher
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey

if TYPE_CHECKING:
    from anyio.abc import TaskStatus

__all__ = [
    "Connection",
    "ConnectionLost",
    "ConnectionUser",
    "LossKind",
    "QuicConfig",
    "QuicEndpoint",
    "QuicLimits",
]

ANY_V4 = SocketAddr("0.0.0.0", 0)  # noqa: S104  every interface: that is what a peer is for


# A timer this late means that our process stalled, so the sockets are read before any peer times out.
STALL_S = 0.2


@dataclass(frozen=True, slots=True)
class QuicConfig:
    """Addresses to bind (port 0: any free one) and limits to observe."""

    bind_v4: SocketAddr | None = ANY_V4
    bind_v6: SocketAddr | None = None
    limits: QuicLimits = field(default_factory=QuicLimits)


class DialCounters:
    """Results of dials: each one led to a connection, failed, was cancelled or is in progress."""

    __slots__ = ("attempts", "failures", "last_error", "successes")

    def __init__(self) -> None:
        self.attempts = 0
        self.successes = Latencies()  # time from the first packet to the established connection
        self.failures: dict[str, int] = {}  # Number of failed dials for each error kind.
        self.last_error: str | None = None

    def failed(self, kind: str) -> None:
        """Count a dial that led to no connection."""
        self.failures[kind] = self.failures.get(kind, 0) + 1
        self.last_error = kind


class _Dial:
    """One ``dial`` call in progress."""

    __slots__ = ("connection", "done", "error", "user_for")

    def __init__(self, user_for: Callable[[Connection], ConnectionUser]) -> None:
        self.user_for = user_for
        self.done = anyio.Event()
        self.connection: Connection | None = None
        self.error: SidecarError | None = None


class QuicEndpoint:
    """All QUIC connections of one identity, on its own sockets."""

    def __init__(
        self,
        secret: SecretKey,
        config: QuicConfig,
        *,
        alpns: Sequence[str],
        accept: Callable[[Connection], ConnectionUser | None],
        rng: Rng,
        other_datagrams: Callable[[list[Datagram]], None] | None = None,
        relays: RelayPaths | None = None,
        moved: Callable[[Connection], None] = lambda _: None,
        noted: Callable[[Connection, bytes], None] = lambda *_: None,
    ) -> None:
        """``accept`` returns the user of an inbound connection, or None to refuse it.

        ``relays`` carries datagrams to the virtual addresses that it has assigned; those it receives must be
        passed to ``relayed``. ``moved`` is called when a peer's address has changed, ``noted`` with each note
        of a peer.

        ``other_datagrams`` gets what is not QUIC (``demux.classify``); without it such datagrams are dropped.
        """
        self.dials = DialCounters()
        # Called when an iroh peer announces a new address of its own.
        self.on_announced: Callable[[Connection], None] = lambda _: None
        self._config = config
        self._accept = accept
        self._other_datagrams = other_datagrams
        self._carriers = DatagramTransports(relays, self._on_batch)
        self._moved = moved
        self._noted = noted
        self._core = EndpointCore(secret, alpns=alpns, limits=_feasible(config.limits), rng=rng)
        self._connections: dict[ConnectionCore, Connection] = {}
        self._dials: dict[ConnectionCore, _Dial] = {}
        self._work = anyio.Event()  # set when ``_flush_loop`` has something to do
        self._alarm = MovableTimer()
        self._beat = SendBatcher()
        self._is_pumping = False
        self._is_closing = False

    # --- public interface ----------------------------------------------------------------------------------

    @property
    def bound(self) -> tuple[SocketAddr, ...]:
        """The addresses of our sockets."""
        return self._carriers.bound

    @property
    def connections(self) -> Iterator[Connection]:
        """The live connections."""
        return iter(list(self._connections.values()))

    @property
    def counters(self) -> QuicCounters:
        """Counters of the QUIC protocol."""
        return self._core.counters

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the usage of each resource limit, as limit name -> (used, maximum)."""
        return self._core.fill()

    @property
    def udp_counters(self) -> UdpCounters:
        """Counters of the sockets."""
        return self._carriers.counters

    def carried(self) -> tuple[int, int]:
        """Return the bytes of all datagrams sent and received, by UDP and through relays."""
        return self._carriers.carried()

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Bind and serve until cancelled, then close all connections. OSError when binding fails."""
        self._carriers.sockets = UdpSockets(self._config.bind_v4, self._config.bind_v6)
        try:
            async with anyio.create_task_group() as group:
                self._carriers.serve(group)
                group.start_soon(self._flush_loop)
                group.start_soon(self._alarm.serve, self._wakes_at, self._on_time)
                task_status.started()
        finally:
            self._shut_down(0, "shutting down")
            # Close the current sockets; ``move`` may have replaced the ones bound above.
            self._carriers.sockets.close()

    def configure(self, limits: QuicLimits) -> None:
        """Apply other limits; see ``EndpointCore.configure``."""
        self._core.configure(_feasible(limits))
        self.wake()

    def bind(self, v4: SocketAddr | None, v6: SocketAddr | None, *, anew: bool = False) -> UdpSockets:
        """Bind other addresses for ``move``; OSError when that fails.

        Unused ones must be passed to ``release``. ``anew``: take another port wherever the port was not
        requested.
        """
        return UdpSockets(v4, v6, self._running(), anew=anew)

    def release(self, sockets: UdpSockets) -> None:
        """Close sockets that ``bind`` has bound and that are not used."""
        sockets.close(but=self._carriers.sockets)

    def move(self, sockets: UdpSockets) -> bool:
        """Use ``sockets`` from now on, and close ours that are not among them; return whether any differ.

        A peer that we dialled follows us to the new address. One that dialled us cannot (RFC 9000 section 9),
        so we close its connection.
        """
        gone = self._carriers.gone(sockets)
        if not gone and len(self._running().sockets) == len(sockets.sockets):
            return False
        for connection in self.connections:
            address = connection.address
            is_moved = address and any(udp.address.is_ipv6 is address.is_ipv6 for udp in gone)
            if address and is_moved and (connection.inbound or not sockets.reaches(address)):
                connection.close(0, "moved")
        self._pump(anyio.current_time())
        self._carriers.replace(sockets)
        self.ping_all()
        return True

    async def dial(
        self,
        endpoint_id: EndpointId | None,
        addresses: Sequence[SocketAddr],
        alpn: str,
        user_for: Callable[[Connection], ConnectionUser],
        *,
        timeout_s: float,
    ) -> Connection:
        """Connect over all ``addresses`` at once; the first that proves to be ``endpoint_id`` wins.

        With None the first endpoint that answers is accepted; ``Connection.peer`` tells its id.

        Raises NoAddresses, DialTimeout, HandshakeFailed, IdentityMismatch, Refused, Offline, LimitReached, or
        UdpBlocked when this machine forbids sending. ``user_for`` returns the connection's user as soon as it
        is established, before this method returns. Cancelling ends the attempt, or closes the connection.
        """
        usable = self.usable(addresses)
        if not usable:
            if addresses and not self.bound:
                raise Offline("no socket is bound")
            raise NoAddresses("no usable address of the peer is known", source_errors={})
        now, denied = anyio.current_time(), self.udp_counters.send_denied
        # Process pending closes first, so that their connection slots are free for this dial.
        self._pump(now)
        core = self._core.dial(endpoint_id, alpn, usable, now, now + timeout_s)
        dial = self._dials[core] = _Dial(user_for)
        self.dials.attempts += 1
        self._pump(now)
        try:
            await dial.done.wait()
        except BaseException:
            self.dials.failed(Cancelled.kind)
            self._dials.pop(core, None)
            core.close(0, "dial cancelled")
            self._pump(anyio.current_time())
            raise
        if dial.connection is None:
            error = self._carriers.in_words(dial.error, usable) or ShuttingDown("the endpoint is closing")
            if isinstance(error, Offline) and self.udp_counters.send_denied > denied:
                error = UdpBlocked("a firewall on this machine lets no UDP out")
            self.dials.failed(error.kind)
            raise error
        self.dials.successes.add(dial.connection.established_at - now)
        return dial.connection

    def add_addresses(self, endpoint_id: EndpointId, addresses: Sequence[SocketAddr]) -> bool:
        """Add addresses to the dials of ``endpoint_id`` in progress; return whether there are any."""
        usable = self.usable(addresses)
        dials = [core for core in self._dials if core.peer == endpoint_id]
        for core in dials:
            self._core.add_candidates(core, usable)
        self.wake()
        return bool(dials)

    def usable(self, addresses: Iterable[SocketAddr]) -> list[SocketAddr]:
        """Return the addresses that our sockets and relays can reach, without duplicates."""
        self._running()
        return [address for address in dict.fromkeys(addresses) if self._carriers.reaches(address)]

    def relay_address(self, endpoint_id: EndpointId, url: str) -> SocketAddr | None:
        """Return the address by which ``dial`` reaches a peer behind a relay, and connect to the relay.

        None without relays.
        """
        relays = self._carriers.relays
        return relays.address(url, endpoint_id) if relays else None

    def relay_url(self, address: tuple[str, int]) -> str | None:
        """Return the relay that a virtual address leads through."""
        relays = self._carriers.relays
        return relays.url_of(address) if relays else None

    def is_answered(self, endpoint_id: EndpointId) -> bool:
        """Return whether any address has answered a dial of ``endpoint_id`` that is in progress."""
        return any(core.peer == endpoint_id and core.is_answered for core in self._dials)

    def ping_all(self) -> None:
        """Send a ping to every peer, because our address may have changed (RFC 9000 section 9)."""
        now = anyio.current_time()
        for core in self._connections:
            core.ping(now)
        self.wake()

    def send_datagrams(self, datagrams: Sequence[Datagram]) -> None:
        """Send datagrams of another protocol on the shared sockets; those that cannot be sent are lost."""
        if self._carriers.sockets is not None:
            self._carriers.sockets.send(datagrams)

    def relayed(self, batch: list[Datagram]) -> None:
        """Process datagrams that came through relays, with the virtual addresses of their senders."""
        now = anyio.current_time()
        self._core.receive(batch, now)
        self._pump(now)

    def close_relayed(self) -> None:
        """Close the connections that go through relays, because relays are being disabled."""
        for connection in self.connections:
            if connection.path == "relay":
                connection.close(0, "no relays any more")
        self._pump(anyio.current_time())

    async def close_all(self, code: int, reason: str, grace_s: float) -> None:
        """Close every connection; wait up to ``grace_s`` until users were told and the frames were sent."""
        with anyio.move_on_after(grace_s):
            for connection in self.connections:
                connection.close(code, reason)
            while self._core.needs_transmit:
                await checkpoint()

    # --- event loop ----------------------------------------------------------------------------------------

    def _running(self) -> UdpSockets:
        if self._is_closing:
            raise ShuttingDown("the endpoint is closing")
        return self._carriers.running()

    def wake(self) -> None:
        """Transmit at the end of this event loop iteration, or with the next batch."""
        if not self._is_pumping and not self._beat.is_on:
            self._work.set()

    def _on_batch(self, batch: list[Datagram]) -> None:
        self._take(batch, anyio.current_time())

    def _take(self, batch: list[Datagram], now: float) -> None:
        if self._other_datagrams is not None:
            cids = self._core.our_cids
            others = [item for item in batch if classify(item[0], cids) is not Kind.QUIC]
            if others:
                batch = [item for item in batch if classify(item[0], cids) is Kind.QUIC]
                self._other_datagrams(others)
        self._core.receive(batch, now)
        self._pump(now)

    async def _flush_loop(self) -> None:
        while True:
            await self._work.wait()
            self._work = anyio.Event()
            self._pump(anyio.current_time())

    def _wakes_at(self) -> float:
        return self._beat.at if self._beat.is_on else self._core.deadline()

    def _on_time(self, now: float) -> None:
        is_beat = self._beat.is_on
        if is_beat and now < self._beat.at:
            return
        if is_beat or now >= self._alarm.at + STALL_S:
            # This process was busy or suspended: read the waiting datagrams before timing out any peer.
            self._take(self._carriers.drain(), now)
        if now >= self._core.deadline():
            self._core.on_deadline(now)
            self._pump(now)
        if is_beat and not self._beat.go_on(now):
            self._carriers.hold(is_held=False)

    def _pump(self, now: float) -> None:
        """Deliver events to the users and transmit, until nothing is left of either."""
        if self._is_pumping:
            return
        core = self._core
        flights = core.flights
        self._is_pumping = True
        try:
            while core.needs_transmit:
                for event in core.take_events():
                    self._dispatch(event)
                datagrams = core.transmit(now)
                if datagrams:
                    for address in self._carriers.send(datagrams):
                        core.unreachable(address)
        finally:
            self._is_pumping = False
        if self._beat.sent(core.flights - flights, now):
            self._carriers.hold(is_held=True)
        self._alarm.move(self._wakes_at())

    def _dispatch(self, event: QuicEvent) -> None:
        core = event.connection
        connection = self._connections.get(core)
        if connection is not None:
            match event:
                case StreamData():
                    connection.user.stream_data(connection, event.stream_id, event.data, event.end)
                case Progressed():
                    connection.user.progressed(connection)
                case StreamReset():
                    connection.user.stream_reset(connection, event.stream_id, event.code)
                case StreamStopped():
                    connection.user.stream_stopped(connection, event.stream_id, event.code)
                case Moved():
                    self._moved(connection)
                case AddressesAnnounced():
                    self.on_announced(connection)
                case NoteReceived():
                    self._noted(connection, event.data)
                case Closed():
                    del self._connections[core]
                    connection.user.closed(connection, event.lost)
                    connection.user = NOBODY  # breaks a reference cycle
                case Established() | DialFailed():
                    raise LocalProtocolError("an established connection cannot be established again")
        elif type(event) is Established:
            self._established(core)
        elif type(event) is DialFailed:
            dial = self._dials.pop(core, None)
            if dial is not None:
                dial.error = event.error
                dial.done.set()

    def _established(self, core: ConnectionCore) -> None:
        connection = Connection(self, core, NOBODY)
        if core.inbound:
            user = self._accept(connection)
            if user is None:
                self._core.counters.refused += 1
                core.refuse("not wanted")
                return
            connection.user = user
            self._connections[core] = connection
            return
        dial = self._dials.pop(core, None)
        if dial is None or core.phase is Phase.CLOSED:
            core.close(0, "dial cancelled")
            return
        self._connections[core] = dial.connection = connection
        connection.user = dial.user_for(connection)
        dial.done.set()

    def _shut_down(self, code: int, reason: str) -> None:
        self._is_closing = True
        dials, self._dials = self._dials, {}
        for core in [*self._connections, *dials]:
            core.close(code, reason)
        self._pump(anyio.current_time())
        for dial in dials.values():
            dial.done.set()  # Waking ``dial`` without a result or an error makes it raise ShuttingDown.


def _feasible(limits: QuicLimits) -> QuicLimits:
    if FORBIDS_FRAGMENTS:
        return limits
    return replace(limits, probed_datagram_bytes=limits.max_datagram_bytes)
