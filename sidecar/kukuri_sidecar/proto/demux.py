"""Classifies the datagrams of the UDP sockets that QUIC and the DHT share."""

from __future__ import annotations

from collections.abc import Container
from enum import Enum, auto

CID_BYTES = 8  # length of our own QUIC connection ids
# The smallest packet that gets a stateless reset, and that reset (RFC 9000 section 10.3).
NUDGE_BYTES, NUDGE_ANSWER_BYTES = 22, 21


class Kind(Enum):
    """The protocol of a datagram."""

    QUIC = auto()
    KRPC = auto()
    NUDGE = auto()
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
    if first & 0x40 and len(datagram) in (NUDGE_BYTES, NUDGE_ANSWER_BYTES):
        return Kind.NUDGE
    # The connection id is unknown. If QUIC's fixed bit is set, pass the packet to QUIC anyway, because it may
    # be a stateless reset.
    return Kind.QUIC if first & 0x40 else Kind.UNKNOWN
