"""The bound on hostile DNS messages, and a codec for the TXT records of pkarr and mDNS.

Every node uses pkarr or mDNS from its start, when dnspython would not fit into the memory budget.

Limits against hostile messages: 1,232 bytes, 64 records, 16 strings per TXT, 8 compression pointers per name,
which must point backwards, and 4 KiB of expanded names and texts.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from typing import NamedTuple

from kukuri_sidecar.errors import DecodeError, LocalProtocolError

# The largest message that avoids IP fragmentation (DNS flag day 2020). pkarr needs only 1,000 bytes.
MAX_MESSAGE_BYTES = 1_232
MAX_RECORDS = 64
MAX_TXT_STRINGS = 16
MAX_JUMPS = 8
MAX_EXPANDED_BYTES = 4_096
# This limit on a name includes its label length bytes and the root label (RFC 1035 section 3.1).
MAX_NAME_BYTES = 255
MAX_LABEL_BYTES = 63
MAX_STRING_BYTES = 255

TYPE_A, TYPE_TXT, TYPE_AAAA, _TYPE_OPT = 1, 16, 28, 41
CLASS_IN = 1
FLAG_RESPONSE = 0x8000
FLAG_TRUNCATED = 0x0200
_OPCODE_MASK = 0x7800

HEADER = struct.Struct(">HHHHHH")
RECORD = struct.Struct(">HHIH")  # the fixed fields of a resource record: type, class, TTL, data length
_OPTION = struct.Struct(">HH")  # the head of an EDNS option: code, length
_QUESTION_TAIL_BYTES = 4
_POINTER = 0xC0
_MAX_POINTER = 0x3FFF


class TxtRecord(NamedTuple):
    """One TXT record of class IN; ``name`` is lower case, without a final dot."""

    name: str
    ttl_s: int
    strings: tuple[bytes, ...]


class RecordHead(NamedTuple):
    """The header of a DNS resource record; ``size`` is the length of the data that follows it."""

    name: str
    type: int
    class_: int
    ttl_s: int
    size: int


class DnsMessage(NamedTuple):
    """A parsed DNS message, with the TXT records among its answers."""

    id: int
    flags: int
    records: tuple[TxtRecord, ...]


def encode_answer(records: Sequence[TxtRecord], id: int = 0, flags: int = FLAG_RESPONSE) -> bytes:
    """Return a response with ``records``. Repeated names are compressed.

    Raises LocalProtocolError for names and strings that DNS cannot carry.
    """
    out = bytearray(HEADER.pack(id, flags, 0, len(records), 0, 0))
    written: dict[str, int] = {}
    for record in records:
        write_txt(out, record, written)
    return bytes(out)


def decode_message(data: bytes) -> DnsMessage:
    """Parse a DNS message, ignoring its records if the TC flag is set. Raises DecodeError("dns")."""
    reader, (id_, flags, _, answers, _, _) = _after_questions(data)
    records = [reader.record() for _ in range(0 if flags & FLAG_TRUNCATED else answers)]
    return DnsMessage(id_, flags, tuple(filter(None, records)))


def bound_message(data: bytes) -> bytes:
    """Check a message against the limits, and return it in a form that is cheap for dnspython to parse.

    A response keeps only its answers. Records that we do not use get type and class 0, because dnspython
    would expand the names in them and remember each new type and class for ever.
    Raises DecodeError("dns").
    """
    reader, (_, flags, _, answers, authorities, additional) = _after_questions(data)
    if flags & _OPCODE_MASK:
        raise DecodeError("dns", 2, "no query or response")
    out = bytearray(data)
    if flags & FLAG_RESPONSE:
        out[8:12], authorities, additional = bytes(4), 0, 0
        if flags & FLAG_TRUNCATED:
            out[6:8], answers = bytes(2), 0
    if answers + authorities + additional > MAX_RECORDS:
        raise DecodeError("dns", 6, f"more than {MAX_RECORDS} records")
    for index in range(answers + authorities + additional):
        _, type_, class_, _, size = reader.head()
        type_at = reader.at - RECORD.size
        if (type_, class_) == (TYPE_TXT, CLASS_IN) and size:
            reader.strings(size)
            continue
        reader.take(size)
        if type_ == _TYPE_OPT and index >= answers + authorities:
            if size >= _OPTION.size:  # One unknown EDNS option covers all others, of which we use none.
                _OPTION.pack_into(out, reader.at - size, 0, size - _OPTION.size)
        elif class_ != CLASS_IN or (type_, size) not in ((TYPE_A, 4), (TYPE_AAAA, 16)):
            out[type_at : type_at + 4] = bytes(4)
    # A name may point at the changed bytes, so check the result too.
    return bound_message(bytes(out)) if out != data else data[: reader.at]


def _after_questions(data: bytes) -> tuple[Reader, tuple[int, ...]]:
    """Return a reader at the first record, and the fields of the header."""
    if len(data) > MAX_MESSAGE_BYTES:
        raise DecodeError("dns", MAX_MESSAGE_BYTES, f"more than {MAX_MESSAGE_BYTES} bytes")
    if len(data) < HEADER.size:
        raise DecodeError("dns", len(data), "ends inside the header")
    _, _, questions, answers, _, _ = header = HEADER.unpack_from(data)
    if questions + answers > MAX_RECORDS:
        raise DecodeError("dns", 4, f"more than {MAX_RECORDS} records")
    reader = Reader(data)
    for _ in range(questions):
        reader.name()
        reader.take(_QUESTION_TAIL_BYTES)
    return reader, header


def write_txt(out: bytearray, record: TxtRecord, written: dict[str, int]) -> None:
    """Append a TXT record to ``out``, updating the name compression table ``written`` (name -> offset)."""
    name, ttl_s, strings = record
    if not strings or any(len(string) > MAX_STRING_BYTES for string in strings):
        raise LocalProtocolError(f"TXT strings of {[len(string) for string in strings]} bytes")
    write_name(out, name, written)
    data = b"".join(bytes((len(string),)) + string for string in strings)
    out += RECORD.pack(TYPE_TXT, CLASS_IN, ttl_s, len(data)) + data


def write_name(out: bytearray, name: str, written: dict[str, int]) -> None:
    """Append a domain name to ``out``, using DNS name compression.

    ``written`` holds the offsets of the name suffixes that are already in the message.
    """
    labels = name.split(".")
    if sum(len(label) + 1 for label in labels) + 1 > MAX_NAME_BYTES:
        raise LocalProtocolError(f"DNS name of {len(name)} characters")
    for i, label in enumerate(labels):
        suffix = ".".join(labels[i:])
        if suffix in written:
            out += (_POINTER << 8 | written[suffix]).to_bytes(2, "big")
            return
        if len(out) <= _MAX_POINTER:
            written[suffix] = len(out)
        if not 1 <= len(label) <= MAX_LABEL_BYTES or not label.isascii():
            raise LocalProtocolError(f"no DNS label: {label!r}")
        out += bytes((len(label),)) + label.encode("ascii")
    out.append(0)


class Reader:
    """Reads a message from front to back. All methods raise DecodeError("dns").

    After decompression, all names and TXT strings of a message may total at most ``MAX_EXPANDED_BYTES``.
    """

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = HEADER.size
        self._left = MAX_EXPANDED_BYTES

    @property
    def at(self) -> int:
        """The offset of the next byte."""
        return self._at

    def take(self, size: int) -> bytes:
        """Return the next ``size`` bytes."""
        end = self._at + size
        if end > len(self._data):
            raise DecodeError("dns", len(self._data), f"{size} bytes expected from byte {self._at}")
        taken = self._data[self._at : end]
        self._at = end
        return taken

    def head(self) -> RecordHead:
        """Read the header of a resource record, stopping before its data."""
        return RecordHead(self.name(), *RECORD.unpack(self.take(RECORD.size)))

    def record(self) -> TxtRecord | None:
        """Read one record; return None unless it is a TXT record of class IN."""
        name, type_, class_, ttl_s, size = self.head()
        if (type_, class_) != (TYPE_TXT, CLASS_IN):
            self.take(size)
            return None
        return TxtRecord(name, ttl_s, self.strings(size))

    def strings(self, size: int) -> tuple[bytes, ...]:
        """Read the strings of a TXT record of ``size`` bytes."""
        start = self._at
        data = self.take(size)
        self._spend(size)
        strings: list[bytes] = []
        at = 0
        while at < size:
            end = at + 1 + data[at]
            if end > size or len(strings) == MAX_TXT_STRINGS:
                raise DecodeError("dns", start + at, "TXT strings do not fit")
            strings.append(data[at + 1 : end])
            at = end
        return tuple(strings)

    def inner_name(self, size: int) -> str:
        """Read the domain name at the end of a record's RDATA. The name must take exactly ``size`` bytes."""
        end = self._at + size
        name = self.name()
        if self._at != end:
            raise DecodeError("dns", self._at, "the name does not fill the data")
        return name

    def name(self) -> str:
        """Read a name and follow its compression pointers.

        The next read starts after the first pointer, or after the root label if there is no pointer.
        """
        labels: list[str] = []
        size, jumps, resume = 1, 0, None
        limit = self._at  # pointers must point backwards, which rules out loops
        while (length := self.take(1)[0]) != 0:
            at = self._at - 1
            if length >= _POINTER:
                target = (length & ~_POINTER) << 8 | self.take(1)[0]
                jumps += 1
                if target >= limit or jumps > MAX_JUMPS:
                    raise DecodeError("dns", at, "a pointer forwards, or too many")
                resume = self._at if resume is None else resume
                self._at = limit = target
                continue
            size += length + 1
            if length > MAX_LABEL_BYTES or size > MAX_NAME_BYTES:
                raise DecodeError("dns", at, "label or name too long")
            # Escape dots inside a label, so that they are not mistaken for label separators.
            labels.append(self.take(length).decode("latin-1").lower().replace(".", "\\."))
        self._spend(size)
        if resume is not None:
            self._at = resume
        return ".".join(labels)

    def _spend(self, size: int) -> None:
        self._left -= size
        if self._left < 0:
            raise DecodeError("dns", self._at, f"expands to more than {MAX_EXPANDED_BYTES} bytes")
