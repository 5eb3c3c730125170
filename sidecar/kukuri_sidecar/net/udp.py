"""UDP sockets: one per address family, shared by all protocols. Sending and receiving never block or raise.

Up to 64 datagrams are read per wake-up: 117,000 datagrams/s, against 15,000 for a datagram protocol that
takes one per loop pass.
"""

from __future__ import annotations

import errno
import socket
import struct
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import TYPE_CHECKING

import anyio
from anyio.lowlevel import checkpoint

from kukuri_sidecar.net.bind_error import bind_error
from kukuri_sidecar.wire.addr import SocketAddr

if TYPE_CHECKING:
    from anyio.abc import TaskStatus

Address = tuple[str, int]
Datagram = tuple[bytes, Address]

ANY_V6 = SocketAddr("::", 0)
BATCH = 64
BUFFER_BYTES = 2 << 20  # both directions; the kernel may grant less (net.core.rmem_max)
MAX_DATAGRAM_BYTES = 65_535
# Linux sends the first datagrams of a path with "don't fragment" (ip(7), IP_PMTUDISC_WANT). Elsewhere a large
# datagram may arrive in fragments, so that path MTU discovery would learn nothing.
FORBIDS_FRAGMENTS = sys.platform == "linux"

# Linux: the kernel splits one send into datagrams of equal size, and joins datagrams that it receives
# (udp(7)).
SOL_UDP, UDP_SEGMENT, UDP_GRO = 17, 103, 104
MAX_SEGMENTS = 64  # the kernel's UDP_MAX_SEGMENTS
MAX_RUN_BYTES = 65_000  # one IP packet, before the kernel splits it
ANCILLARY_BYTES = 64
_SEGMENT_BYTES = struct.Struct("=H")
_JOINED_BYTES = struct.Struct("=i")
_CANNOT_SEGMENT = frozenset({errno.EIO, errno.EINVAL, errno.EOPNOTSUPP, errno.ENOPROTOOPT})
_FULL = frozenset({errno.EAGAIN, errno.EWOULDBLOCK, errno.EINTR, errno.ENOBUFS})  # the last on macOS
_NO_IPV6 = frozenset({errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL})  # disabled, or no address even on loopback
_NO_WAY = frozenset(
    {
        *(errno.ENETUNREACH, errno.EHOSTUNREACH, errno.EADDRNOTAVAIL, errno.ENETDOWN),  # no route
        *(errno.EPERM, errno.EACCES),  # a firewall of this machine, or a broadcast address
    }
)


@dataclass(slots=True)
class UdpCounters:
    """Counts since the sockets were bound."""

    received: int = 0
    sent: int = 0
    bytes_received: int = 0  # payloads, as in all bandwidth figures
    bytes_sent: int = 0
    send_full: int = 0  # dropped: the socket's buffer or the interface's queue was full
    send_failed: int = 0  # dropped: the operating system refused to send ...
    send_denied: int = 0  # ... of these, refused by a local firewall
    receive_errors: int = 0  # ICMP errors for earlier sends, reported by the next receive


