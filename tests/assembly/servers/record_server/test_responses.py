"""The form of the DNS server's responses."""

import struct
from contextlib import closing

import anyio
import dns.edns
import dns.flags
import dns.message
import dns.rcode
import pytest
from hypothesis import given
from hypothesis import strategies as st

from kukuri_sidecar.assembly.servers.record_server.store import PacketStore
from kukuri_sidecar.assembly.servers.record_server.zone import NO_TTL_S, Zone
from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.wire.base_n import encode_zbase32
from kukuri_sidecar.wire.dns_message import MAX_MESSAGE_BYTES, TxtRecord, encode_answer
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.pkarr import sign_packet

SECRET = SecretKey(bytes(32))
INNER = f"_iroh.{encode_zbase32(SECRET.endpoint_id)}"
ORIGIN = ".".join(["a" * 59] * 3)
NAME = f"{INNER}.{ORIGIN}"


def answer(query, *records, by_udp=True):
    with closing(PacketStore(None, wall_ms)) as store:
        store.put(sign_packet(SECRET, encode_answer([TxtRecord(INNER, 30, one) for one in records]), 1))
        return anyio.run(Zone(store, [ORIGIN]).answer, query, "192.0.2.1", by_udp)


def test_the_question_comes_back_as_it_was_written_and_records_keep_their_order():
    """Resolvers mix upper and lower case and expect the same in the response (draft-vixie-dnsext-dns0x20)."""
    asked = dns.message.make_query(NAME.title(), "TXT")
    records = [(b"relay=x", b"y"), *((b"%d" % number,) for number in range(8))]
    data = answer(asked.to_wire(), *records)
    parsed = dns.message.from_wire(data)
    assert asked.is_response(parsed)
    assert parsed.question[0].name.to_text() == f"{NAME.title()}."
    assert [rdata.strings for rdata in parsed.answer[0]] == records
    assert parsed.flags & dns.flags.AA
    assert (parsed.authority, parsed.edns) == ([], -1)
    assert data.lower().count(b"_iroh") == 1


@pytest.mark.parametrize(("name", "rcode"), [(NAME, dns.rcode.NOERROR), (f"x.{ORIGIN}", dns.rcode.NXDOMAIN)])
def test_a_no_says_how_long_it_may_be_remembered(name, rcode):
    asked = dns.message.make_query(name, "A", use_edns=0, pad=128)
    parsed = dns.message.from_wire(answer(asked.to_wire(), (b"x",)))
    assert asked.is_response(parsed)
    assert parsed.rcode() == rcode
    (soa,) = parsed.authority
    assert (soa.name.to_text(), soa.ttl, soa[0].minimum) == (f"{ORIGIN}.", NO_TTL_S, NO_TTL_S)
    assert soa[0].rname.to_text() == f"hostmaster.{ORIGIN}."
    assert (parsed.edns, parsed.payload, list(parsed.options)) == (0, MAX_MESSAGE_BYTES, [])


def test_what_is_not_ours_has_no_authority():
    parsed = dns.message.from_wire(answer(dns.message.make_query("a.b", "TXT").to_wire()))
    assert (parsed.rcode(), parsed.authority, parsed.flags & dns.flags.AA) == (dns.rcode.REFUSED, [], 0)


@pytest.mark.parametrize("over", [-1, 0, 1])
@pytest.mark.parametrize(("payload", "limit"), [(None, 512), (100, 512), (700, 700), (1_100, 1_100)])
def test_an_answer_that_does_not_fit_is_truncated(payload, limit, over):
    query = dns.message.make_query(NAME, "TXT", payload=payload).to_wire()
    whole, rest = divmod(limit + over - len(answer(query, (b"",))), 256)
    strings = (*[bytes(255)] * whole, bytes(rest))
    parsed = dns.message.from_wire(answer(query, strings))
    assert (bool(parsed.flags & dns.flags.TC), bool(parsed.answer)) == (over > 0, over <= 0)
    assert len(answer(query, strings, by_udp=False)) == limit + over


@pytest.mark.parametrize(
    "data",
    [
        b"",
        bytes(11),
        bytes(12),
        struct.pack(">HHHHHH", 1, 0x8000, 1, 0, 0, 0) + b"\x01a\x00\x00\x10\x00\x01",  # a response
        struct.pack(">HHHHHH", 1, 0x2800, 1, 0, 0, 0) + b"\x01a\x00\x00\x10\x00\x01",  # an update
        struct.pack(">HHHHHH", 1, 0, 2, 0, 0, 0) + b"\x01a\x00\x00\x10\x00\x01" * 2,
        struct.pack(">HHHHHH", 1, 0, 1, 0, 0, 0) + b"\x01a\x00\x00\x10\x00\x03",  # class CHAOS
        struct.pack(">HHHHHH", 1, 0, 1, 0, 0, 0) + b"\x01a\x00\x00\x10\x00",
        struct.pack(">HHHHHH", 1, 0, 1, 0, 0, 1) + b"\x01a\x00\x00\x10\x00\x01",
        struct.pack(">HHHHHH", 1, 0, 1, 1, 0, 0) + b"\x01a\x00\x00\x10\x00\x01" + bytes(11),
        bytes(MAX_MESSAGE_BYTES + 1),
    ],
)
def test_what_gets_no_response(data):
    assert answer(data) is None


@pytest.mark.parametrize("count", [1, 2, 3])
def test_a_query_has_at_most_two_additional_records(count):
    query = struct.pack(">HHHHHH", 1, 0, 1, 0, 0, count) + b"\x01a\x00\x00\x10\x00\x01" + bytes(11) * count
    assert (answer(query) is None) == (count > 2)


def test_edns_options_are_not_read():
    broken_subnet = dns.edns.GenericOption(8, b"x")
    asked = dns.message.make_query(NAME, "TXT", options=[broken_subnet])
    assert dns.message.from_wire(answer(asked.to_wire(), (b"x",))).answer


@given(st.lists(st.binary(min_size=1, max_size=12), max_size=4), st.integers(0, 65_535), st.booleans())
def test_every_question_is_answered(labels, type_, is_ours):
    labels += NAME.encode().split(b".")[1:] if is_ours else []
    name = b"".join(bytes([len(label)]) + label for label in labels) + b"\0"
    question = name + struct.pack(">HH", type_, 1)
    data = answer(struct.pack(">HHHHHH", 1, 0, 1, 0, 0, 0) + question, (b"x",))
    assert data[12:].startswith(question) if len(name) <= 255 else data is None
