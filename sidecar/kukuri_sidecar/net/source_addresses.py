"""Remembers which of our addresses each peer has dialled, so that a wildcard socket answers from it. Linux.

The system picks a source by its routes, and the peer or its router drops an answer from another address. So
the source stays when a cable joins the Wi-Fi. It follows the routes only into another network, such as a VPN.
"""

from __future__ import annotations

import socket
from collections import OrderedDict
from ipaddress import IPv4Network, ip_address
from math import inf
from time import monotonic

from msgspec import Struct

from kukuri_sidecar.net.interfaces import links

Address = tuple[str, int]
Ancillary = tuple[int, int, bytes]

IP_PKTINFO, IPV6_RECVPKTINFO, IPV6_PKTINFO = 8, 49, 50  # ip(7), ipv6(7)
MAX_PEERS = 4_096  # Beyond this, the oldest peer is forgotten until its next datagram.
# A pin ends after this much silence, because the address may no longer lead anywhere.
SILENCE_S = 120.0
REVIEW_S = 1.0  # Ours: asking the routes costs as much as several sends, so an answer is used this long.
PREFIX_V6_BYTES = 8  # Every LAN is a /64 (RFC 4291), also where DHCPv6 hands out addresses as /128.


class _Dialled(Struct, gc=False):
    info: bytes
    address: bytes
    source: Ancillary
    routed: bytes | None  # What the system would have chosen when it was last asked.
    heard_at: float
    review_at: float
    is_pinned: bool = True


class SourceAddresses:
    """The dialled addresses of one socket."""

    def __init__(self) -> None:
        self._peers: OrderedDict[Address, _Dialled] = OrderedDict()
        self._networks: dict[bytes, IPv4Network] = {}  # by our address in each
        self._networks_until = -inf

    def note(self, peer: Address, info: bytes) -> None:
        """Take the ``in_pktinfo`` or ``in6_pktinfo`` of a datagram from ``peer``."""
        dialled = self._peers.get(peer)
        if dialled is not None and dialled.info == info:
            dialled.heard_at = monotonic()
        else:
            self._learn(peer, info)

    def pinned(self, peer: Address) -> Ancillary | None:
        """Return the ancillary data that sets the source, or None if the system should choose."""
        if (dialled := self._peers.get(peer)) is None:
            return None
        now = monotonic()
        if now >= dialled.heard_at + SILENCE_S:
            self.forget(peer)
            return None
        if now >= dialled.review_at:
            dialled.review_at = now + REVIEW_S
            if (routed := _routed_source(peer)) and routed != dialled.routed:
                dialled.routed, dialled.is_pinned = routed, self._may_keep(peer, dialled.address, routed, now)
        return dialled.source if dialled.is_pinned else None

    def dialled(self, peer: Address) -> str | None:
        """Return the address of ours that the last datagram from ``peer`` was sent to, if we know it."""
        dialled = self._peers.get(peer)
        return str(ip_address(dialled.address)) if dialled else None

    def forget(self, peer: Address) -> None:
        """Let the system choose until the peer's next datagram."""
        self._peers.pop(peer, None)

    def _learn(self, peer: Address, info: bytes) -> None:
        self.forget(peer)
        if len(self._peers) >= MAX_PEERS:
            self._peers.popitem(last=False)
        # The interface stays 0, so that an answer never bypasses the routes, such as those of a VPN.
        source: Ancillary
        if ":" in peer[0]:
            address = info[:16]
            source = socket.IPPROTO_IPV6, IPV6_PKTINFO, address + bytes(4)
        else:
            address = info[4:8]
            source = socket.IPPROTO_IP, IP_PKTINFO, bytes(4) + address + bytes(4)
        routed, now = _routed_source(peer), monotonic()
        # An address that the routes have not chosen, such as a server's second one, does not follow them.
        review_at = now + REVIEW_S if routed == address else inf
        self._peers[peer] = _Dialled(info, address, source, routed, now, review_at)

    def _may_keep(self, peer: Address, dialled: bytes, routed: bytes, now: float) -> bool:
        """Return whether the new route leads into the network of the dialled address, or that of the peer."""
        ip = ip_address(peer[0])
        if ip.version == 6:
            return routed[:PREFIX_V6_BYTES] in (dialled[:PREFIX_V6_BYTES], ip.packed[:PREFIX_V6_BYTES])
        if now >= self._networks_until or routed not in self._networks:
            own = (one for link in links() for one in link.addresses)
            self._networks = {routed: IPv4Network(routed)}
            self._networks |= {one.packed: one.network for one in own if isinstance(one.network, IPv4Network)}
            self._networks_until = now + REVIEW_S
        network = self._networks[routed]
        return network == self._networks.get(dialled) or ip in network


def _routed_source(peer: Address) -> bytes | None:
    """Return the address that the system would send from. Connecting a UDP socket sends nothing."""
    family = socket.AF_INET6 if ":" in peer[0] else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect(peer)
            return socket.inet_pton(family, probe.getsockname()[0])
    except OSError:
        return None
