"""Messages in which two connected peers exchange addresses for hole punching.

    magic      e1 53 57
    version    01
    number     request id (varint), echoed in the answer
    answer     00 in a request, 01 in an answer
    seen       optional: the receiver's address as the sender observes it on a direct connection
    addresses  up to 8 addresses at which the sender may be reachable

The fields use Rust's ``postcard`` serialization format. A message travels in a QUIC DATAGRAM frame (RFC
9221), either directly or through a relay. Plain iroh nodes ignore these frames.
"""

from __future__ import annotations

from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.postcard import (
    encode_socket_addr,
    encode_varint,
    read_bool,
    read_option,
    read_seq,
    read_socket_addr,
    read_u16,
)

# A hole punching message carries at most this many addresses, the same number that we advertise by gossip.
MAX_ADDRESSES = 8
MAX_BYTES = 256
_MAGIC = b"\xe1SW\x01"
_LEAST_ADDRESS_BYTES = 6


class HolePunchMessage(NamedTuple):
    """A request or answer that exchanges unverified addresses for hole punching.

    ``number`` (0-65535) matches an answer to its request. ``seen`` is the receiver's address as observed by
    the sender, or None while the connection is relayed.
    """

    number: int
    is_answer: bool
    seen: SocketAddr | None = None
    addresses: tuple[SocketAddr, ...] = ()


def encode_whereabouts(message: HolePunchMessage) -> bytes:
    """Return the encoded message, with at most the first eight addresses."""
    addresses = message.addresses[:MAX_ADDRESSES]
    return b"".join(
        (
            _MAGIC,
            encode_varint(message.number),
            bytes([message.is_answer]),
            b"\0" if message.seen is None else b"\1" + encode_socket_addr(message.seen),
            encode_varint(len(addresses)),
            *map(encode_socket_addr, addresses),
        )
    )


def decode_whereabouts(data: bytes) -> HolePunchMessage:
    """Parse a hole punching message. Raises DecodeError if it is malformed or has an unknown version."""
    if not data.startswith(_MAGIC) or len(data) > MAX_BYTES:
        raise DecodeError("whereabouts", 0, "not a message of this version")
    try:
        number, offset = read_u16(data, len(_MAGIC))
        is_answer, offset = read_bool(data, offset)
        seen, offset = read_option(data, offset, read_socket_addr)
        addresses, offset = read_seq(data, offset, read_socket_addr, _LEAST_ADDRESS_BYTES)
    except DecodeError as error:
        raise error.named("whereabouts") from None
    if len(addresses) > MAX_ADDRESSES or offset < len(data):
        raise DecodeError("whereabouts", offset, "too many addresses, or bytes behind them")
    return HolePunchMessage(number, is_answer, seen, addresses)
