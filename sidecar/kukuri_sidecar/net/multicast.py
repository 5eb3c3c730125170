"""mDNS sockets, one per interface and address family, which coexist with other local mDNS responders.

Each socket joins the multicast group on a single interface. On Linux it also binds to the group address, so
that it never takes unicast answers meant for another responder on port 5353. Other systems do not allow that:
macOS cannot send from such a socket (XNU's udp_output and ip6_output), and Windows refuses the bind.
"""

from __future__ import annotations

import errno
import logging
import socket
import struct
import sys
from collections.abc import Callable, Iterable
from contextlib import suppress

import anyio
from anyio.abc import TaskGroup, TaskStatus

from kukuri_sidecar.net.bind_error import bind_error
from kukuri_sidecar.net.interfaces import Link

PORT = 5353  # the mDNS port (RFC 6762 section 3)
GROUPS = {socket.AF_INET: "224.0.0.251", socket.AF_INET6: "ff02::fb"}
HOPS = 255  # an IP TTL of 255 shows receivers that a packet has passed no router (RFC 6762 section 11)
# Limit on the interfaces used for mDNS: a container host has hundreds, with no peers on them.
MAX_LINKS = 16
MAX_MESSAGE_BYTES = 9_000  # the largest mDNS packet (RFC 6762 section 17)
BATCH = 64

# Linux socket options (linux/in.h, in6.h). Turning them off stops a socket from receiving the multicast
# groups that other sockets joined.
_IP_MULTICAST_ALL, _IPV6_MULTICAST_ALL = 49, 29
_SO_BINDTOIFINDEX = 62  # asm-generic/socket.h
_is_linux = sys.platform == "linux"
_binds_group = _is_linux
_log = logging.getLogger(__name__)


class GroupSocket:
    """A UDP socket that has joined the mDNS multicast group on one interface."""

    def __init__(self, link: Link, family: socket.AddressFamily) -> None:
        """Join the mDNS group. Raises OSError if multicast is unavailable or binding the port fails."""
        self.link = link
        self.family = family
        self.refusal: int | None = None  # error number of the last ``send``, None if it worked
        self._group = (
            (GROUPS[family], PORT) if family == socket.AF_INET else (GROUPS[family], PORT, 0, link.index)
        )
        self._socket = socket.socket(family, socket.SOCK_DGRAM)
        try:
            self._set_up()
        except OSError as exc:
            self._socket.close()
            raise bind_error(exc, link.name) from exc

    def _set_up(self) -> None:
        udp, link = self._socket, self.link
        udp.setblocking(False)
        udp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if hasattr(socket, "SO_REUSEPORT"):
            udp.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEPORT, 1)
        if self.family == socket.AF_INET:
            own = next(one.ip.packed for one in link.addresses if one.version == 4)
            if _is_linux:
                # Recent kernels may hand a datagram to any socket that shares the address by SO_REUSEPORT,
                # even that of another interface. Those that refuse this option are too old for that.
                with suppress(OSError):
                    udp.setsockopt(socket.SOL_SOCKET, _SO_BINDTOIFINDEX, link.index)
            udp.bind((self._group[0] if _binds_group else "", PORT))
            udp.setsockopt(
                socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, socket.inet_aton(self._group[0]) + own
            )
            udp.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_IF, own)
            udp.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, HOPS)
            udp.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_LOOP, 1)
            if _is_linux:
                udp.setsockopt(socket.IPPROTO_IP, _IP_MULTICAST_ALL, 0)
            return
        group = socket.inet_pton(socket.AF_INET6, self._group[0])
        udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        udp.bind(self._group if _binds_group else ("::", PORT))
        udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_JOIN_GROUP, group + struct.pack("@I", link.index))
        udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_IF, link.index)
        udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_HOPS, HOPS)
        udp.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_MULTICAST_LOOP, 1)
        if _is_linux:
            udp.setsockopt(socket.IPPROTO_IPV6, _IPV6_MULTICAST_ALL, 0)

    async def run(self, received: Callable[[bytes, str], None]) -> None:
        """Call ``received(data, sender IP)`` for each datagram from this link, until the socket closes."""
        while self._socket.fileno() >= 0:
            try:
                await anyio.wait_readable(self._socket)
            except anyio.ClosedResourceError:
                return
            for _ in range(BATCH):
                try:
                    data, address = self._socket.recvfrom(MAX_MESSAGE_BYTES)
                except (BlockingIOError, InterruptedError):
                    break
                except OSError:  # an ICMP error for an earlier send; the socket is still usable
                    continue
                if self.link.reaches(address[0]):
                    received(data, address[0].partition("%")[0])

    def send(self, data: bytes) -> bool:
        """Multicast ``data`` on this interface without blocking; return whether the send succeeded."""
        try:
            self._socket.sendto(data, self._group)
        except OSError as exc:  # the link is down, or has no route for multicast
            self.refusal = exc.errno
            return False
        self.refusal = None
        return True

    def close(self) -> None:
        """Close the socket, which leaves the multicast group and makes ``run`` return."""
        anyio.notify_closing(self._socket)
        self._socket.close()