class UdpSocket:
    """One bound UDP socket."""

    def __init__(self, bind: SocketAddr, counters: UdpCounters, before: UdpSocket | None = None) -> None:
        """Bind at once; OSError with the address as ``filename`` when it is taken or not ours.

        The port may still belong to ``before``, which is about to be closed. Not on Windows: the option that
        lets us bind another address of this port would let every program do so, and take the datagrams for
        that address.
        """
        self.wanted = bind
        self._counters = counters
        # Pauses and resumes reading, where ``run`` supports that.
        self.hold: Callable[[bool], None] = lambda _: None
        family = socket.AF_INET6 if bind.is_ipv6 else socket.AF_INET
        try:
            self._socket = socket.socket(family, socket.SOCK_DGRAM)
        except OSError as exc:
            raise bind_error(exc, bind) from exc
        try:
            self._socket.setblocking(False)
            if bind.is_ipv6:
                self._socket.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
            if sys.platform == "win32":
                self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_EXCLUSIVEADDRUSE, 1)
            for option in (socket.SO_RCVBUF, socket.SO_SNDBUF):
                self._socket.setsockopt(socket.SOL_SOCKET, option, BUFFER_BYTES)
            self._can_segment = self._offers(UDP_SEGMENT, 0)
            self._joins = self._offers(UDP_GRO, 1)
            if before is not None and before.address.port == bind.port and sys.platform != "win32":
                with before._lending_port(), self._lending_port():
                    self._socket.bind((bind.host, bind.port))
            else:
                self._socket.bind((bind.host, bind.port))
        except OSError as exc:
            self._socket.close()
            raise bind_error(exc, bind) from exc
        host, port = self._socket.getsockname()[:2]
        self.address: SocketAddr = SocketAddr(host, port)

    def close(self) -> None:
        """Close the socket; a running ``run`` must have been cancelled before."""
        self._socket.close()

    @contextmanager
    def _lending_port(self) -> Iterator[None]:
        """Let another socket bind our port meanwhile, if it sets the same option."""
        self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            yield
        finally:
            self._socket.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 0)

    async def run(
        self,
        on_batch: Callable[[list[Datagram]], None],
        *,
        task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED,
    ) -> None:
        """Pass every batch to ``on_batch``, until cancelled."""
        task_status.started()
        await self._run_on_asyncio(on_batch)
        while True:
            await anyio.wait_readable(self._socket)
            while batch := self.drain():
                on_batch(batch)
                if len(batch) < BATCH:
                    break
                await checkpoint()  # more is waiting; let other tasks run first

    async def _run_on_asyncio(self, on_batch: Callable[[list[Datagram]], None]) -> None:
        """Let the loop call us whenever data arrives, because waking a task takes another loop pass.

        Returns at once on loops without this function: trio, and Windows' proactor.
        """
        import asyncio

        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            return
        broken = loop.create_future()

        def readable() -> None:  # the loop calls it again while there is more
            try:
                if batch := self.drain():
                    on_batch(batch)
            except Exception as exc:  # the task in ``run`` must get the error, not the loop
                loop.remove_reader(self._socket)
                if broken.done():  # that task was cancelled in this pass
                    raise
                broken.set_exception(exc)

        def hold(is_held: bool) -> None:
            if is_held:
                loop.remove_reader(self._socket)
            else:
                loop.add_reader(self._socket, readable)

        try:
            hold(False)
        except NotImplementedError:
            return
        self.hold = hold
        try:
            await broken
        finally:
            self.hold = lambda _: None
            loop.remove_reader(self._socket)

    def drain(self) -> list[Datagram]:
        """Return the waiting datagrams, up to one batch; joined datagrams may exceed it."""
        if self._joins:
            return self._read_joined()
        batch: list[Datagram] = []
        receive = self._socket.recvfrom
        errors = 0
        while len(batch) < BATCH and errors < BATCH:
            try:
                data, address = receive(MAX_DATAGRAM_BYTES)
            except (BlockingIOError, InterruptedError):
                break
            except OSError:
                errors += 1  # ECONNREFUSED, on Windows ECONNRESET: concerns a datagram that we sent
                continue
            batch.append((data, address if len(address) == 2 else address[:2]))
        self._counters.received += len(batch)
        self._counters.bytes_received += sum([len(data) for data, _ in batch])
        self._counters.receive_errors += errors
        return batch

    def _read_joined(self) -> list[Datagram]:
        """Like ``drain``, but one system call may return several joined datagrams of one sender."""
        if sys.platform == "win32":
            raise NotImplementedError
        batch: list[Datagram] = []
        receive = self._socket.recvmsg
        errors = total = 0
        while len(batch) < BATCH and errors < BATCH:
            try:
                data, ancillary, _, address = receive(MAX_DATAGRAM_BYTES, ANCILLARY_BYTES)
            except (BlockingIOError, InterruptedError):
                break
            except OSError:
                errors += 1
                continue
            if len(address) != 2:
                address = address[:2]
            size = len(data)
            total += size
            for _, kind, value in ancillary:
                if kind == UDP_GRO:
                    (size,) = _JOINED_BYTES.unpack_from(value)
            if size >= len(data):
                batch.append((data, address))
            else:
                batch += [(data[at : at + size], address) for at in range(0, len(data), size)]
        self._counters.received += len(batch)
        self._counters.bytes_received += total
        self._counters.receive_errors += errors
        return batch

    def send_run(self, run: list[bytes], address: Address) -> int:
        """Send datagrams of one size (the last may be shorter) to one address; return as ``send`` does."""
        if self._can_segment and len(run) > 1 and sys.platform == "linux":
            segment = [(SOL_UDP, UDP_SEGMENT, _SEGMENT_BYTES.pack(len(run[0])))]
            try:
                self._socket.sendmsg(run, segment, 0, address)
            except OSError as exc:
                if exc.errno not in _CANNOT_SEGMENT:
                    return self._dropped(len(run), exc, address)
                self._can_segment = False  # this network interface cannot: send one by one from now on
            else:
                self._counters.sent += len(run)
                self._counters.bytes_sent += sum(map(len, run))
                return 0
        failure = 0
        for data in run:
            failure = self.send(data, address) or failure
        return failure

    def _offers(self, option: int, value: int) -> bool:
        if sys.platform != "linux":
            return False
        try:
            self._socket.setsockopt(SOL_UDP, option, value)
        except OSError:
            return False
        return True

    def send(self, data: bytes, address: Address) -> int:
        """Send one datagram; return 0 or the error number. If the buffer is full, it is dropped."""
        try:
            self._socket.sendto(data, address)
        except OSError as exc:
            return self._dropped(1, exc, address)
        self._counters.sent += 1
        self._counters.bytes_sent += len(data)
        return 0

    def _dropped(self, count: int, exc: OSError, address: Address) -> int:
        if exc.errno in _FULL:
            self._counters.send_full += count
        else:
            self._counters.send_failed += count
            self._counters.send_denied += count if _is_denied(exc, address) else 0
        return exc.errno or errno.EIO


