"""Knocks: sealed notes in the DHT, by which two devices exchange addresses (docs/wire/knocks.md).

Each device has one box, a mutable item (BEP 44) that whoever knows its id can write.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from typing import Annotated

import msgspec
from msgspec import Meta, Struct

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire import bencode
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.compact import decode_peer, encode_peer
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId
from kukuri_sidecar.wire.keys import SIGNATURE_BYTES, SecretKey, seal_boxes, verify
from kukuri_sidecar.wire.mutable_item import MAX_VALUE_BYTES, MutableItem, sign_item

MAX_ADDRESSES = 3
MAX_KNOCKS = 6  # No more fit into a box.
TAG_BYTES = 16
_CONTEXT = b"kukuri-sidecar/knock/1\x00"


class Knock(Struct, frozen=True):
    """``hello`` is a frame about the log of the group that ``tag`` names. Both may be empty."""

    sender: EndpointId
    at_ms: int
    is_answer: bool
    addresses: tuple[SocketAddr, ...]
    tag: bytes = b""
    hello: bytes = b""


class _Body(Struct, frozen=True, array_like=True):
    sender: Annotated[bytes, Meta(min_length=ID_BYTES, max_length=ID_BYTES)]
    at_ms: Annotated[int, Meta(ge=0, lt=1 << 48)]
    is_answer: bool
    addresses: Annotated[tuple[bytes, ...], Meta(max_length=MAX_ADDRESSES)]
    tag: Annotated[bytes, Meta(max_length=TAG_BYTES)]
    hello: bytes


def box_key(owner: EndpointId) -> SecretKey:
    """Return the key that signs a device's box."""
    return SecretKey(hashlib.sha512(_CONTEXT + owner).digest()[:32])


def group_tag(group_secret: bytes, sender: EndpointId) -> bytes:
    """Return what names a group and proves its access key."""
    return content_hash(_CONTEXT + group_secret + sender)[:TAG_BYTES]


def encode_body(knock: Knock) -> bytes:
    """Return the bytes that the sender signs."""
    addresses = tuple(map(encode_peer, knock.addresses))
    body = _Body(bytes(knock.sender), knock.at_ms, knock.is_answer, addresses, knock.tag, knock.hello)
    return msgspec.msgpack.encode(body)


def decode_body(data: bytes) -> Knock:
    """Parse a body, ignoring further fields. Raises DecodeError."""
    try:
        body = msgspec.msgpack.decode(data, type=_Body)
    except (msgspec.DecodeError, RecursionError):
        raise DecodeError("knock", 0, "not the body of a knock") from None
    addresses = tuple(map(decode_peer, body.addresses))
    return Knock(EndpointId(body.sender), body.at_ms, body.is_answer, addresses, body.tag, body.hello)


def seal_knock(knock: Knock, sender: SecretKey, receiver: EndpointId, one_time_key: bytes) -> bytes | None:
    """Return None if the receiver's id is no usable key."""
    body = encode_body(knock)
    public, boxes = seal_boxes(sender.sign(_CONTEXT + receiver + body) + body, [receiver], one_time_key)
    return public + boxes[receiver] if boxes else None


def open_knock(sealed: bytes, receiver: SecretKey) -> Knock:
    """Return a knock that its sender has signed for this receiver. Raises DecodeError."""
    plain = receiver.open_box(sealed[:ID_BYTES], sealed[ID_BYTES:]) if len(sealed) > ID_BYTES else None
    if plain is None:
        raise DecodeError("knock", 0, "not sealed for us")
    signature, body = plain[:SIGNATURE_BYTES], plain[SIGNATURE_BYTES:]
    knock = decode_body(body)
    if not verify(knock.sender, _CONTEXT + receiver.endpoint_id + body, signature):
        raise DecodeError("knock", ID_BYTES, "not signed by its sender")
    return knock


def decode_box(value: bytes) -> list[bytes]:
    """Return the sealed knocks of a box, the latest first. Raises DecodeError."""
    entries = bencode.decode(value) if len(value) <= MAX_VALUE_BYTES else None
    if isinstance(entries, list) and len(entries) <= MAX_KNOCKS:
        knocks = [one for one in entries if isinstance(one, bytes)]
        if len(knocks) == len(entries):
            return knocks
    raise DecodeError("knock", 0, "not a box")


def box_item(owner: EndpointId, knocks: Iterable[bytes], seq: int) -> MutableItem:
    """Return a box with those of the knocks that fit."""
    kept: list[bytes] = []
    for one in knocks:
        if len(kept) < MAX_KNOCKS and len(bencode.encode([*kept, one])) <= MAX_VALUE_BYTES:
            kept.append(one)
    return sign_item(box_key(owner), bencode.Encoded(bencode.encode(kept)), seq)
