"""Sends and receives the datagrams of a QUIC endpoint, over UDP sockets or through relay servers."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

import anyio
from anyio.abc import TaskGroup

from kukuri_sidecar.errors import DialTimeout, Offline, ShuttingDown, SidecarError
from kukuri_sidecar.net.relay_paths import Address, RelayPaths, is_relayed
from kukuri_sidecar.net.udp import BATCH, Datagram, UdpCounters, UdpSocket, UdpSockets
from kukuri_sidecar.wire.addr import SocketAddr

# Limit on the batches that ``drain`` reads per socket, about enough to empty a 2 MiB receive buffer.
MAX_DRAIN_BATCHES = 32


class DatagramTransports:
    """The UDP sockets and relays of one endpoint. Assign ``sockets`` before calling ``serve``."""

    def __init__(self, relays: RelayPaths | None, on_batch: Callable[[list[Datagram]], None]) -> None:
        self.relays = relays
        self.is_offline = False
        self.sockets: UdpSockets | None = None
        self._on_batch = on_batch
        self._serving: dict[UdpSocket, anyio.CancelScope] = {}
        self._tasks: TaskGroup | None = None

    @property
    def bound(self) -> tuple[SocketAddr, ...]:
        """The local addresses to which the UDP sockets are bound."""
        return () if self.sockets is None else tuple(udp.address for udp in self.sockets.sockets)

    @property
    def counters(self) -> UdpCounters:
        """The traffic and error counters of the UDP sockets."""
        return UdpCounters() if self.sockets is None else self.sockets.counters

    def carried(self) -> tuple[int, int]:
        """Return (bytes sent, bytes received), summed over UDP and relays."""
        udp, relays = self.counters, self.relays
        if relays is None:
            return udp.bytes_sent, udp.bytes_received
        return udp.bytes_sent + relays.bytes_sent, udp.bytes_received + relays.bytes_received

    def serve(self, tasks: TaskGroup) -> None:
        """Start a reader task in ``tasks`` for each socket that does not have one yet."""
        self._tasks = tasks
        for udp in () if self.sockets is None else self.sockets.sockets:
            if udp not in self._serving:
                self._serving[udp] = scope = anyio.CancelScope()
                tasks.start_soon(self._serve, udp, scope)

    def gone(self, sockets: UdpSockets) -> list[UdpSocket]:
        """Return the current sockets that would be closed by switching to ``sockets``."""
        return [udp for udp in self.running().sockets if udp not in sockets.sockets]

    def replace(self, sockets: UdpSockets) -> None:
        """Switch to ``sockets``, and close each previous socket that is no longer used."""
        gone, self.sockets = self.gone(sockets), sockets
        assert self._tasks is not None  # noqa: S101 - serve() has stored the task group
        self.serve(self._tasks)
        for udp in gone:
            self._serving.pop(udp).cancel()

    def running(self) -> UdpSockets:
        """Return the UDP sockets. Raises ShuttingDown if the endpoint has no sockets."""
        if self.sockets is None:
            raise ShuttingDown("the endpoint is not running")
        return self.sockets

    def reaches(self, address: Address) -> bool:
        """Return whether datagrams to ``address`` can be sent."""
        if is_relayed(address):
            return self.relays is not None and self.relays.url_of(address) is not None
        return self.running().reaches(address)

    def send(self, datagrams: Sequence[Datagram]) -> list[Address]:
        """Send by UDP or through relays; return the addresses that cannot be reached."""
        if self.sockets is None:
            return []
        if self.is_offline:
            return [address for _, address in datagrams]
        if self.relays is None or not self.relays.is_used:
            return self.sockets.send(datagrams)
        relayed = [datagram for datagram in datagrams if is_relayed(datagram[1])]
        direct = [datagram for datagram in datagrams if not is_relayed(datagram[1])]
        return self.sockets.send(direct) + self.relays.send(relayed)

    def hold(self, *, is_held: bool) -> None:
        """Pause reading from the sockets if ``is_held``, else resume. ``drain`` works even while paused."""
        for udp in () if self.sockets is None else self.sockets.sockets:
            udp.hold(is_held)

    def drain(self) -> list[Datagram]:
        """Read and return the queued datagrams, up to ``MAX_DRAIN_BATCHES`` batches per socket."""
        waiting: list[Datagram] = []
        for udp in () if self.sockets is None else self.sockets.sockets:
            for _ in range(MAX_DRAIN_BATCHES):
                batch = udp.drain()
                waiting += batch
                if len(batch) < BATCH:
                    break
        return waiting

    def with_relay_urls(self, error: SidecarError | None, tried: Iterable[SocketAddr]) -> SidecarError | None:
        """Rewrite a dial error for the user, so that it identifies each relay by its URL."""
        relays, tried = self.relays, list(tried)
        if relays is None or not any(map(is_relayed, tried)):
            return error
        if isinstance(error, Offline) and all(map(is_relayed, tried)):
            return next(filter(None, map(relays.error_of, tried)), error)
        if isinstance(error, DialTimeout):
            names = [relays.url_of(address) if is_relayed(address) else address for address in tried]
            return DialTimeout(str(error), tried=names)
        return error

    async def _serve(self, udp: UdpSocket, scope: anyio.CancelScope) -> None:
        try:
            with scope:
                await udp.run(self._on_batch)
        finally:
            # Only a replaced socket is closed here, as the current one still has to send CONNECTION_CLOSE.
            if scope.cancel_called:
                udp.close()