class UdpSockets:
    """The sockets of both address families behind one ``send``."""

    def __init__(
        self,
        v4: SocketAddr | None,
        v6: SocketAddr | None,
        before: UdpSockets | None = None,
        *,
        anew: bool = False,
    ) -> None:
        """Bind the given addresses; OSError when one is taken or not ours, and then nothing new stays bound.

        Sockets of ``before`` that are already bound as requested are shared; the others are not closed. With
        ``anew``, a socket is shared only if its port was requested, not chosen by the system. On a machine
        without IPv6 that socket is left out, unless its address or port was requested.
        """
        self.counters: UdpCounters = before.counters if before else UdpCounters()
        self._v6: UdpSocket | None = None
        self._v4: UdpSocket | None = self._bind(v4, before._v4 if before else None, anew=anew)
        try:
            self._v6 = self._bind(v6, before._v6 if before else None, anew=anew)
        except OSError as exc:
            if v6 == ANY_V6 and self._v4 and exc.errno in _NO_IPV6:
                return
            self.close(but=before)
            raise

    def _bind(self, wanted: SocketAddr | None, before: UdpSocket | None, *, anew: bool) -> UdpSocket | None:
        if wanted is None:
            return None
        is_bound = before is not None and wanted in (before.wanted, before.address)
        if is_bound and (wanted.port or not anew):
            return before
        return UdpSocket(wanted, self.counters, before)

    @property
    def sockets(self) -> tuple[UdpSocket, ...]:
        """The bound sockets, IPv4 first."""
        return tuple(s for s in (self._v4, self._v6) if s is not None)

    def reaches(self, address: Address) -> bool:
        """Return whether a socket of the address's family is bound."""
        return (self._v6 if ":" in address[0] else self._v4) is not None

    def send(self, datagrams: Iterable[Datagram]) -> list[Address]:
        """Send in order; return the addresses that the operating system does not let us send to."""
        unreachable: list[Address] = []
        v4, v6 = self._v4, self._v6
        for address, run in _runs(datagrams):
            udp = v6 if ":" in address[0] else v4
            if udp is None or udp.send_run(run, address) in _NO_WAY:
                unreachable.append(address)
        return unreachable

    def close(self, *, but: UdpSockets | None = None) -> None:
        """Close all sockets but those that are shared with ``but``."""
        for udp in self.sockets:
            if but is None or udp not in but.sockets:
                udp.close()


def _is_denied(exc: OSError, address: Address) -> bool:
    """Return whether a local firewall refused; broadcasts are refused on every machine (ip(7))."""
    is_broadcast = address[0].endswith(".255")
    return exc.errno == errno.EPERM or (exc.errno == errno.EACCES and not is_broadcast)


def _runs(datagrams: Iterable[Datagram]) -> Iterator[tuple[Address, list[bytes]]]:
    """Group successive datagrams that one call can send: same address, same size; a shorter one ends it."""
    run: list[bytes] = []
    size = total = 0
    to: Address = ("", 0)
    for data, address in datagrams:
        length = len(data)
        if (
            run
            and address == to
            and length <= size
            and total + length <= MAX_RUN_BYTES
            and len(run) < MAX_SEGMENTS
        ):
            run.append(data)
            total += length
            if length < size:
                yield to, run
                run = []
            continue
        if run:
            yield to, run
        run, to, size, total = [data], address, length, length
    if run:
        yield to, run
