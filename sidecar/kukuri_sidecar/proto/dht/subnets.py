"""Classifies IP addresses as local or public, and groups them by prefix to limit Sybil attacks.

Node ids are free and addresses in one subnet are cheap, but addresses in many subnets are expensive.
"""

from __future__ import annotations

import ipaddress

from kukuri_sidecar.wire.addr import is_public

# BEP 42 allows any node id in these local IPv4 ranges and in 172.16.0.0/12.
_LOCAL_PREFIXES = ("10.", "127.", "192.168.", "169.254.")
_PRIVATE_172 = range(16, 32)
_UNIQUE_LOCAL = 0xFC  # first byte of the IPv6 unique local range fc00::/7
# We group IPv4 addresses by /6, like the Rust crate mainline. The prefix is ``first_octet >> _REGION_SHIFT``.
_REGION_SHIFT = 2


def is_local(host: str) -> bool:
    """Return whether ``host`` (a canonical IP literal) is private, link-local or loopback (BEP 42).

    Such hosts are exempt from limits, so this is narrower than "not public": a carrier's range has strangers.
    """
    if ":" in host:
        ip = ipaddress.IPv6Address(host)
        return ip.is_loopback or ip.is_link_local or ip.packed[0] & 0xFE == _UNIQUE_LOCAL
    return host.startswith(_LOCAL_PREFIXES) or (
        host.startswith("172.") and int(host.split(".", 2)[1]) in _PRIVATE_172
    )


def may_name(teller: str, host: str) -> bool:
    """Return whether a node may direct us to ``host``, which must be no more private than the node."""
    return is_public(host) or is_local(teller) or not (is_public(teller) or is_local(host))


def is_usable(host: str) -> bool:
    """Return whether ``host`` is an ordinary unicast address.

    IPv4 addresses in 0.0.0.0/8 do not qualify. Neither do unspecified or IPv4-mapped IPv6 addresses.
    """
    if ":" in host:
        ip = ipaddress.IPv6Address(host)
        return not (ip.is_multicast or ip.is_unspecified or ip.ipv4_mapped)
    return 1 <= int(host.split(".", 1)[0]) < 224


def network_of(host: str) -> str:
    """Return the /24 (IPv4) or /64 (IPv6) of ``host``.

    We count a whole subnet as one host, because an attacker can easily get several addresses in it.
    """
    if ":" in host:
        return ipaddress.IPv6Address(host).exploded[:19]
    return host.rpartition(".")[0]


def region_of(host: str) -> str:
    """Return the /6 (IPv4) or /32 (IPv6) block of ``host``.

    We spread an item's replicas over many blocks, so that one attacker is unlikely to control all replicas.
    """
    if ":" in host:
        return ipaddress.IPv6Address(host).exploded[:9]
    return str(int(host.split(".", 1)[0]) >> _REGION_SHIFT)
