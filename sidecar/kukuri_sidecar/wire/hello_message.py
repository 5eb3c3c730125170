"""Codec for "hello" messages, which ask a connected peer for its wall-clock time and instance id.

The instance id is a random number that a node chooses at start-up. If two connections to one endpoint id
report different instance ids, two processes are using the same key. Byte 5 warns the peer of this.

    offset  size
         0     4  magic e1 53 48, version 01
         4     1  request number, echoed in the answer
         5     1  whether the sender has seen two processes using the receiver's endpoint id
         6     8  only in an answer: instance id (uint64)
        14     8  only in an answer: Unix time in ms (int64)

A message travels in a QUIC DATAGRAM frame (RFC 9221). Integers are big-endian. The format is our own.
"""

from __future__ import annotations

import struct
from enum import IntEnum
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError

_MAGIC = b"\xe1SH\x01"
_REQUEST = struct.Struct(">4sBB")
_ANSWER = struct.Struct(">4sBBQq")


class DuplicateIdStatus(IntEnum):
    """Whether the sender of a hello message has seen two processes using the receiver's endpoint id."""

    NONE = 0
    # The sender has several connections to the receiver's endpoint id, and is still checking whether they
    # lead to different processes.
    CHECKING = 1
    SEEN = 2


class HelloRequest(NamedTuple):
    """Asks for the peer's wall-clock time and its instance id, which identifies the peer's process.

    ``number`` (0-255) is a request id, which the answer echoes. The field ``copy`` warns the peer if a second
    process is using its endpoint id.
    """

    number: int
    copy: DuplicateIdStatus


class HelloAnswer(NamedTuple):
    """Answers a ``HelloRequest`` with the responder's self-reported wall-clock time and instance id.

    ``instance`` is chosen at random on start-up, so it distinguishes processes that share an endpoint id.
    """

    number: int
    copy: DuplicateIdStatus
    instance: int
    wall_ms: int


def encode_hello(message: HelloRequest | HelloAnswer) -> bytes:
    """Encode a ``HelloRequest`` or ``HelloAnswer`` as the payload of a QUIC DATAGRAM frame."""
    return (_ANSWER if isinstance(message, HelloAnswer) else _REQUEST).pack(_MAGIC, *message)


def decode_hello(data: bytes) -> HelloRequest | HelloAnswer:
    """Parse a ``HelloRequest`` or ``HelloAnswer``. Raises DecodeError for bad data or an unknown version."""
    if not data.startswith(_MAGIC) or len(data) not in (_REQUEST.size, _ANSWER.size):
        raise DecodeError("hello", 0, "not a message of this version")
    _, number, copy = _REQUEST.unpack_from(data)
    if copy > DuplicateIdStatus.SEEN:
        raise DecodeError("hello", 5, "unknown copy status")
    if len(data) == _REQUEST.size:
        return HelloRequest(number, DuplicateIdStatus(copy))
    *_, instance, wall_ms = _ANSWER.unpack(data)
    return HelloAnswer(number, DuplicateIdStatus(copy), instance, wall_ms)
