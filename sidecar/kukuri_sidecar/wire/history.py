"""Codec for the history protocol, which fetches past messages by their numbers (docs/wire/history.md)."""

from __future__ import annotations

import struct
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.envelope import OVERHEAD_BYTES, Envelope
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.postcard import encode_bytes, read_bytes

TIME_BYTES = 6
# A history request lists the messages that the requester already has, as ranges of sequence numbers. This
# limit on the ranges keeps the request within one frame.
MAX_RANGES = 4_096
# Limit on the messages in one response page. Verifying their signatures blocks the event loop for about 2 ms.
MAX_PAGE_MESSAGES = 32

_REQUEST_KIND, _PAGE_KIND = b"\x00", b"\x01"
_REQUEST = struct.Struct(">c32sI46sQIII")
_RANGE = struct.Struct(">36sII")
_PAGE = struct.Struct(">c32sI?")
_SESSION_AND_SEQ = struct.Struct(">II")

SeqRange = tuple[bytes, int, int]
"""An inclusive range of one author's sequence numbers: (source, first, last).

``source`` is the author's id followed by a session id, which changes whenever the author restarts.
"""


class HistoryRequest(NamedTuple):
    """Asks a peer for a topic's past messages.

    Messages are ordered by a key that begins with their timestamp (see ``position_of``). The request covers
    messages from the key ``after`` (exclusive) to the timestamp ``until_ms`` (inclusive). ``held`` lists the
    messages that the requester already has.
    """

    topic_id: TopicId
    number: int
    after: bytes
    until_ms: int
    max_messages: int
    max_bytes: int
    max_envelope_bytes: int
    held: tuple[SeqRange, ...]


class HistoryPage(NamedTuple):
    """One page of a history response: signed messages, newest first. ``number`` identifies the request."""

    topic_id: TopicId
    number: int
    is_last: bool
    contents: tuple[bytes, ...]


def position_of(envelope: Envelope) -> bytes:
    """Return a message's sort key: its timestamp, author, session and sequence number, concatenated."""
    numbers = _SESSION_AND_SEQ.pack(envelope.session, envelope.seq)
    return envelope.ts_ms.to_bytes(TIME_BYTES) + envelope.author + numbers


def position_at(time_ms: int) -> bytes:
    """Return a sort key that precedes the keys of all messages with the timestamp ``time_ms``."""
    return max(0, time_ms).to_bytes(TIME_BYTES) + bytes(40)


def time_of(position: bytes) -> int:
    """Extract the author's timestamp, in Unix milliseconds, from a message's sort key."""
    return int.from_bytes(position[:TIME_BYTES])


def numbering_of(position: bytes) -> tuple[bytes, int]:
    """Extract (author id + session id, sequence number) from a message's sort key.

    The session id changes when the author restarts.
    """
    return position[TIME_BYTES:-4], int.from_bytes(position[-4:])


def retraction_scope(topic_id: TopicId) -> TopicId:
    """Return the id for which retractions are signed, so that none can pass for a message."""
    return TopicId(content_hash(b"kukuri-sidecar/retraction/1" + topic_id))


def encode_history(message: HistoryRequest | HistoryPage) -> bytes:
    """Encode a history request or a response page, without the frame's length prefix."""
    if isinstance(message, HistoryPage):
        return _PAGE.pack(_PAGE_KIND, *message[:-1]) + b"".join(map(encode_bytes, message.contents))
    return _REQUEST.pack(_REQUEST_KIND, *message[:-1]) + b"".join(_RANGE.pack(*one) for one in message.held)


def decode_history(body: bytes) -> HistoryRequest | HistoryPage | None:
    """Parse a history request or response page. Raises DecodeError("history").

    Returns None for an unknown message type, which a newer version may send.
    """
    try:
        if body.startswith(_REQUEST_KIND):
            return _read_request(body)
        return _read_page(body) if body.startswith(_PAGE_KIND) else None
    except struct.error:
        raise DecodeError("history", len(body), "ends inside a field") from None
    except DecodeError as error:
        raise error.named("history") from None


def _read_request(body: bytes) -> HistoryRequest:
    if len(body) > _REQUEST.size + MAX_RANGES * _RANGE.size:
        raise DecodeError("history", _REQUEST.size, "too many ranges")
    _, topic_id, number, after, until_ms, count, size, largest = _REQUEST.unpack_from(body)
    held = tuple(_RANGE.iter_unpack(body[_REQUEST.size :]))
    return HistoryRequest(TopicId(topic_id), number, after, until_ms, count, size, largest, held)


def _read_page(body: bytes) -> HistoryPage:
    _, topic_id, number, is_last = _PAGE.unpack_from(body)
    contents: list[bytes] = []
    offset = _PAGE.size
    while offset < len(body):
        if len(contents) == MAX_PAGE_MESSAGES:
            raise DecodeError("history", offset, "too many messages")
        content, offset = read_bytes(body, offset)
        if len(content) < OVERHEAD_BYTES:
            raise DecodeError("history", offset, "too short for an envelope")
        contents.append(content)
    if not contents and not is_last:
        raise DecodeError("history", offset, "only the last page may be empty")
    return HistoryPage(TopicId(topic_id), number, is_last, tuple(contents))
