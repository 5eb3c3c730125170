"""Address types and their parsers: socket addresses, host names, relay URLs and a peer's dialling hints."""

from __future__ import annotations

import ipaddress
import re
from functools import lru_cache
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.ids import EndpointId

MAX_PORT = 65535
# Prefix of the virtual IPv6 addresses that stand for relayed peers (iroh src/socket/mapped_addrs.rs).
MAPPED_PREFIX = "fd15:70a:510b:"
MAX_HOST_NAME_CHARS = 253  # the longest name that fits DNS's 255-byte wire format (RFC 1035 section 3.1)
# We allow a relay URL to be about twice as long as the longest host name. A typical URL has 40 characters.
MAX_RELAY_URL_CHARS = 512

# Carriers number their customers' routers from this range (RFC 6598), and so do VPNs such as Tailscale.
SHARED_RANGE = ipaddress.IPv4Network("100.64.0.0/10")

# From IANA's registries of special addresses. ``ipaddress.is_global`` differs between versions of Python, and
# holds for multicast and unassigned IPv6 addresses.
_NOT_PUBLIC = (
    SHARED_RANGE,
    *map(ipaddress.ip_network, ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16")),  # private
    *map(ipaddress.ip_network, ("0.0.0.0/8", "127.0.0.0/8", "169.254.0.0/16")),  # this host or link
    *map(ipaddress.ip_network, ("192.0.0.0/24", "198.18.0.0/15", "2001::/23")),  # protocols, benchmarks
    *map(ipaddress.ip_network, ("192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24")),  # documentation
    *map(ipaddress.ip_network, ("2001:db8::/32", "3fff::/20")),  # documentation
    ipaddress.IPv4Network("224.0.0.0/3"),  # multicast, reserved, broadcast
)
_PUBLIC_V6 = (ipaddress.IPv6Network("2000::/3"), ipaddress.IPv6Network("64:ff9b::/96"))  # unicast, NAT64
# A DHT look-up judges hundreds of addresses, and for most the first number decides.
_PUBLIC_OCTETS = frozenset(map(str, range(224))) - {
    str(one.network_address.packed[0]) for one in _NOT_PUBLIC if one.version == 4
}
_IPV4_BYTES = 4
_LABEL = re.compile(r"[a-z0-9_]([a-z0-9_-]{0,61}[a-z0-9_])?", re.ASCII | re.IGNORECASE)
_NUMBER = re.compile(r"[0-9]+|0x[0-9a-f]*", re.ASCII | re.IGNORECASE)
# Matches an http(s) URL of printable ASCII without spaces, whose authority part is not empty.
_RELAY_URL = re.compile(r"https?://[!-.0-~][!-~]*", re.ASCII | re.IGNORECASE)


class SocketAddr(NamedTuple):
    """A canonical IP literal (no brackets, no scope id) and a UDP port.

    ``parse`` and ``from_packed`` return an IPv4-mapped address as IPv4 (see ``parse_ip``).
    The decoders accept port 0 from the network, although that port cannot be dialled.
    """

    host: str
    port: int

    @classmethod
    def parse(cls, text: str) -> SocketAddr:
        """Parse ``1.2.3.4:5`` or ``[::1]:5``. Raises DecodeError for anything else, also for host names."""
        host, port = split_host_port(text)
        return cls(_canonical_ip(host), port)

    @classmethod
    def from_packed(cls, ip: bytes, port: int) -> SocketAddr:
        """Build from 4 or 16 address bytes in network order and a port 0-65535."""
        if len(ip) == _IPV4_BYTES:
            # Formatting by hand is three times as fast as the ``ipaddress`` module.
            return cls(f"{ip[0]}.{ip[1]}.{ip[2]}.{ip[3]}", port)
        return cls(str(parse_ip(ip)), port)

    @property
    def packed(self) -> bytes:
        """The address in network order: 4 or 16 bytes."""
        return ipaddress.ip_address(self.host).packed

    @property
    def wire_order(self) -> tuple[int, bytes, int]:
        """A sort key that orders addresses as Rust does: IPv4 before IPv6, then by IP, then by port."""
        packed = self.packed
        return len(packed), packed, self.port

    @property
    def is_ipv6(self) -> bool:
        """Whether this is an IPv6 address."""
        return ":" in self.host

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if self.is_ipv6 else f"{self.host}:{self.port}"


class HostPort(NamedTuple):
    """A host name or IP literal that a user entered, and a port. Names are resolved at dial time."""

    host: str
    port: int

    @classmethod
    def parse(cls, text: str) -> HostPort:
        """Parse ``name:5``, ``1.2.3.4:5`` or ``[::1]:5``. Raises DecodeError for anything else.

        IP literals become canonical. Names must be ASCII (international names in their ``xn--`` form). A name
        whose last label is a number is refused, because resolvers read ``1.2.3`` or ``0x7f.1`` as an address
        (WHATWG URL standard, "ends in a number").
        """
        host, port = split_host_port(text)
        labels = host.removesuffix(".").split(".")
        if ":" in host or _NUMBER.fullmatch(labels[-1]):
            return cls(_canonical_ip(host), port)
        if len(host) > MAX_HOST_NAME_CHARS or not all(map(_LABEL.fullmatch, labels)):
            raise DecodeError("address", 0, "neither a host name nor an IP address")
        return cls(host, port)

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class EndpointAddr(NamedTuple):
    """An endpoint id with its socket addresses and relay URLs."""

    endpoint_id: EndpointId
    direct: tuple[SocketAddr, ...] = ()
    relay_urls: tuple[str, ...] = ()


class PeerHint(NamedTuple):
    """A peer's id and unverified addresses, parsed from user input (an id, ``id@host:port`` or ticket)."""

    endpoint_id: EndpointId
    hosts: tuple[HostPort, ...] = ()
    relay_urls: tuple[str, ...] = ()


def parse_ip(host: str | bytes) -> ipaddress.IPv4Address | ipaddress.IPv6Address:
    """Parse an IP address, as text or packed; ``::ffff:a.b.c.d`` becomes ``a.b.c.d``. Raises ValueError.

    A dual-stack socket names its IPv4 peers that way (RFC 4291 section 2.5.5.2), but our IPv6 sockets carry
    only IPv6 and cannot send there.
    """
    ip = ipaddress.ip_address(host)
    return (ip.ipv4_mapped or ip) if isinstance(ip, ipaddress.IPv6Address) else ip


def split_host_port(text: str) -> tuple[str, int]:
    """Split ``host:port``. Raises DecodeError.

    IPv6 literals must have brackets, other hosts must not.
    """
    host, colon, port = text.rpartition(":")
    if not colon or not host:
        raise DecodeError("address", 0, "host:port expected")
    if host.startswith("["):
        if not host.endswith("]"):
            raise DecodeError("address", 0, "unclosed bracket")
        host = host[1:-1]
        if ":" not in host:
            raise DecodeError("address", 0, "only IPv6 addresses stand in brackets")
    elif ":" in host:
        raise DecodeError("address", 0, "IPv6 addresses stand in brackets")
    if not (port.isascii() and port.isdigit() and len(port) <= 5 and 0 < int(port) <= MAX_PORT):
        raise DecodeError("address", len(text) - len(port), "port 1-65535 expected")
    return host, int(port)


def is_ip_literal(host: HostPort) -> bool:
    """Say whether the host is an IP address, so that no DNS query is needed."""
    try:
        ipaddress.ip_address(host.host)
    except ValueError:
        return False
    return True


@lru_cache(256)  # Parsing takes 10 us, and each connected peer's address is judged once a second.
def is_public(host: str) -> bool:
    """Return whether an IP address can be that of a machine on the internet. ``host`` must be a literal."""
    if ":" not in host and host.partition(".")[0] in _PUBLIC_OCTETS:
        return True
    ip = parse_ip(host)
    if ip.version == 6 and not any(ip in network for network in _PUBLIC_V6):
        return False
    return not any(ip in network for network in _NOT_PUBLIC)


def locates(host: str) -> bool:
    """Return whether an IP address says where a machine is, so that a packet to it leaves our network."""
    # A Teredo address does not count as public, but it contains the router's IPv4 address.
    return is_public(host) or (":" in host and ipaddress.IPv6Address(host).teredo is not None)


def is_mapped(host: str) -> bool:
    """Return whether ``host`` is a virtual IP address, which represents a peer behind a relay."""
    return host.startswith(MAPPED_PREFIX)


def is_relay_url(text: str) -> bool:
    """Say whether ``text`` can be a relay URL: http or https, printable ASCII, at most 512 characters.

    iroh accepts any URL as a relay URL, even ``data:x`` (tested with its Python bindings, version 1.2.0), so
    callers use this check to drop URLs that cannot lead to a relay. It is not a full validation: a URL that
    passes may still be impossible to dial.
    """
    return len(text) <= MAX_RELAY_URL_CHARS and _RELAY_URL.fullmatch(text) is not None


def _canonical_ip(host: str) -> str:
    if "%" in host:
        raise DecodeError("address", 0, "scoped addresses mean nothing to another host")
    try:
        return str(parse_ip(host))
    except ValueError:
        raise DecodeError("address", 0, "not an IP address") from None
