"""Network configuration of Windows, read by its IP Helper library (iphlpapi)."""

from __future__ import annotations

import ctypes
import ipaddress
import socket
import sys
from collections.abc import Iterator
from ctypes import POINTER, Structure, c_char_p, c_int32, c_uint8, c_uint32, c_uint64, c_void_p, c_wchar_p
from typing import Any

from kukuri_sidecar.net.address_states import State

Addresses = dict[ipaddress.IPv4Interface | ipaddress.IPv6Interface, State]

_IS_UP = 1  # IfOperStatusUp in the Windows API: the adapter is connected
_BUFFER_BYTES = 15_000  # the initial buffer size that Microsoft recommends for GetAdaptersAddresses
_OVERFLOW = 111
_INDIRECT = 4  # MIB_IPROUTE_TYPE_INDIRECT: the route's next hop is a router
# The usable values of DadState (duplicate address detection): IpDadStateDeprecated and IpDadStatePreferred.
_STATES = {3: State.DEPRECATED, 4: State.CURRENT}
_SOCKADDR_IN6_BYTES = 28
# Windows lists placeholder addresses with this prefix for an adapter that has no IPv6 DNS server.
_NO_SERVER = "fec0:0:0:ffff::"


class SocketAddress(Structure):
    """The Windows struct SOCKET_ADDRESS: a pointer to a sockaddr, and its length."""

    _fields_ = [("Sockaddr", c_void_p), ("Length", c_int32)]


class DnsServerNode(Structure):
    """The Windows struct IP_ADAPTER_DNS_SERVER_ADDRESS: a node in the linked list of DNS servers."""


DnsServerNode._fields_ = [
    ("Length", c_uint32),
    ("Reserved", c_uint32),
    ("Next", POINTER(DnsServerNode)),
    ("Address", SocketAddress),
]


class OwnAddress(Structure):
    """The Windows struct IP_ADAPTER_UNICAST_ADDRESS: a node in the linked list of an adapter's addresses."""


OwnAddress._fields_ = [
    ("Length", c_uint32),
    ("Flags", c_uint32),
    ("Next", POINTER(OwnAddress)),
    ("Address", SocketAddress),
    ("PrefixOrigin", c_uint32),
    ("SuffixOrigin", c_uint32),
    ("DadState", c_uint32),
    ("ValidLifetime", c_uint32),
    ("PreferredLifetime", c_uint32),
    ("LeaseLifetime", c_uint32),
    ("OnLinkPrefixLength", c_uint8),
]


class Adapter(Structure):
    """The Windows struct IP_ADAPTER_ADDRESSES, declared only up to the last field that we read."""


Adapter._fields_ = [
    ("Length", c_uint32),
    ("IfIndex", c_uint32),
    ("Next", POINTER(Adapter)),
    ("AdapterName", c_char_p),
    ("FirstUnicastAddress", POINTER(OwnAddress)),
    ("FirstAnycastAddress", c_void_p),
    ("FirstMulticastAddress", c_void_p),
    ("FirstDnsServerAddress", POINTER(DnsServerNode)),
    ("DnsSuffix", c_wchar_p),
    ("Description", c_wchar_p),
    ("FriendlyName", c_wchar_p),
    ("PhysicalAddress", c_uint8 * 8),
    ("PhysicalAddressLength", c_uint32),
    ("Flags", c_uint32),
    ("Mtu", c_uint32),
    ("IfType", c_uint32),
    ("OperStatus", c_uint32),
    ("Ipv6IfIndex", c_uint32),
    ("ZoneIndices", c_uint32 * 16),
    ("FirstPrefix", c_void_p),
    ("TransmitLinkSpeed", c_uint64),
    ("ReceiveLinkSpeed", c_uint64),
    ("FirstWinsServerAddress", c_void_p),
    ("FirstGatewayAddress", c_void_p),
    ("Ipv4Metric", c_uint32),
    ("Ipv6Metric", c_uint32),
]


def default_gateway() -> str | None:
    """Return the IPv4 address of the default gateway; None without one."""
    if sys.platform != "win32":
        return None
    row = (c_uint32 * 14)()  # a MIB_IPFORWARDROW struct: row[3] is the next hop, row[5] the route type
    if ctypes.windll.iphlpapi.GetBestRoute(0, 0, row) or row[5] != _INDIRECT:
        return None
    return socket.inet_ntoa(row[3].to_bytes(4, sys.byteorder))


def dns_servers() -> list[str]:
    """Return the DNS servers of all connected adapters; an IPv6 address may have a scope."""
    return servers_of(_first_adapter())


def links() -> list[tuple[str, int, Addresses]]:
    """Return (name, interface index, usable addresses) for every connected adapter."""
    return links_of(_first_adapter())


def servers_of(first: Adapter | None) -> list[str]:
    """Return the DNS servers of the connected adapters in the linked list ``first``, lowest metric first."""
    hosts = [
        _host(server.Address)
        for adapter in sorted(_connected(first), key=lambda one: min(one.Ipv4Metric, one.Ipv6Metric))
        for server in _chain(adapter.FirstDnsServerAddress)
    ]
    return [host for host in dict.fromkeys(hosts) if not host.startswith(_NO_SERVER)]


def links_of(first: Adapter | None) -> list[tuple[str, int, Addresses]]:
    """Return (name, index, usable addresses) for each connected adapter in the linked list ``first``."""
    return [
        (
            adapter.FriendlyName,
            adapter.IfIndex or adapter.Ipv6IfIndex,
            {
                ipaddress.ip_interface((_host(own.Address).partition("%")[0], own.OnLinkPrefixLength)): state
                for own in _chain(adapter.FirstUnicastAddress)
                if (state := _STATES.get(own.DadState))
            },
        )
        for adapter in _connected(first)
    ]


def _first_adapter() -> Adapter | None:
    """Return the head of Windows' linked list of adapters. The returned object owns the list's memory."""
    if sys.platform != "win32":
        return None
    size = c_uint32(_BUFFER_BYTES)
    code = _OVERFLOW
    while code == _OVERFLOW:
        buffer = ctypes.create_string_buffer(size.value)
        code = ctypes.windll.iphlpapi.GetAdaptersAddresses(0, 0, None, buffer, ctypes.byref(size))
    return None if code else Adapter.from_buffer(buffer)


def _connected(first: Adapter | None) -> list[Structure]:
    adapters = [first, *_chain(first.Next)] if first else []
    return [adapter for adapter in adapters if adapter.OperStatus == _IS_UP]


# ``pointer`` is typed Any because ctypes pointers have no common type.
def _chain(pointer: Any) -> Iterator[Structure]:
    while pointer:
        yield pointer[0]
        pointer = pointer[0].Next


def _host(address: SocketAddress) -> str:
    """Return the IP address in a sockaddr_in or sockaddr_in6 as text, with its scope id if it has one."""
    sockaddr = ctypes.string_at(address.Sockaddr, address.Length)
    if len(sockaddr) < _SOCKADDR_IN6_BYTES:
        return socket.inet_ntoa(sockaddr[4:8])
    scope = int.from_bytes(sockaddr[24:28], sys.byteorder)
    host = str(ipaddress.IPv6Address(sockaddr[8:24]))
    return f"{host}%{scope}" if scope else host
