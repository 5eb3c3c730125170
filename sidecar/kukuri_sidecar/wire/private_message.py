"""The inner layer of a group's private message, which only chosen devices open (docs/wire/groups.md).

    offset  size
         0    32  a one-time X25519 key
        32    32  the commitment to the message's secret
        64     2  n, big-endian
        66  48*n  boxes with that secret, and random fillers, sorted
    66+48n     m  the receiving person's key and the payload, encrypted

The format is our own.
"""

from __future__ import annotations

import hmac
import struct
from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.group_keys import MAX_DEVICES
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId
from kukuri_sidecar.wire.keys import SecretKey, decrypt, encrypt, seal_boxes
from kukuri_sidecar.wire.private_topic import KEY_BYTES, NONCE_BYTES

MAX_BOXES = 2 * MAX_DEVICES  # for each of the two people, as admissions at the same time can overfill a group
BOX_BYTES = KEY_BYTES + 16
_HEAD = struct.Struct(">32s32sH")
_EMPTY_TEXT_BYTES = ID_BYTES + 16
MAX_ADDED_BYTES = _HEAD.size + MAX_BOXES * BOX_BYTES + _EMPTY_TEXT_BYTES
_NONCE = bytes(NONCE_BYTES)  # Each key encrypts once.
# A handover's binding ends with this, so that no version takes it for a message.
HANDOVER = b"/handover"
# In a handover, this follows the key of an earlier person, in the place of a session and a number.
EARLIER_PERSON = b"\xff" * 8
_NUMBER_BYTES = ID_BYTES + 8  # an author, a session and a number in it
_SECRET = struct.Struct(f"{_NUMBER_BYTES}s{KEY_BYTES}s")


class Heir(bytes):
    """The device that a handover is for. It takes the place of a message's receiving person."""


class Boxed(NamedTuple):
    """The fields of the inner layer."""

    sender: bytes
    commitment: bytes
    boxes: tuple[bytes, ...]
    text: bytes

    def open(self, device: SecretKey, binding: bytes) -> tuple[bytes, bytes] | None:
        """Return the receiving person and the payload, or None if ``device`` cannot read them."""
        return self.open_with(device.open_any_box(self.sender, self.boxes), binding)

    def open_with(self, secret: bytes | None, binding: bytes) -> tuple[bytes, bytes] | None:
        """Do as ``open`` does, with the message's own secret."""
        # Poly1305 alone would let a sender craft one text that opens differently under two secrets.
        if secret is None or not hmac.compare_digest(self.commitment, _derive(secret, b"seal", binding)):
            return None
        plain = decrypt(_derive(secret, b"text", binding), _NONCE, self.text, b"")
        return None if plain is None else (plain[:ID_BYTES], plain[ID_BYTES:])


def box(
    person: bytes,
    payload: bytes,
    devices: Iterable[EndpointId],
    random_bits: Callable[[int], int],
    *,
    places: int,
    binding: bytes,
) -> Boxed:
    """Encrypt for ``devices``, and fill up to ``places`` boxes. It opens only with the same ``binding``."""

    def random(count: int) -> bytes:
        return random_bits(8 * count).to_bytes(count)

    secret = random(KEY_BYTES)
    sender, real = seal_boxes(secret, devices, random(KEY_BYTES))
    boxes = sorted([*real.values(), *(random(BOX_BYTES) for _ in range(places - len(real)))])
    text = encrypt(_derive(secret, b"text", binding), _NONCE, person + payload, b"")
    return Boxed(sender, _derive(secret, b"seal", binding), tuple(boxes), text)


def encode_boxed(boxed: Boxed) -> bytes:
    """Return the bytes that the group's key then encrypts."""
    return b"".join((_HEAD.pack(boxed.sender, boxed.commitment, len(boxed.boxes)), *boxed.boxes, boxed.text))


def decode_boxed(data: bytes) -> Boxed:
    """Reverse ``encode_boxed``. Raises DecodeError."""
    if len(data) < _HEAD.size:
        raise DecodeError("private_message", len(data), "the head is cut short")
    sender, commitment, count = _HEAD.unpack_from(data)
    if not 0 < count <= MAX_BOXES:
        raise DecodeError("private_message", _HEAD.size - 2, f"1 to {MAX_BOXES} boxes expected")
    end = _HEAD.size + count * BOX_BYTES
    if len(data) < end + _EMPTY_TEXT_BYTES:
        raise DecodeError("private_message", len(data), "the boxes or the text are cut short")
    boxes = tuple(data[at : at + BOX_BYTES] for at in range(_HEAD.size, end, BOX_BYTES))
    return Boxed(sender, commitment, boxes, data[end:])


def encode_handover(secrets: Mapping[bytes, bytes]) -> bytes:
    """Return the text of a handover: the secrets of messages, by their authors and numbers."""
    return b"".join(_SECRET.pack(*one) for one in secrets.items())


def decode_handover(text: bytes) -> dict[bytes, bytes]:
    """Reverse ``encode_handover``. An incomplete entry is left out."""
    return dict(_SECRET.iter_unpack(text[: len(text) - len(text) % _SECRET.size]))


def _derive(secret: bytes, use: bytes, binding: bytes) -> bytes:
    return hmac.digest(secret, b"kukuri-sidecar/private-message/1/" + use + binding, "sha256")
