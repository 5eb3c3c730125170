"""Capability flags, which advertise our extensions to the gossip protocol. Rust nodes ignore them.

    e1 53 43   magic
    01         version
    n          flags, little-endian, in all remaining bytes

We append the flags to our gossip peer data, which every node forwards unchanged. We also append them to an
empty IHave message for our neighbors. iroh-gossip 0.101 ignores the extra bytes in both places (tested with
real nodes).
"""

from __future__ import annotations

from enum import IntFlag

from kukuri_sidecar.wire.gossip_messages import IHave, encode

MAX_BYTES = 32  # The capability trailer is limited to this size, because every node of a topic forwards it.
_MAGIC = b"\xe1SC"
_VERSION = 1


class Capability(IntFlag):
    """The extensions to the iroh-gossip protocol that a peer supports."""

    ENVELOPES = 1  # the peer verifies signed message envelopes (version 1)
    CONTROL = 2  # the peer reads control data appended to an empty IHave message
    # The peer accepts duplicate payloads without replying with Prune. It also delays its QUIC ACKs.
    COPIES = 4
    # The peer serves the topic's message history. This flag is advertised separately for each topic.
    HISTORY = 8


OURS = Capability.ENVELOPES | Capability.CONTROL | Capability.COPIES
KNOWN = OURS | Capability.HISTORY


def encode_capabilities(capabilities: Capability) -> bytes:
    """Encode the flags as a trailer, to be appended to gossip peer data or to an empty IHave message."""
    flags = int(capabilities)
    return _MAGIC + bytes([_VERSION]) + flags.to_bytes(max(1, (flags.bit_length() + 7) // 8), "little")


def decode_capabilities(trailer: bytes) -> Capability | None:
    """Parse a capability trailer; None if it is not one. Unknown flags and newer versions are tolerated."""
    if len(trailer) <= len(_MAGIC) + 1 or len(trailer) > MAX_BYTES or not trailer.startswith(_MAGIC):
        return None
    return Capability(int.from_bytes(trailer[len(_MAGIC) + 1 :], "little") & int(KNOWN))


def control_body(capabilities: Capability) -> bytes:
    """Encode an empty IHave message with our capability flags appended. iroh-gossip ignores the flags."""
    return encode(IHave(())) + encode_capabilities(capabilities)