class Multicast:
    """Manages the mDNS sockets of several network interfaces. Call ``follow`` to select the interfaces."""

    def __init__(self, received: Callable[[bytes, str], None]) -> None:
        """``received(data, sender IP)`` is called for each mDNS datagram, including those that we sent."""
        self._received = received
        self._tasks: TaskGroup | None = None
        self._sockets: list[GroupSocket] = []
        # The error from opening a socket during the last interface update; None if all sockets opened.
        self.last_error: OSError | None = None
        self.is_port_taken = False  # True if another program's hold on the port was among those errors.

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Receive mDNS datagrams until cancelled. The sockets stay open for sending until ``close``."""
        async with anyio.create_task_group() as tasks:
            self._tasks = tasks
            task_status.started()
            await anyio.sleep_forever()

    def follow(self, links: Iterable[Link]) -> bool:
        """Open sockets on ``links`` and close all other sockets; return whether any socket was opened.

        ``run`` must already be running.
        """
        assert self._tasks is not None  # noqa: S101 - run() has created the task group
        wanted = {
            (link, family)
            for link in list(links)[:MAX_LINKS]
            for family in GROUPS
            if any(_family(one.version) == family for one in link.addresses)
        }
        for udp in list(self._sockets):
            if (udp.link, udp.family) not in wanted:
                self._sockets.remove(udp)
                udp.close()
        missing = wanted - {(udp.link, udp.family) for udp in self._sockets}
        self.last_error, self.is_port_taken = None, False
        is_new = False
        for link, family in sorted(missing, key=lambda one: (one[0].index, one[1])):
            try:
                udp = GroupSocket(link, family)
            except OSError as exc:
                self.last_error = exc
                self.is_port_taken |= exc.errno == errno.EADDRINUSE
                _log.info("no local discovery on %s (%s): %s", link.name, family.name, exc)
                continue
            is_new = True
            self._sockets.append(udp)
            self._tasks.start_soon(udp.run, self._received)
        return is_new

    def send(self, data: bytes, is_ipv6: bool | None) -> int:
        """Multicast ``data`` on every interface; return the number of interfaces on which it was sent.

        ``is_ipv6`` selects the address family; None selects both.
        """
        chosen = (udp for udp in self._sockets if is_ipv6 in (None, udp.family == socket.AF_INET6))
        return len({udp.link for udp in chosen if udp.send(data)})

    @property
    def is_forbidden(self) -> bool:
        """Return whether macOS denies this app access to the local network.

        macOS signals the denial with EHOSTUNREACH (XNU's udp_output). A multicast send on a local interface
        has no other reason to fail with that error.
        """
        return sys.platform == "darwin" and any(udp.refusal == errno.EHOSTUNREACH for udp in self._sockets)

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the usage of each resource limit, as limit name -> (used, maximum)."""
        return {"local_links": (len(self.links), MAX_LINKS)}

    @property
    def links(self) -> tuple[Link, ...]:
        """The network interfaces that have an open mDNS socket."""
        return tuple(dict.fromkeys(udp.link for udp in self._sockets))

    def close(self) -> None:
        """Close all mDNS sockets."""
        for udp in self._sockets:
            udp.close()
        self._sockets.clear()


def _family(version: int) -> socket.AddressFamily:
    return socket.AF_INET if version == 4 else socket.AF_INET6
