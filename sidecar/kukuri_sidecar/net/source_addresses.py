"""Remembers which of our addresses each peer has dialled, so that a wildcard socket answers from it. Linux.

The system picks a source by its routes, and the peer's router drops an answer from another address. We pin
the source only where the two differ, so that all other traffic follows the routes when they change.
"""

from __future__ import annotations

import socket
from collections import OrderedDict
from time import monotonic

Address = tuple[str, int]
Ancillary = tuple[int, int, bytes]

IP_PKTINFO, IPV6_RECVPKTINFO, IPV6_PKTINFO = 8, 49, 50  # ip(7), ipv6(7)
MAX_PEERS = 4_096  # Beyond this, the oldest peer is forgotten until its next datagram.
# A pin ends after this much silence, because the address may no longer lead anywhere.
SILENCE_S = 120.0


class SourceAddresses:
    """The dialled addresses of one socket."""

    def __init__(self) -> None:
        self._infos: OrderedDict[Address, bytes] = OrderedDict()
        self.pins: dict[Address, tuple[Ancillary, float]] = {}  # with the time of the last datagram

    def note(self, peer: Address, info: bytes) -> None:
        """Take the ``in_pktinfo`` or ``in6_pktinfo`` of a datagram from ``peer``."""
        if self._infos.get(peer) != info:
            self._learn(peer, info)
        elif self.pins and (pin := self.pins.get(peer)):
            self.pins[peer] = pin[0], monotonic()

    def pinned(self, peer: Address) -> Ancillary | None:
        """Return the ancillary data that sets the source, or None if the system should choose."""
        if pin := self.pins.get(peer):
            if monotonic() - pin[1] < SILENCE_S:
                return pin[0]
            self.forget(peer)
        return None

    def forget(self, peer: Address) -> None:
        """Let the system choose until the peer's next datagram."""
        self._infos.pop(peer, None)
        self.pins.pop(peer, None)

    def _learn(self, peer: Address, info: bytes) -> None:
        self.forget(peer)
        if len(self._infos) >= MAX_PEERS:
            self.forget(next(iter(self._infos)))
        self._infos[peer] = info
        # The interface stays 0, so that an answer never bypasses the routes, such as those of a VPN.
        source: Ancillary
        if ":" in peer[0]:
            family, dialled = socket.AF_INET6, info[:16]
            source = socket.IPPROTO_IPV6, IPV6_PKTINFO, dialled + bytes(4)
        else:
            family, dialled = socket.AF_INET, info[4:8]
            source = socket.IPPROTO_IP, IP_PKTINFO, bytes(4) + dialled + bytes(4)
        if dialled != _routed_source(family, peer):
            self.pins[peer] = source, monotonic()


def _routed_source(family: int, peer: Address) -> bytes | None:
    """Return the address that the system would send from. Connecting a UDP socket sends nothing."""
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.connect(peer)
            return socket.inet_pton(family, probe.getsockname()[0])
    except OSError:
        return None
