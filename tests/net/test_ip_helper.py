"""Parsing of Windows' structures; `tests/net/test_dns.py` and `test_gateway.py` query the real system."""

from __future__ import annotations

import ctypes
import ipaddress
import struct
import sys

import pytest

from kukuri_sidecar.net.address_states import State
from kukuri_sidecar.net.ip_helper import (
    Adapter,
    DnsServerNode,
    OwnAddress,
    SocketAddress,
    links_of,
    servers_of,
)

UP, DOWN = 1, 2
TENTATIVE, DUPLICATE, DEPRECATED, PREFERRED = 1, 2, 3, 4
_kept: list[object] = []  # keeps objects alive, because a pointer does not


def address(host: str, scope: int = 0) -> SocketAddress:
    ip = ipaddress.ip_address(host)
    form, family = ("=HH4s8x", 2) if ip.version == 4 else ("=HHI16sI", 23)  # Windows' numbers
    values = (ip.packed,) if ip.version == 4 else (0, ip.packed, scope)
    raw = ctypes.create_string_buffer(struct.pack(form, family, 0, *values))
    _kept.append(raw)
    return SocketAddress(ctypes.addressof(raw), len(raw) - 1)


def server(host: str, scope: int = 0) -> DnsServerNode:
    return DnsServerNode(Address=address(host, scope))


def own(host: str, prefix: int, state: int = PREFERRED) -> OwnAddress:
    return OwnAddress(Address=address(host, scope=9), OnLinkPrefixLength=prefix, DadState=state)


def adapter(status: int, metric: int, *servers: DnsServerNode) -> Adapter:
    return Adapter(
        OperStatus=status, Ipv4Metric=metric, Ipv6Metric=metric, FirstDnsServerAddress=chained(*servers)
    )


def chained(*ones):
    """Link the structures; return a pointer to the first one."""
    first = None
    for one in reversed(ones):
        if first:
            one.Next = first
        first = ctypes.pointer(one)
    return first


def test_the_servers_of_connected_adapters_by_preference() -> None:
    first = chained(
        adapter(UP, 50, server("192.168.1.1"), server("10.0.0.1")),
        adapter(DOWN, 1, server("9.9.9.9")),
        adapter(UP, 5),
        adapter(UP, 10, server("10.0.0.1"), server("fe80::1", scope=7)),
        # Placeholders of Windows: no such servers exist.
        adapter(UP, 1, *(server(f"fec0:0:0:ffff::{n}") for n in (1, 2, 3))),
    )
    assert servers_of(first[0]) == ["10.0.0.1", "fe80::1%7", "192.168.1.1"]
    assert servers_of(None) == []


def test_only_what_is_connected_has_addresses() -> None:
    """Windows also lists the addresses of an adapter without a cable."""
    first = chained(
        Adapter(
            OperStatus=DOWN,
            FriendlyName="Ethernet",
            FirstUnicastAddress=chained(own("169.254.3.4", 16, TENTATIVE)),
        ),
        Adapter(
            OperStatus=UP,
            FriendlyName="Wi-Fi",
            IfIndex=12,
            FirstUnicastAddress=chained(
                own("192.168.1.7", 24),
                own("fe80::7", 64),
                own("fd00::7", 64, TENTATIVE),
                own("fd00::8", 64, DUPLICATE),
                own("fd00::9", 64, DEPRECATED),
            ),
        ),
        Adapter(OperStatus=UP, FriendlyName="IPv6 only", Ipv6IfIndex=13),
    )
    states = {"192.168.1.7/24": State.CURRENT, "fe80::7/64": State.CURRENT, "fd00::9/64": State.DEPRECATED}
    usable = {ipaddress.ip_interface(text): state for text, state in states.items()}
    assert links_of(first[0]) == [("Wi-Fi", 12, usable), ("IPv6 only", 13, {})]


@pytest.mark.skipif(sys.maxsize < 1 << 32, reason="64-bit Windows only")
def test_the_structures_are_laid_out_as_those_of_windows() -> None:
    """The offsets are those of GCC for Windows with iptypes.h."""
    offsets = {name: getattr(Adapter, name).offset for name, _ in Adapter._fields_}
    assert (offsets["FriendlyName"], offsets["OperStatus"], offsets["Ipv4Metric"]) == (72, 104, 216)
    assert (OwnAddress.DadState.offset, OwnAddress.OnLinkPrefixLength.offset) == (40, 56)
    assert ctypes.sizeof(DnsServerNode) == 32
