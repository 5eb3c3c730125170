"""Frames of iroh's relay protocol, versions 2 and 3: a type and a body in one binary WebSocket message.

Source: iroh-relay 1.6.0 src/protos/{common,handshake,relay}.rs.
"""

from __future__ import annotations

from dataclasses import dataclass
from enum import IntEnum
from typing import Final

from blake3 import blake3

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId
from kukuri_sidecar.wire.keys import SIGNATURE_BYTES, SecretKey, verify
from kukuri_sidecar.wire.postcard import encode_bytes, read_str

SUBPROTOCOL_V2: Final = "iroh-relay-v2"
# Version 3 has the same frames as version 2, but the client's signature also covers the relay's URL.
SUBPROTOCOL_V3: Final = "iroh-relay-v3"
MAX_BODY_BYTES: Final = 65_536  # the same as MAX_PACKET_SIZE in iroh-relay src/protos/relay.rs
MAX_FRAME_BYTES: Final = 1 + MAX_BODY_BYTES
CHALLENGE_BYTES: Final = 16
PING_BYTES: Final = 8
_CONTEXT: Final = "iroh-relay handshake v1 challenge signature"
_CONTEXT_V3: Final = "iroh-relay handshake v3 challenge signature"


class FrameType(IntEnum):
    """The type of a relay frame. It is encoded as a QUIC varint, which is one byte for every known type."""

    CHALLENGE = 0
    CLIENT_AUTH = 1
    CONFIRMED = 2
    DENIED = 3
    TO_RELAY = 4
    TO_RELAY_BATCH = 5
    TO_CLIENT = 6
    TO_CLIENT_BATCH = 7
    GONE = 8
    PING = 9
    PONG = 10
    HEALTH = 11  # only relays of protocol version 1 send this frame
    RESTARTING = 12
    STATUS = 13


class Status(IntEnum):
    """State of a client's connection, as the relay reports it."""

    HEALTHY = 0
    SAME_ID_ELSEWHERE = 1
    RATE_LIMITED = 2


@dataclass(frozen=True, slots=True)
class Challenge:
    """16 random bytes that the client must sign."""

    challenge: bytes


@dataclass(frozen=True, slots=True)
class ClientAuth:
    """The client's id and its signature of the relay's challenge. Verify it with ``is_answer_to``."""

    endpoint_id: EndpointId
    signature: bytes


@dataclass(frozen=True, slots=True)
class Confirmed:
    """The relay accepted the client."""


@dataclass(frozen=True, slots=True)
class Denied:
    """The relay refused the client. ``reason`` is human-readable text."""

    reason: str


@dataclass(frozen=True, slots=True)
class Datagrams:
    """A frame of relayed datagrams.

    ``peer`` is the destination if a client sends the frame, and the source if the relay sends it.
    """

    peer: EndpointId
    datagrams: tuple[bytes, ...]


@dataclass(frozen=True, slots=True)
class Gone:
    """A peer with which the client exchanged datagrams has left the relay."""

    peer: EndpointId


@dataclass(frozen=True, slots=True)
class RelayPing:
    """A ping. The pong must repeat its eight bytes."""

    data: bytes


@dataclass(frozen=True, slots=True)
class RelayPong:
    """The answer to a ``RelayPing``."""

    data: bytes


@dataclass(frozen=True, slots=True)
class RelayHealth:
    """The relay's health report. ``problem`` is empty when the relay is healthy again."""

    problem: str


@dataclass(frozen=True, slots=True)
class Restarting:
    """The relay is about to restart. Reconnect after ``reconnect_in_ms``; keep trying for ``try_for_ms``."""

    reconnect_in_ms: int
    try_for_ms: int


Frame = (
    Challenge
    | ClientAuth
    | Confirmed
    | Denied
    | Datagrams
    | Gone
    | RelayPing
    | RelayPong
    | RelayHealth
    | Restarting
    | Status
)


def answer(challenge: bytes, secret: SecretKey, url: str | None = None) -> bytes:
    """Return the ClientAuth frame that answers the relay's challenge.

    We sign only a hash of the challenge, so that a relay cannot make us sign arbitrary bytes. In protocol
    version 3, the hash also covers ``url``, the relay's canonical URL. Pass None for version 2.
    """
    signature = secret.sign(_signed(challenge, url))
    return bytes((FrameType.CLIENT_AUTH,)) + secret.endpoint_id + encode_bytes(signature)


def is_answer_to(auth: ClientAuth, challenge: bytes, url: str | None = None) -> bool:
    """Return whether ``auth`` validly signs ``challenge`` and, in protocol version 3, the relay's ``url``."""
    return verify(auth.endpoint_id, _signed(challenge, url), auth.signature)


