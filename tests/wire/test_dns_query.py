from __future__ import annotations

import struct

import dns.flags
import dns.message
import dns.rcode
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.dns_message import MAX_MESSAGE_BYTES, TxtRecord, decode_message
from kukuri_sidecar.wire.dns_query import (
    PLAIN_BYTES,
    Rcode,
    decode_question,
    encode_answer_to,
    encode_question,
)

NAME = "_iroh.key.example"
ZONE = "example"


def test_dnspython_reads_our_question() -> None:
    parsed = dns.message.from_wire(encode_question(NAME, 7))
    assert parsed.id == 7
    assert parsed.question[0].to_text() == f"{NAME}. IN TXT"
    assert parsed.payload == MAX_MESSAGE_BYTES
    assert parsed.flags == dns.flags.RD


def test_our_own_question_is_read() -> None:
    question = decode_question(encode_question(NAME, 7))
    assert (question.id, question.name, question.type) == (7, NAME, 16)
    assert (question.max_bytes, question.has_edns) == (MAX_MESSAGE_BYTES, True)


def test_the_question_comes_back_as_it_was_written() -> None:
    """Resolvers mix upper and lower case and expect the same in the response (draft-vixie-dnsext-dns0x20)."""
    asked = dns.message.make_query("_IrOh.KEY.eXample", "TXT")
    records = [TxtRecord(NAME, 30, (b"addr=127.0.0.1:1",)), TxtRecord(NAME, 30, (b"relay=x", b"y"))]
    answer = encode_answer_to(decode_question(asked.to_wire()), records, zone=ZONE)
    parsed = dns.message.from_wire(answer)
    assert asked.is_response(parsed)
    assert parsed.question[0].name.to_text() == "_IrOh.KEY.eXample."
    assert {rdata.strings for rdata in parsed.answer[0]} == {(b"addr=127.0.0.1:1",), (b"relay=x", b"y")}
    assert parsed.flags & dns.flags.AA
    assert not parsed.authority
    assert answer.lower().count(b"\x07example") == 1
    assert decode_message(answer).question == NAME


@pytest.mark.parametrize("rcode", [Rcode.NO_ERROR, Rcode.NAME_ERROR])
def test_a_no_says_how_long_it_may_be_remembered(rcode: Rcode) -> None:
    asked = dns.message.make_query(NAME, "A", use_edns=0)
    question = decode_question(asked.to_wire())
    parsed = dns.message.from_wire(encode_answer_to(question, rcode=rcode, zone=ZONE, zone_ttl_s=9))
    assert asked.is_response(parsed)
    assert parsed.rcode() == dns.rcode.from_text(
        rcode.name.replace("NAME_ERROR", "NXDOMAIN").replace("_", "")
    )
    (soa,) = parsed.authority
    assert (soa.name.to_text(), soa.ttl, soa[0].minimum) == ("example.", 9, 9)
    assert soa[0].rname.to_text() == "hostmaster.example."
    assert parsed.edns == 0


def test_what_is_not_ours_has_no_authority() -> None:
    question = decode_question(encode_question("a.b", 1))
    parsed = dns.message.from_wire(encode_answer_to(question, rcode=Rcode.REFUSED))
    assert (parsed.rcode(), parsed.authority, parsed.flags & dns.flags.AA) == (dns.rcode.REFUSED, [], 0)


@pytest.mark.parametrize(("over", "fits"), [(-1, True), (0, True), (1, False)])
@pytest.mark.parametrize("limit", [PLAIN_BYTES, 700, MAX_MESSAGE_BYTES])
def test_an_answer_that_does_not_fit_is_truncated(limit: int, over: int, fits: bool) -> None:
    payload = None if limit == PLAIN_BYTES else limit
    asked = dns.message.make_query(NAME, "TXT", use_edns=payload is not None, payload=payload or 0)
    question = decode_question(asked.to_wire())
    assert question.max_bytes == limit
    rest = limit - len(encode_answer_to(question, [TxtRecord(NAME, 1, (b"",))], zone=ZONE)) + over
    strings = tuple(bytes(min(255, rest - at)) for at in range(0, rest, 256))
    size = sum(len(string) + 1 for string in strings) - 1
    strings = (*strings[:-1], strings[-1] + bytes(rest - size))
    answer = encode_answer_to(question, [TxtRecord(NAME, 1, strings)], zone=ZONE)
    parsed = dns.message.from_wire(answer)
    assert bool(parsed.flags & dns.flags.TC) is not fits
    assert bool(parsed.answer) is fits
    assert (len(answer) == limit + over) is fits
    assert encode_answer_to(question, [TxtRecord(NAME, 1, strings)], by_udp=False)[6:8] == b"\0\x01"


@pytest.mark.parametrize(
    "data",
    [
        b"",
        bytes(11),
        struct.pack(">HHHHHH", 1, 0x8000, 1, 0, 0, 0) + b"\x01a\x00\x00\x10\x00\x01",  # a response
        struct.pack(">HHHHHH", 1, 0x2800, 1, 0, 0, 0) + b"\x01a\x00\x00\x10\x00\x01",  # an update
        struct.pack(">HHHHHH", 1, 0, 2, 0, 0, 0) + b"\x01a\x00\x00\x10\x00\x01" * 2,
        struct.pack(">HHHHHH", 1, 0, 1, 0, 0, 0) + b"\x01a\x00\x00\x10\x00\x03",  # class CHAOS
        struct.pack(">HHHHHH", 1, 0, 1, 0, 0, 0) + b"\x01a\x00\x00\x10\x00",
        # A pointer into the header.
        struct.pack(">HHHHHH", 1, 0, 1, 0, 0, 0) + b"\x01a\xc0\x04\x00\x10\x00\x01",
        struct.pack(">HHHHHH", 1, 0, 1, 0, 0, 1) + b"\x01a\x00\x00\x10\x00\x01",
        bytes(MAX_MESSAGE_BYTES + 1),
    ],
)
def test_what_is_refused(data: bytes) -> None:
    with pytest.raises(DecodeError, match="dns"):
        decode_question(data)


@given(st.binary(max_size=80))
def test_every_question_that_is_read_can_be_answered(tail: bytes) -> None:
    data = struct.pack(">HHHHHH", 1, 0, 1, 0, 0, 0) + tail
    try:
        question = decode_question(data)
    except DecodeError:
        return
    answer = encode_answer_to(question, rcode=Rcode.REFUSED)
    assert answer[12:] == question.section
