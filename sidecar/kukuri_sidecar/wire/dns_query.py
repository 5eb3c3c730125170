"""Codec for DNS queries and for the responses of our DNS server (RFC 1035, RFC 6891).

The server serves TXT records. A response echoes the question section byte for byte, because clients compare
it with their query.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from enum import IntEnum
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.dns_message import (
    CLASS_IN,
    FLAG_RESPONSE,
    FLAG_TRUNCATED,
    HEADER,
    MAX_LABEL_BYTES,
    MAX_MESSAGE_BYTES,
    RECORD,
    TYPE_TXT,
    Reader,
    TxtRecord,
    write_name,
    write_txt,
)

PLAIN_BYTES = 512  # RFC 1035 section 4.2.1: the largest UDP answer to a client without EDNS
ANY = 255
SOA = 6

_AUTHORITATIVE, _RECURSION_DESIRED = 0x0400, 0x0100
_OPCODE_MASK = 0x7800
_OPT = 41
_QUESTION_TAIL = struct.Struct(">HH")  # the fields after a question's name: type, class
# The numeric fields of an SOA record: serial, refresh, retry, expire, minimum.
_TIMES = struct.Struct(">IIIII")


class Rcode(IntEnum):
    """DNS response codes."""

    NO_ERROR = 0
    FORMAT_ERROR = 1
    SERVER_FAILURE = 2
    NAME_ERROR = 3  # also known as NXDOMAIN
    NOT_IMPLEMENTED = 4
    REFUSED = 5


class Question(NamedTuple):
    """A parsed DNS query that our server received."""

    id: int
    flags: int
    name: str
    """The queried name, in lower case and without a final dot."""
    type: int
    section: bytes
    """The raw question section. The response echoes these bytes to preserve the client's letter case."""
    max_bytes: int
    """The largest UDP answer that the client accepts."""
    has_edns: bool


def encode_question(name: str, id: int, type_: int = TYPE_TXT) -> bytes:
    """Encode a recursive query for ``name`` that accepts answers of up to 1,232 bytes (EDNS)."""
    out = bytearray(HEADER.pack(id, _RECURSION_DESIRED, 1, 0, 0, 1))
    write_name(out, name, {})
    return bytes(out + _QUESTION_TAIL.pack(type_, CLASS_IN) + _opt())


def decode_question(data: bytes) -> Question:
    """Parse a client's DNS query.

    Raises DecodeError("dns") unless the query has exactly one question, of class IN or ANY.
    """
    if not HEADER.size <= len(data) <= MAX_MESSAGE_BYTES:
        raise DecodeError("dns", len(data), "no question has this size")
    id_, flags, questions, answers, authorities, additional = HEADER.unpack_from(data)
    if flags & (FLAG_RESPONSE | _OPCODE_MASK) or (questions, answers, authorities) != (1, 0, 0):
        raise DecodeError("dns", 2, "no plain question")
    reader = Reader(data)
    name = reader.name()
    at = HEADER.size
    while length := data[at]:
        if length > MAX_LABEL_BYTES:
            # Reject compression pointers. Here they could point only into the header, and our response
            # repeats the question under a different header.
            raise DecodeError("dns", at, "a question has no pointers")
        at += 1 + length
    type_, class_ = _QUESTION_TAIL.unpack(reader.take(_QUESTION_TAIL.size))
    section = data[HEADER.size : reader.at]
    if class_ not in (CLASS_IN, ANY):
        raise DecodeError("dns", reader.at, "not of class IN")
    max_bytes, has_edns = PLAIN_BYTES, False
    # Find the EDNS OPT record in the additional section. Read up to two records, because the section may also
    # hold a signature record, such as TSIG.
    for _ in range(min(additional, 2)):
        reader.name()
        record_type, size, _, data_bytes = RECORD.unpack(reader.take(RECORD.size))
        reader.take(data_bytes)
        if record_type == _OPT:
            max_bytes, has_edns = min(max(size, PLAIN_BYTES), MAX_MESSAGE_BYTES), True
    return Question(id_, flags, name, type_, section, max_bytes, has_edns)


def encode_answer_to(
    question: Question,
    records: Sequence[TxtRecord] = (),
    *,
    rcode: Rcode = Rcode.NO_ERROR,
    zone: str | None = None,
    zone_ttl_s: int = 0,
    by_udp: bool = True,
) -> bytes:
    """Encode the response to a DNS query.

    ``zone`` is the zone for which this server is authoritative. An empty response includes that zone's SOA
    record (RFC 2308). A response that exceeds the client's UDP size limit loses its records and gets the TC
    flag.
    """
    flags = FLAG_RESPONSE | question.flags & _RECURSION_DESIRED | rcode
    flags |= _AUTHORITATIVE if zone is not None else 0
    body = bytearray(HEADER.size) + question.section
    written = _names_in(question)
    counts = [len(records), 0]
    for record in records:
        write_txt(body, record, written)
    if zone is not None and not records:
        _write_soa(body, zone, zone_ttl_s, written)
        counts = [1, 0] if (question.name, question.type) == (zone, SOA) else [0, 1]
    extra = _opt() if question.has_edns else b""
    if by_udp and len(body) + len(extra) > question.max_bytes:
        return encode_truncated(question)
    HEADER.pack_into(body, 0, question.id, flags, 1, *counts, int(question.has_edns))
    return bytes(body + extra)


def encode_truncated(question: Question) -> bytes:
    """Return a truncated answer, after which the client repeats its query by TCP."""
    flags = FLAG_RESPONSE | FLAG_TRUNCATED | question.flags & _RECURSION_DESIRED
    header = HEADER.pack(question.id, flags, 1, 0, 0, int(question.has_edns))
    return header + question.section + (_opt() if question.has_edns else b"")


def _write_soa(out: bytearray, zone: str, ttl_s: int, written: dict[str, int]) -> None:
    """Append the SOA record, whose last field is the TTL of negative answers."""
    write_name(out, zone, written)
    data_at = len(out) + RECORD.size
    out += bytes(RECORD.size)
    # Use the zone's name as a dummy MNAME (primary server), because we do not support zone transfers.
    write_name(out, zone, written)
    write_name(out, f"hostmaster.{zone}", written)
    out += _TIMES.pack(1, 3600, 600, 86_400, ttl_s)
    RECORD.pack_into(out, data_at - RECORD.size, SOA, CLASS_IN, ttl_s, len(out) - data_at)


def _names_in(question: Question) -> dict[str, int]:
    """Return a name compression table with the offset of each suffix of the queried name.

    Our parser escapes a dot inside a label with a backslash. Such a name would yield wrong offsets, so it
    gets an empty table.
    """
    if "\\" in question.name or not question.name:
        return {}
    written, at = {}, HEADER.size
    labels = question.name.split(".")
    for index, label in enumerate(labels):
        written[".".join(labels[index:])] = at
        at += len(label) + 1
    return written


def _opt() -> bytes:
    return b"\x00" + RECORD.pack(_OPT, MAX_MESSAGE_BYTES, 0, 0)
