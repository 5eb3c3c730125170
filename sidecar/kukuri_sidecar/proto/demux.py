"""Classifies the datagrams of the UDP sockets that QUIC and the DHT share."""

from __future__ import annotations

from collections.abc import Container
from enum import Enum, auto

CID_BYTES = 8  # length of our own QUIC connection ids


class Kind(Enum):
    """The protocol of a datagram."""

    QUIC = auto()
    KRPC = auto()
    UNKNOWN = auto()


def classify(datagram: bytes, our_cids: Container[bytes]) -> Kind:
    """Return the protocol of a datagram. Never raises.

    A KRPC message is a bencoded dict, so it starts with 'd' and a digit (BEP 5). A QUIC short header can also
    start with 'd' (0x64), so we check for a known connection id first. QUIC long headers have bit 0x80 set
    (RFC 9000 section 17.2).
    """
    if len(datagram) < 2:
        return Kind.UNKNOWN
    first = datagram[0]
    if first & 0x80 or datagram[1 : 1 + CID_BYTES] in our_cids:
        return Kind.QUIC
    if first == 0x64 and 0x30 <= datagram[1] <= 0x39:
        return Kind.KRPC
    # The connection id is unknown. If QUIC's fixed bit is set, pass the packet to QUIC anyway, because it may
    # be a stateless reset.
    return Kind.QUIC if first & 0x40 else Kind.UNKNOWN
