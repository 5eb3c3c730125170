"""Capability flags by which sidecars recognise each other, in trailing bytes that plain Rust nodes ignore.

    e1 53 43   magic
    01         version
    n          flags, little-endian, in all remaining bytes

The bytes follow the addresses in peer data, which every node forwards unchanged, and an empty IHave between
neighbors. iroh-gossip 0.101 treats both as no-ops (tested with real nodes).
"""

from __future__ import annotations

from enum import IntFlag

from kukuri_sidecar.wire.gossip_messages import IHave, encode

MAX_BYTES = 32  # kept small, because every node of a topic forwards these bytes
_MAGIC = b"\xe1SC"
_VERSION = 1


class Capability(IntFlag):
    """What a sidecar understands beyond iroh-gossip."""

    ENVELOPES = 1  # the peer verifies signed message envelopes (version 1)
    CONTROL = 2  # the peer reads control data appended to an empty IHave message
    COPIES = 4  # the peer does not answer a duplicate payload with Prune, and it delays its QUIC ACKs
    HISTORY = 8  # the peer offers the history of the topic on whose stream this flag is sent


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
    """Return an empty IHave that tells a sidecar our capabilities. Other nodes ignore it."""
    return encode(IHave(())) + encode_capabilities(capabilities)