def encode_challenge(challenge: bytes) -> bytes:
    """Encode the authentication challenge, the first frame that a relay sends."""
    return bytes((FrameType.CHALLENGE,)) + challenge


def encode_denied(reason: str) -> bytes:
    """Encode the frame with which a relay refuses a client."""
    return bytes((FrameType.DENIED,)) + encode_bytes(reason.encode())


def encode_datagram(peer: EndpointId, datagram: bytes) -> bytes:
    """Return a frame that sends one datagram to ``peer``, without ECN."""
    return b"\x04%b\x00%b" % (peer, datagram)


def forwarded(frame: bytes, sender: EndpointId) -> bytes:
    """Convert a client's valid TO_RELAY frame into the TO_CLIENT frame that the relay forwards.

    The id of ``sender`` replaces the destination id. The payload is copied unchanged.
    """
    return b"%c%b%b" % (frame[0] + 2, sender, frame[1 + ID_BYTES :])


def encode_gone(peer: EndpointId) -> bytes:
    """Return the frame that tells a client that ``peer`` has left."""
    return bytes((FrameType.GONE,)) + peer


def encode_ping(data: bytes) -> bytes:
    """Encode a ping frame; ``data`` must be eight bytes."""
    return bytes((FrameType.PING,)) + data


def encode_pong(data: bytes) -> bytes:
    """Encode a pong frame that echoes the ping's ``data``."""
    return bytes((FrameType.PONG,)) + data


def encode_status(status: Status) -> bytes:
    """Encode the frame in which a relay reports the health of a client's connection."""
    return bytes((FrameType.STATUS, status))


CONFIRMED_FRAME: Final = bytes((FrameType.CONFIRMED,))


def decode(frame: bytes) -> Frame:
    """Parse a frame of either direction. Raises DecodeError."""
    if not frame:
        raise DecodeError("relay", 0, "empty frame")
    if len(frame) > MAX_FRAME_BYTES:
        raise DecodeError("relay", MAX_FRAME_BYTES, "frame too large")
    kind, body = frame[0], frame[1:]
    match kind:
        case FrameType.TO_CLIENT | FrameType.TO_RELAY:
            return Datagrams(_id(body, ID_BYTES + 1), (body[ID_BYTES + 1 :],))
        case FrameType.TO_CLIENT_BATCH | FrameType.TO_RELAY_BATCH:
            peer = _id(body, ID_BYTES + 3)
            size = int.from_bytes(body[ID_BYTES + 1 : ID_BYTES + 3], "big")
            if not size:
                raise DecodeError("relay", ID_BYTES + 2, "segments without bytes")
            data = body[ID_BYTES + 3 :]
            return Datagrams(peer, tuple(data[at : at + size] for at in range(0, len(data), size)))
        case FrameType.PING:
            return RelayPing(_exactly(body, PING_BYTES))
        case FrameType.PONG:
            return RelayPong(_exactly(body, PING_BYTES))
        case FrameType.GONE:
            return Gone(EndpointId(_exactly(body, ID_BYTES)))
        case FrameType.CHALLENGE:
            return Challenge(_exactly(body, CHALLENGE_BYTES))
        case FrameType.CLIENT_AUTH:
            _exactly(body, ID_BYTES + 1 + SIGNATURE_BYTES)
            if body[ID_BYTES] != SIGNATURE_BYTES:
                raise DecodeError("relay", 1 + ID_BYTES, "no signature")
            return ClientAuth(EndpointId(body[:ID_BYTES]), body[ID_BYTES + 1 :])
        case FrameType.CONFIRMED:
            return Confirmed()
        case FrameType.DENIED:
            return Denied(read_str(body, 0)[0])
        case FrameType.HEALTH:
            return RelayHealth(body.decode(errors="replace"))
        case FrameType.RESTARTING:
            _exactly(body, 8)
            return Restarting(int.from_bytes(body[:4], "big"), int.from_bytes(body[4:], "big"))
        case FrameType.STATUS:
            try:
                return Status(_exactly(body, 1)[0])
            except ValueError:
                raise DecodeError("relay", 1, "unknown status") from None
    raise DecodeError("relay", 0, f"unknown type {kind}")


def _signed(challenge: bytes, url: str | None) -> bytes:
    if url is not None:
        return blake3(challenge + url.encode(), derive_key_context=_CONTEXT_V3).digest()
    return blake3(challenge, derive_key_context=_CONTEXT).digest()


def _exactly(body: bytes, size: int) -> bytes:
    if len(body) != size:
        raise DecodeError("relay", 1 + len(body), f"body of {size} bytes expected")
    return body


def _id(body: bytes, least: int) -> EndpointId:
    if len(body) < least:
        raise DecodeError("relay", 1 + len(body), "undersized datagram frame")
    return EndpointId(body[:ID_BYTES])
