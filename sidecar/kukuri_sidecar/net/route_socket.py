"""Default gateway of macOS, read from its routing socket (XNU's bsd/net/route.h)."""

from __future__ import annotations

import os
import socket
import struct

_PF_ROUTE = 17
# struct rt_msghdr: length, version, type, interface index, flags, address bitmask, pid, sequence number, ...
_MESSAGE = struct.Struct("=HBBHxxiiiiiiI56x")
_VERSION, _GET = 5, 4
_DESTINATION, _GATEWAY = 1, 2  # RTA_DST and RTA_GATEWAY: flags for the addresses that a message contains
_ANYWHERE = struct.pack("=BB14x", 16, socket.AF_INET)  # a sockaddr_in for 0.0.0.0, the default route
# Limit on the messages read while waiting for our reply. A routing socket also receives the kernel's replies
# to other processes.
_MAX_READS = 64


def default_gateway() -> str | None:
    """Return the IPv4 address of the default gateway; None without one. Never blocks."""
    size = _MESSAGE.size + len(_ANYWHERE)
    question = _MESSAGE.pack(size, _VERSION, _GET, 0, 0, _DESTINATION, 0, 1, 0, 0, 0) + _ANYWHERE
    try:
        with socket.socket(_PF_ROUTE, socket.SOCK_RAW, socket.AF_INET) as kernel:
            kernel.setblocking(False)
            kernel.send(question)
            for _ in range(_MAX_READS):
                answer = kernel.recv(2048)
                if is_answer(answer):
                    return gateway_of(answer)
    except OSError:  # usually ESRCH, which means that there is no default route
        pass
    return None


def is_answer(message: bytes) -> bool:
    """Return whether a routing message is the reply to our request.

    The check is needed because the kernel copies every reply to all routing sockets.
    """
    if len(message) < _MESSAGE.size:
        return False
    _, _, type_, _, _, _, pid, *_ = _MESSAGE.unpack_from(message)
    return (type_, pid) == (_GET, os.getpid())


def gateway_of(message: bytes) -> str | None:
    """Return the IPv4 gateway in a routing message; None if the route names only an interface (a VPN)."""
    addrs = _MESSAGE.unpack_from(message)[5]
    at = _MESSAGE.size
    if addrs & _DESTINATION:
        # Skip the destination sockaddr: its first byte is its length, and it is padded to 4 bytes.
        at += max(4, message[at] + 3 & ~3)
    address = message[at : at + 8]
    if not addrs & _GATEWAY or len(address) < 8 or address[1] != socket.AF_INET:
        return None
    return socket.inet_ntoa(address[4:])
