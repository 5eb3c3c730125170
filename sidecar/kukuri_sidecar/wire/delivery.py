"""Codec of the messages with which neighbours repair, confirm and date payloads, and list members.

Each follows an empty IHave on the topic's stream, so other programs ignore it. See docs/wire/delivery.md.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from enum import StrEnum
from typing import NamedTuple, TypeAlias, assert_never

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.envelope import OVERHEAD_BYTES
from kukuri_sidecar.wire.ids import ID_BYTES, TopicId
from kukuri_sidecar.wire.postcard import encode_bytes, read_bytes

PREFIX = b"\x01\x03\x00\xe1SD"
MAX_NUMBERS = 128  # Verifying this many messages blocks the event loop for about 10 ms.
MAX_RANGES = 32  # A request with this many ranges still fits into the smallest frame.
MAX_ITEMS = 128  # Limit on the reports, ids or verdicts in one message.
NONCE_BYTES = 16
LAST_NUMBER = 0xFFFFFFFF
SUSPECTED = 0  # the seconds left of a record whose member may be gone

_HEAD_BYTES = len(PREFIX) + 1
_CLOCK_CONTEXT = b"kukuri-sidecar/clock-proof/1\x00"
_HELLO = struct.Struct(">??IQ")
_REPORT = struct.Struct(">36s?IIII")
_RANGE = struct.Struct(">II")
_ANSWERED = struct.Struct(">36sII")
_VERDICT = struct.Struct(">32sB")
_QUERY = struct.Struct(">36s16s")
_PROOF = struct.Struct(">36s16sq64s")
_GREETING = struct.Struct(">?x")  # 0.11.0 refuses a greeting without the second byte.
_SESSION_KEY_BYTES = 36
_PRESENT_BYTES = 4_096  # A neighbour with the default frame limit can read this, whatever ours is.


class Flaw(StrEnum):
    """Why a message is rejected. The order gives the codes on the wire, counted from 1."""

    UNSIGNED = "unsigned"
    MALFORMED = "malformed"
    EXPIRED = "expired"
    FROM_THE_FUTURE = "from_the_future"
    REPLAYED = "replayed"
    BAD_SIGNATURE = "bad_signature"
    TOO_MANY = "too_many"
    TOO_LARGE = "too_large"


_VERDICTS: tuple[Flaw | None, ...] = (None, *Flaw)


class Hello(NamedTuple):
    """Says that the sender delivers in order, and for how long it has been a member of the topic."""

    asks: bool
    answers: bool
    max_message_bytes: int
    member_ms: int


class Report(NamedTuple):
    """The sender's progress in one author's session.

    ``first`` is the first number that is due to the receiver, or 0 if the sender cannot tell. ``top`` is the
    highest number that the sender knows of, for ``idle_ms`` now. It needs no number up to ``done`` any more.
    """

    session: bytes
    keep: bool
    first: int
    top: int
    done: int
    idle_ms: int


class Status(NamedTuple):
    """Reports on the sessions that have changed."""

    reports: tuple[Report, ...]


class Request(NamedTuple):
    """Asks for messages of a session, as inclusive ranges of their numbers."""

    session: bytes
    ranges: tuple[tuple[int, int], ...]


class Page(NamedTuple):
    """Requested envelopes."""

    contents: tuple[bytes, ...]


class Answered(NamedTuple):
    """Ends an answer. The sender will never have the numbers from ``first`` to ``oldest`` - 1."""

    session: bytes
    first: int
    oldest: int


class Confirm(NamedTuple):
    """Asks whether the receiver has taken these messages as valid."""

    ids: tuple[bytes, ...]


class Verdicts(NamedTuple):
    """Answers a ``Confirm`` with (message id, flaw) for the messages that the sender has judged."""

    verdicts: tuple[tuple[bytes, Flaw | None], ...]


class ClockQuery(NamedTuple):
    """Asks the author of a session for its time. Neighbours pass it on towards the author."""

    session: bytes
    nonce: bytes


class ClockProof(NamedTuple):
    """The author's signed answer to a ``ClockQuery``."""

    session: bytes
    nonce: bytes
    wall_ms: int
    signature: bytes


class Present(NamedTuple):
    """Records of members, each with the seconds that it has left, or with ``SUSPECTED``."""

    records: tuple[tuple[int, bytes], ...]


class Greeting(NamedTuple):
    """Says that the sender takes part in presence.

    If it ``asks``, the receiver answers with a greeting and all records.
    """

    asks: bool


DeliveryMessage: TypeAlias = (
    Hello
    | Status
    | Request
    | Page
    | Answered
    | Confirm
    | Verdicts
    | ClockQuery
    | ClockProof
    | Present
    | Greeting
)


def clock_statement(topic_id: TopicId, session: bytes, nonce: bytes, wall_ms: int) -> bytes:
    """Return the bytes that the signature of a ``ClockProof`` covers."""
    return _CLOCK_CONTEXT + topic_id + session + nonce + wall_ms.to_bytes(8, signed=True)


