"""Codec of range-based set reconciliation between two histories (docs/wire/history.md).

A bound is a position or a prefix of one. A range includes its low bound and excludes its high one.
"""

from __future__ import annotations

import struct
from enum import IntEnum
from typing import NamedTuple, TypeAlias, assert_never

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.envelope import OVERHEAD_BYTES
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.postcard import encode_bytes, read_bytes

POSITION_BYTES = 46
MAX_PARTS = 16
MAX_LISTED = 32
MAX_GET_RANGES = 64
MAX_ENTRIES = 64  # Verifying this many blocks the event loop for about 6 ms.
SUM_MODULUS = 1 << 256
ENTRIES_TAG = b"\x05"

_HEAD = struct.Struct(">c32sI")
_OUTLINE = struct.Struct(">??Q")
_PART = struct.Struct(">I16s")
_GET = struct.Struct(">BI")

Range: TypeAlias = tuple[bytes, bytes]


class Kind(IntEnum):
    """What an entry of a history is. Each kind is reconciled as a set of its own."""

    MESSAGE = 0
    RETRACTION = 1


class Survey(NamedTuple):
    """Asks what the receiver has in a range."""

    topic_id: TopicId
    number: int
    kind: int
    low: bytes
    high: bytes


class Subrange(NamedTuple):
    """The entries from ``low`` to the ``low`` of the subrange before, or to the survey's ``high``."""

    low: bytes
    entries: int
    fingerprint: bytes


class Outline(NamedTuple):
    """Answers a ``Survey`` with ``parts`` or, for a short range, with ``positions``; both newest first."""

    topic_id: TopicId
    number: int
    has_older: bool  # The sender has entries below the range.
    size_bytes: int  # of its whole history
    parts: tuple[Subrange, ...]
    positions: tuple[bytes, ...]


class Get(NamedTuple):
    """Asks for the entries in ranges that descend."""

    topic_id: TopicId
    number: int
    kind: int
    max_envelope_bytes: int
    ranges: tuple[Range, ...]


class Entries(NamedTuple):
    """A page of the answer to a ``Get``, newest first. Nothing from ``rest`` upwards is left to send."""

    topic_id: TopicId
    number: int
    is_last: bool
    rest: bytes
    contents: tuple[bytes, ...]


ReconcileMessage: TypeAlias = Survey | Outline | Get | Entries


def term_of(position: bytes) -> int:
    """Return what an entry adds to the sum of its range."""
    return int.from_bytes(content_hash(position))


def fingerprint(count: int, total: int) -> bytes:
    """Return the fingerprint of ``count`` entries whose terms add up to ``total``."""
    return content_hash(count.to_bytes(8) + (total % SUM_MODULUS).to_bytes(32))[:16]


def bound_between(lower: bytes, higher: bytes) -> bytes:
    """Return the shortest bound that separates two different positions."""
    shared = next(at for at in range(len(higher)) if lower[at] != higher[at])
    return higher[: shared + 1]


def encode_reconcile(message: ReconcileMessage) -> bytes:
    """Encode a message, without the frame's length prefix."""
    match message:
        case Survey(_, _, kind, low, high):
            tag, fields = b"\x02", [bytes([kind]), encode_bytes(low), encode_bytes(high)]
        case Outline(_, _, has_older, size_bytes, parts, positions):
            tag, fields = b"\x03", [_OUTLINE.pack(has_older, not parts, size_bytes), *positions]
            fields += [encode_bytes(low) + _PART.pack(count, mark) for low, count, mark in parts]
        case Get(_, _, kind, largest, ranges):
            tag, fields = b"\x04", [_GET.pack(kind, largest)]
            fields += [encode_bytes(low) + encode_bytes(high) for low, high in ranges]
        case Entries(_, _, is_last, rest, contents):
            tag, fields = ENTRIES_TAG, [bytes([is_last]), *map(encode_bytes, (rest, *contents))]
        case _:
            assert_never(message)
    return _HEAD.pack(tag, message.topic_id, message.number) + b"".join(fields)


def decode_reconcile(body: bytes) -> ReconcileMessage | None:
    """Parse a frame of the history stream; None if it is of another kind. Raises DecodeError("reconcile")."""
    if not b"\x02" <= body[:1] <= ENTRIES_TAG:
        return None
    try:
        tag, topic_id, number = _HEAD.unpack_from(body)
        return _decode(tag[0], TopicId(topic_id), number, body[_HEAD.size :])
    except (struct.error, IndexError):
        raise DecodeError("reconcile", len(body), "ends inside a field") from None
    except DecodeError as error:
        raise error.named("reconcile") from None


def _decode(tag: int, topic_id: TopicId, number: int, data: bytes) -> ReconcileMessage:
    if tag == 2:
        low, offset = _read_bound(data, 1)
        return Survey(topic_id, number, data[0], low, _read_bound(data, offset)[0])
    if tag == 3:
        has_older, is_list, size_bytes = _OUTLINE.unpack_from(data)
        items = data[_OUTLINE.size :]
        parts, positions = ((), _read_positions(items)) if is_list else (_read_parts(items), ())
        return Outline(topic_id, number, has_older, size_bytes, parts, positions)
    if tag == 4:
        kind, largest = _GET.unpack_from(data)
        return Get(topic_id, number, kind, largest, _read_ranges(data[_GET.size :]))
    rest, offset = _read_bound(data, 1)
    contents: list[bytes] = []
    while offset < len(data):
        content, offset = read_bytes(data, offset)
        _require(len(contents) < MAX_ENTRIES and len(content) >= OVERHEAD_BYTES, "not a page of envelopes")
        contents.append(content)
    return Entries(topic_id, number, bool(data[0]), rest, tuple(contents))


def _read_positions(data: bytes) -> tuple[bytes, ...]:
    _require(len(data) <= MAX_LISTED * POSITION_BYTES, "too many positions")
    positions = tuple(one for (one,) in struct.iter_unpack(f"{POSITION_BYTES}s", data))
    _require(all(map(bytes.__gt__, positions, positions[1:])), "out of order")
    return positions


def _read_parts(data: bytes) -> tuple[Subrange, ...]:
    parts: list[Subrange] = []
    offset = 0
    while offset < len(data):
        low, offset = _read_bound(data, offset)
        _require(
            len(parts) < MAX_PARTS and (not parts or low < parts[-1].low), "too many parts, or unordered"
        )
        parts.append(Subrange(low, *_PART.unpack_from(data, offset)))
        offset += _PART.size
    _require(len(parts) > 1, "a range is split into at least two parts")
    return tuple(parts)


def _read_ranges(data: bytes) -> tuple[Range, ...]:
    ranges: list[Range] = []
    offset = 0
    while offset < len(data):
        low, offset = _read_bound(data, offset)
        high, offset = _read_bound(data, offset)
        is_ordered = low < high and (not ranges or high <= ranges[-1][0])
        _require(len(ranges) < MAX_GET_RANGES and is_ordered, "too many ranges, or unordered")
        ranges.append((low, high))
    return tuple(ranges)


def _read_bound(data: bytes, offset: int) -> tuple[bytes, int]:
    bound, offset = read_bytes(data, offset)
    # One byte more than a position lets a range end right behind it.
    _require(len(bound) <= POSITION_BYTES + 1, "a bound is too long")
    return bound, offset


def _require(is_met: bool, reason: str) -> None:
    if not is_met:
        raise DecodeError("reconcile", 0, reason)
