"""The states of our IPv6 addresses (RFC 4862) on Linux and macOS, which getifaddrs does not give."""

from __future__ import annotations

import socket
import struct
import sys
from collections.abc import Iterable
from contextlib import suppress
from enum import Enum, auto
from ipaddress import IPv6Address
from pathlib import Path

TABLE = Path("/proc/self/net/if_inet6")  # systemd's ProcSubset=pid hides /proc/net, but not this
_IFA_OPTIMISTIC, _IFA_DADFAILED, _IFA_DEPRECATED, _IFA_TENTATIVE = 0x04, 0x08, 0x20, 0x40  # linux/if_addr.h

# XNU's bsd/netinet6/in6_var.h. Its struct in6_ifreq holds an interface's name and a sockaddr_in6, which the
# kernel overwrites with the flags.
_SIOCGIFAFLAG_IN6 = 0xC120_6949
_REQUEST = struct.Struct("=16sBB6x16s248x")
_ANSWER = struct.Struct("=16xi")
_SOCKADDR_IN6_BYTES = 28
_IN6_TENTATIVE, _IN6_DUPLICATED, _IN6_DEPRECATED = 0x02, 0x04, 0x10


class State(Enum):
    """What an address is good for."""

    CURRENT = auto()
    DEPRECATED = auto()  # The system keeps it only for the connections that use it already.
    UNUSABLE = auto()  # Duplicate address detection has not ended, or has found a duplicate.


Own = tuple[str, IPv6Address]  # an interface's name, and one of its addresses


def states(addresses: Iterable[Own]) -> dict[Own, State]:
    """Return the states of at least those ``addresses`` that the system tells about."""
    with suppress(OSError):  # The system has no IPv6, or a sandbox forbids asking.
        if sys.platform == "darwin":
            return ask_darwin(addresses)
        return parse_table(TABLE.read_text("utf-8", "replace"))
    return {}


def parse_table(table: str) -> dict[Own, State]:
    """Return the states in Linux's ``if_inet6``."""
    rows = (row for line in table.splitlines() if len(row := line.split()) == 6)
    return {(name, IPv6Address(int(ip, 16))): _of_linux(int(flags, 16)) for ip, *_, flags, name in rows}


def _of_linux(flags: int) -> State:
    # An optimistic address is tentative too, but works already (RFC 4429).
    if flags & _IFA_DADFAILED or (flags & _IFA_TENTATIVE and not flags & _IFA_OPTIMISTIC):
        return State.UNUSABLE
    return State.DEPRECATED if flags & _IFA_DEPRECATED else State.CURRENT


def ask_darwin(addresses: Iterable[Own]) -> dict[Own, State]:
    """Ask the kernel of macOS about each address."""
    found: dict[Own, State] = {}
    if sys.platform != "win32":
        import fcntl

        with socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as udp:
            for name, ip in addresses:
                request = _REQUEST.pack(name.encode(), _SOCKADDR_IN6_BYTES, socket.AF_INET6, ip.packed)
                with suppress(OSError):  # The address has just gone.
                    (flags,) = _ANSWER.unpack_from(fcntl.ioctl(udp, _SIOCGIFAFLAG_IN6, request))
                    found[name, ip] = _of_darwin(flags)
    return found


def _of_darwin(flags: int) -> State:
    if flags & (_IN6_TENTATIVE | _IN6_DUPLICATED):
        return State.UNUSABLE
    return State.DEPRECATED if flags & _IN6_DEPRECATED else State.CURRENT
