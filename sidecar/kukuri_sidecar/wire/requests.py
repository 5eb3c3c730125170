"""Codec for requests and messages to one member of a topic (see docs/wire/requests.md)."""

from __future__ import annotations

import hmac
import struct
from enum import IntEnum
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.private_topic import TopicKeys

TAG_BYTES = ID_BYTES = 16
MAX_NAME_CHARS = 64
MAX_FAILURE_CHARS = 256
_HEAD = struct.Struct(f">B{TAG_BYTES}s{ID_BYTES}sIIH")
# What a note may hold beside a payload: its head, and a name or the text of a failure in UTF-8.
OVERHEAD_BYTES = _HEAD.size + 4 * MAX_FAILURE_CHARS


class NoteKind(IntEnum):
    """What a note says. The caller sends the first six kinds, and the called member the others."""

    KNOCK = 0
    REQUEST = 1
    MESSAGE = 2
    CANCEL = 3
    EXPIRE = 4
    PROBE = 5
    WELCOME = 6
    ANSWER = 7
    FAILURE = 8
    DECLINE = 9
    GONE = 10


class MemberNote(NamedTuple):
    """One step of a call. ``tag`` names the topic and proves that the sender is its member."""

    kind: NoteKind
    tag: bytes
    call_id: bytes
    max_payload_bytes: int  # The most that the sender takes in this topic.
    timeout_ms: int = 0
    name: str = ""
    payload: bytes = b""


def member_tag(topic_id: TopicId, keys: TopicKeys | None, sender: EndpointId, receiver: EndpointId) -> bytes:
    """Return what only a member of the topic can make or recognise, and only these two can use."""
    if keys:
        return keys.member_proof(sender, receiver)[:TAG_BYTES]
    return hmac.digest(topic_id, b"kukuri-sidecar/requests/1/member" + sender + receiver, "sha256")[
        :TAG_BYTES
    ]


def encode_note(note: MemberNote) -> bytes:
    """Return the payload of the direct message that carries a note."""
    name = note.name.encode()
    return _HEAD.pack(*note[:5], len(name)) + name + note.payload


def decode_note(body: bytes) -> MemberNote | None:
    """Parse a note, or return None for a kind of a newer version. Raises DecodeError("requests")."""
    if len(body) < _HEAD.size:
        raise DecodeError("requests", len(body), "ends inside a field")
    kind, tag, call_id, max_payload_bytes, timeout_ms, name_bytes = _HEAD.unpack_from(body)
    if kind >= len(NoteKind):
        return None
    if len(body) < (payload_at := _HEAD.size + name_bytes):
        raise DecodeError("requests", len(body), "ends inside the name")
    try:
        name = body[_HEAD.size : payload_at].decode()
    except UnicodeDecodeError:
        raise DecodeError("requests", _HEAD.size, "the name is not UTF-8") from None
    if len(name) > MAX_NAME_CHARS or bool(name) != (kind == NoteKind.REQUEST):
        raise DecodeError("requests", _HEAD.size, "invalid name")
    return MemberNote(NoteKind(kind), tag, call_id, max_payload_bytes, timeout_ms, name, body[payload_at:])