def encode_delivery(message: DeliveryMessage, max_message_bytes: int) -> Iterator[bytes]:
    """Yield frame bodies; a message with a list takes as many as the frame limit demands."""
    match message:
        case Hello():
            yield PREFIX + b"\x00" + _HELLO.pack(*message)
        case Status(reports):
            yield from _split(b"\x01", [_REPORT.pack(*one) for one in reports], max_message_bytes)
        case Request(session, ranges):
            yield PREFIX + b"\x02" + session + b"".join(_RANGE.pack(*one) for one in ranges)
        case Page(contents):
            yield from _split(b"\x03", [encode_bytes(one) for one in contents], max_message_bytes)
        case Answered():
            yield PREFIX + b"\x04" + _ANSWERED.pack(*message)
        case Confirm(ids):
            yield from _split(b"\x05", ids, max_message_bytes)
        case Verdicts(verdicts):
            items = [_VERDICT.pack(name, _VERDICTS.index(flaw)) for name, flaw in verdicts]
            yield from _split(b"\x06", items, max_message_bytes)
        case ClockQuery():
            yield PREFIX + b"\x07" + _QUERY.pack(*message)
        case ClockProof():
            yield PREFIX + b"\x08" + _PROOF.pack(*message)
        case Present(records):
            items = [encode_bytes(life_s.to_bytes(2) + content) for life_s, content in records]
            yield from _split(b"\x09", items, min(max_message_bytes, _PRESENT_BYTES))
        case Greeting():
            yield PREFIX + b"\x0a" + _GREETING.pack(*message)
        case _:
            assert_never(message)


def decode_delivery(body: bytes) -> DeliveryMessage | None:
    """Parse a frame body; None if it is of a kind that we do not know. Raises DecodeError("delivery")."""
    if len(body) < _HEAD_BYTES or not body.startswith(PREFIX):
        return None
    try:
        return _decode(body[len(PREFIX)], body[_HEAD_BYTES:])
    except struct.error:
        raise DecodeError("delivery", len(body), "ends inside a field") from None
    except DecodeError as error:
        raise error.named("delivery") from None


def _decode(kind: int, data: bytes) -> DeliveryMessage | None:
    match kind:
        case 0:
            return Hello(*_HELLO.unpack_from(data))
        case 1:
            return Status(tuple(Report(*one) for one in _REPORT.iter_unpack(_bounded(data, _REPORT.size))))
        case 2:
            return _read_request(data)
        case 3:
            return _read_page(data)
        case 4:
            return Answered(*_ANSWERED.unpack_from(data))
        case 5:
            return Confirm(tuple(name for (name,) in struct.iter_unpack("32s", _bounded(data, ID_BYTES))))
        case 6:
            # A reason that a later version adds is still a refusal.
            return Verdicts(
                tuple(
                    (name, _VERDICTS[code] if code < len(_VERDICTS) else Flaw.MALFORMED)
                    for name, code in _VERDICT.iter_unpack(_bounded(data, _VERDICT.size))
                )
            )
        case 7:
            return ClockQuery(*_QUERY.unpack_from(data))
        case 8:
            return ClockProof(*_PROOF.unpack_from(data))
        case 9:
            items = _read_page(data).contents
            if any(len(item) < 2 + OVERHEAD_BYTES for item in items):
                raise DecodeError("delivery", 0, "a record is shorter than an envelope")
            return Present(tuple((int.from_bytes(item[:2]), item[2:]) for item in items))
        case 10:
            return Greeting(*_GREETING.unpack_from(data))
    return None


def _bounded(data: bytes, item_bytes: int, most: int = MAX_ITEMS) -> bytes:
    if len(data) > most * item_bytes:
        raise DecodeError("delivery", most * item_bytes, "too many items")
    return data


def _read_request(data: bytes) -> Request:
    ranges = tuple(_RANGE.iter_unpack(_bounded(data[_SESSION_KEY_BYTES:], _RANGE.size, MAX_RANGES)))
    counts = [last - first + 1 for first, last in ranges]
    if not counts or min(counts) < 1 or sum(counts) > MAX_NUMBERS:
        raise DecodeError("delivery", _SESSION_KEY_BYTES, f"a request is for 1 to {MAX_NUMBERS} messages")
    return Request(data[:_SESSION_KEY_BYTES], ranges)


def _read_page(data: bytes) -> Page:
    contents: list[bytes] = []
    offset = 0
    while offset < len(data):
        if len(contents) == MAX_ITEMS:
            raise DecodeError("delivery", offset, "too many items")
        content, offset = read_bytes(data, offset)
        contents.append(content)
    return Page(tuple(contents))


def _split(kind: bytes, items: Sequence[bytes], max_message_bytes: int) -> Iterator[bytes]:
    start, size = 0, _HEAD_BYTES
    for index, item in enumerate(items):
        if index > start and (size + len(item) >= max_message_bytes or index - start == MAX_ITEMS):
            yield PREFIX + kind + b"".join(items[start:index])
            start, size = index, _HEAD_BYTES
        size += len(item)
    if items:
        yield PREFIX + kind + b"".join(items[start:])
