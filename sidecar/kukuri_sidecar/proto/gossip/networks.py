"""Finds a peer's public subnet.

We limit the peers per subnet, because an attacker can easily get many addresses in one subnet.
"""

from __future__ import annotations

import ipaddress
from functools import lru_cache

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.addr import is_public
from kukuri_sidecar.wire.peer_data import decode_peer_data

IPV4_PREFIX = 24  # A /24 counts as one network, because one customer can easily get several addresses in it.
IPV6_PREFIX = 48  # A /48 counts as one network, because a single site is usually assigned a whole /48.
CACHED = 256  # The cache needs one entry per peer, so this size is enough for a few topics.


@lru_cache(maxsize=CACHED)
def network_of(data: bytes) -> str | None:
    """Return the /24 or /48 of the first public address encoded in ``data``, or None if there is none.

    Callers use the result to limit the peers per subnet. Private addresses are exempt from that limit,
    because all peers on a LAN share one subnet.
    """
    try:
        addresses = decode_peer_data(data).addresses
    except DecodeError:
        return None
    for address in addresses:
        if is_public(address.host):
            ip = ipaddress.ip_address(address.host)
            prefix = IPV4_PREFIX if ip.version == 4 else IPV6_PREFIX
            return str(ipaddress.ip_network((ip, prefix), strict=False))
    return None
