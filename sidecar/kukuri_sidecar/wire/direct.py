"""Codec for messages to a single peer and for their receipts (see docs/wire/direct.md)."""

from __future__ import annotations

import re
import struct
from enum import IntEnum
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError

# The greeting frame asks whether a peer supports direct messages. It parses as an empty IHave message, so
# plain iroh-gossip nodes ignore it.
_GREETING_KIND = b"\x01\x03\x00"
# Direct messages reuse the type tag of ``Gossip``, because ``FrameReader`` keeps the header of an oversized
# Gossip frame. That header lets us tell the sender which message was too large.
_MESSAGE_KIND = b"\x01\x00"
_WELCOME_KIND, _RECEIPT_KIND = b"\x02", b"\x03"
_GREETING = struct.Struct(">3sQ")
_WELCOME = struct.Struct(">cQQ")
_MESSAGE = struct.Struct(">2sQ36s36s")
_RECEIPT = struct.Struct(">cQBI")
_PADDED_ID = re.compile(rb"([!-~]*)\0*")

HEADER_BYTES = _MESSAGE.size


class DirectStatus(IntEnum):
    """What the receiver did with a message."""

    DELIVERED = 0
    DUPLICATE = 1
    NOT_LISTENING = 2
    BUSY = 3
    OUT_OF_ORDER = 4
    TOO_LARGE = 5
    ID_REUSED = 6


class DirectGreeting(NamedTuple):
    """Asks whether the peer supports direct messages. The ``DirectWelcome`` reply echoes ``number``."""

    number: int


class DirectWelcome(NamedTuple):
    """Confirms support for direct messages, in reply to the ``DirectGreeting`` with the same ``number``.

    ``epoch`` is a random id of the responder's duplicate detection table. A new epoch means that the
    responder lost the table, so a retransmitted message could be delivered twice.
    """

    number: int
    epoch: int


class DirectMessage(NamedTuple):
    """An application message for a single peer.

    A retransmission keeps its ``message_id`` but gets a new ``number``. ``after`` is either empty or the id
    of an earlier message that must be delivered first.
    """

    number: int
    message_id: str
    after: str
    payload: bytes


class DirectReceipt(NamedTuple):
    """Tells the sender whether the ``DirectMessage`` with the same ``number`` was delivered.

    ``max_payload_bytes`` is the largest payload that the receiver accepts.
    """

    number: int
    status: DirectStatus
    max_payload_bytes: int


DirectFrame = DirectGreeting | DirectWelcome | DirectMessage | DirectReceipt


def encode_direct(frame: DirectFrame) -> bytes:
    """Encode a frame without its length prefix."""
    match frame:
        case DirectGreeting():
            return _GREETING.pack(_GREETING_KIND, *frame)
        case DirectWelcome():
            return _WELCOME.pack(_WELCOME_KIND, *frame)
        case DirectMessage(number, message_id, after, payload):
            return _MESSAGE.pack(_MESSAGE_KIND, number, message_id.encode(), after.encode()) + payload
        case DirectReceipt():
            return _RECEIPT.pack(_RECEIPT_KIND, *frame)


def decode_direct(body: bytes) -> DirectFrame | None:
    """Parse a frame. Raises DecodeError("direct").

    Returns None for an unknown frame type or status, which a newer version may send.
    """
    try:
        if body.startswith(_MESSAGE_KIND):
            return _read_message(body)
        if body.startswith(_RECEIPT_KIND):
            _, number, status, limit = _RECEIPT.unpack_from(body)
            return DirectReceipt(number, DirectStatus(status), limit) if status < len(DirectStatus) else None
        if body.startswith(_WELCOME_KIND):
            return DirectWelcome(*_WELCOME.unpack_from(body)[1:])
        return DirectGreeting(_GREETING.unpack_from(body)[1]) if body.startswith(_GREETING_KIND) else None
    except struct.error:
        raise DecodeError("direct", len(body), "ends inside a field") from None


def skipped_number(head: bytes) -> int:
    """Return ``DirectMessage.number`` of a message that was discarded for being too large.

    ``head`` holds the first bytes after the message's type tag.
    """
    return int.from_bytes(head[:8])


def _read_message(body: bytes) -> DirectMessage:
    _, number, *ids = _MESSAGE.unpack_from(body)
    message_id, after = map(_PADDED_ID.fullmatch, ids)
    if not (message_id and message_id[1] and after):
        raise DecodeError("direct", 10, "invalid message id")
    return DirectMessage(number, message_id[1].decode(), after[1].decode(), body[HEADER_BYTES:])
