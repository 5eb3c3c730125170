from __future__ import annotations

import base64
import struct
from collections import Counter
from contextlib import suppress
from ipaddress import ip_address

import dns.message
import dns.rdatatype
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from kits.calls import calls_of
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId, TopicId
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.local_record import (
    MARK,
    MAX_MESSAGE_BYTES,
    MAX_TAGS,
    MAX_WANTED,
    TAG_BYTES,
    LocalMessage,
    LocalRecord,
    decode,
    encode_goodbye,
    encode_question,
    encode_record,
    topic_tag,
)
from samples.wire_strategies import ip_literals

ME = EndpointId(bytes(range(32)))
TOPIC = TopicId(b"t" * 32)

addresses = st.builds(
    SocketAddr, ip_literals, st.sampled_from([1, 4433, 65_535])
)  # two ports: one per address family
records = st.builds(
    LocalRecord,
    st.binary(min_size=32, max_size=32).map(EndpointId),
    st.lists(addresses, min_size=1, max_size=8, unique=True).map(tuple),
    st.sampled_from([(), ("https://relay.example./",)]),
    st.none() | st.lists(st.binary(min_size=3, max_size=3), max_size=MAX_TAGS, unique=True).map(tuple),
)


@given(records)
def test_what_is_written_is_read(record: LocalRecord) -> None:
    data = encode_record(record)
    assert decode(data) == LocalMessage(records=(record,))
    assert MARK in data
    assert len(data) <= MAX_MESSAGE_BYTES


@given(records)
@settings(max_examples=30)
def test_dnspython_reads_the_same(record: LocalRecord) -> None:
    message = dns.message.from_wire(encode_record(record))
    instance = base64.b32encode(record.endpoint_id).decode().rstrip("=").lower() + "._irohv1._udp.local."
    pointer, *others = message.answer
    assert pointer.to_text() == f"_irohv1._udp.local. 120 IN PTR {instance}"
    assert {rrset.name.to_text() for rrset in others} == {instance}
    assert {rrset.ttl for rrset in others + message.additional} == {120}
    ports = {one.target: one.port for rrset in others if rrset.rdtype == dns.rdatatype.SRV for one in rrset}
    found = [(ip_address(one.address), ports[rrset.name]) for rrset in message.additional for one in rrset]
    assert Counter(found) == Counter((ip_address(host), port) for host, port in record.addresses)


# Captured from a real node: iroh-mdns-address-lookup 0.6.1, swarm-discovery 0.6.6, tests/peers/iroh-peer
# --mdns --bind 10.77.0.1:4433 --secret-hex 07..07.
RUST_QUESTION = "000000000001000000000000075f69726f687631045f756470056c6f63616c00000c0001"
RUST_RECORD = (
    "000084000000000200000001075f69726f687631045f756470056c6f63616c00000c000100000078003734356a666779"
    "79376374726a61767078766b623572676c776637676b756f35766f7832376878657363643376677366636732697761c0"
    "0cc02a0021000100000078004700000000115139356a66677979376374726a61767078766b623572676c776637676b75"
    "6f35766f78323768786573636433766773666367326977612d34343333056c6f63616c00c073000100010000007800040a4d0001"
)


def test_what_a_rust_node_says() -> None:
    seven = SecretKey(b"\x07" * 32).endpoint_id
    assert encode_question().hex() == RUST_QUESTION
    record = LocalRecord(seven, (SocketAddr("10.77.0.1", 4433),))
    assert decode(bytes.fromhex(RUST_RECORD)) == LocalMessage(records=(record,))


def test_a_question_and_a_goodbye() -> None:
    assert decode(encode_question()) == LocalMessage(is_question=True)
    assert decode(encode_goodbye(ME)) == LocalMessage(gone=(ME,))


def test_other_peoples_mdns_says_nothing() -> None:
    query = dns.message.make_query("_ipp._tcp.local", "PTR")
    assert decode(query.to_wire()) == LocalMessage()
    answer = dns.message.make_response(query)
    answer.answer.append(dns.rrset.from_text("_ipp._tcp.local.", 120, "IN", "PTR", "x._ipp._tcp.local."))
    assert decode(answer.to_wire()) == LocalMessage()


def test_a_tag_differs_by_endpoint_and_secret() -> None:
    others = [(None, EndpointId(bytes(32))), (b"", ME), (b"secret", ME)]
    tags = {topic_tag(TOPIC, secret, peer) for secret, peer in [(None, ME), *others]}
    assert len(tags) == 4
    assert all(len(tag) == TAG_BYTES for tag in tags)


@pytest.mark.parametrize("count", [MAX_TAGS - 1, MAX_TAGS, MAX_TAGS + 1])
def test_so_many_topics_are_shown(count: int) -> None:
    tags = tuple(number.to_bytes(3, "big") for number in range(count))
    record = LocalRecord(ME, (SocketAddr("10.0.0.1", 1),), (), tags)
    assert decode(encode_record(record)).records[0].topic_tags == tags[:MAX_TAGS]


@pytest.mark.parametrize("count", [MAX_WANTED - 1, MAX_WANTED, MAX_WANTED + 1])
def test_a_question_names_whom_it_looks_for_to_them_alone(count: int) -> None:
    wanted = [EndpointId(bytes([number]) * 32) for number in range(1, 1 + count)]
    question = decode(encode_question(wanted, b"abc"))
    assert question.is_question
    assert [question.wants(one) for one in wanted] == [number < MAX_WANTED for number in range(count)]
    assert not question.wants(ME)
    assert decode(encode_question([ME], b"abc")).wanted != decode(encode_question([ME], b"abd")).wanted
    assert not decode(encode_question()).wants(ME)


@pytest.mark.parametrize("tail", [b"", b"\xff" * 9, encode_question([EndpointId(bytes(32))])[12:]])
def test_whatever_follows_a_question_it_is_one(tail: bytes) -> None:
    data = bytearray(encode_question() + tail)
    data[11] = 1  # declares an additional record
    assert decode(bytes(data)) == LocalMessage(is_question=True)


@pytest.mark.parametrize(("size", "is_read"), [(1_471, True), (1_472, True), (1_473, False)])
def test_a_message_has_a_largest_size(size: int, is_read: bool) -> None:
    data = encode_question()
    data += bytes(size - len(data))
    if is_read:
        assert decode(data).is_question
    else:
        with pytest.raises(DecodeError):
            decode(data)


@pytest.mark.parametrize(("records", "is_read"), [(63, True), (64, True), (65, False)])
def test_a_message_has_a_largest_number_of_records(records: int, is_read: bool) -> None:
    data = (
        struct.pack(">6H", 0, 0x8400, 0, 0, 0, records)
        + (bytes(1) + struct.pack(">HHIH", 1, 1, 0, 0)) * records
    )
    if is_read:
        assert decode(data) == LocalMessage()
    else:
        with pytest.raises(DecodeError):
            decode(data)


@given(st.binary(max_size=300) | st.tuples(records, st.data()).map(lambda pair: pair))
@settings(max_examples=200)
def test_any_bytes_are_read_or_refused(given_bytes: object) -> None:
    if isinstance(given_bytes, tuple):
        record, data = given_bytes
        whole = bytearray(encode_record(record))
        for _ in range(3):
            whole[data.draw(st.integers(0, len(whole) - 1))] = data.draw(st.integers(0, 255))
        given_bytes = bytes(whole)
    with suppress(DecodeError):
        decode(given_bytes)


def hostile() -> list[bytes]:
    """Return messages that are expensive for a careless decoder."""
    label = b"\x3f" + b"a" * 63
    long_name = label * 3 + b"\x3d" + b"b" * 61 + b"\x00"
    pointed = b"\xc0\x0c" + struct.pack(">HHIH", 33, 1, 0, 8) + bytes(6) + b"\xc0\x0c"
    many_labels = b"\x01a" * 126 + b"\x00"
    empty_texts = b"\x00" + struct.pack(">HHIH", 16, 1, 0, 1_400) + bytes(1_400)
    services = b"".join(
        b"\xc0\x0c" + struct.pack(">HHIH", 33, 1, 0, 8) + bytes(6) + b"\xc0\x0c" for _ in range(31)
    )
    hosts = (b"\xc0\x0c" + struct.pack(">HHIH", 1, 1, 0, 4) + bytes(4)) * 32
    own = encode_record(LocalRecord(ME, tuple(SocketAddr(f"10.0.0.{n}", 1) for n in range(40))))
    return [
        struct.pack(">6H", 0, 0x8400, 0, 60, 0, 0) + (long_name + pointed[2:] + pointed * 59)[:1_460],
        struct.pack(">6H", 0, 0x8400, 0, 60, 0, 0) + (many_labels + pointed[2:] + pointed * 59)[:1_460],
        struct.pack(">6H", 0, 0x8400, 0, 1, 0, 0) + empty_texts,
        struct.pack(">6H", 0, 0x8400, 0, 32, 0, 32) + many_labels + pointed[2:] + services + hosts,
        own,
    ]


@pytest.mark.parametrize("number", range(len(hostile())))
def test_a_hostile_message_costs_little(number: int) -> None:
    data = hostile()[number]

    def attempt() -> None:
        with suppress(DecodeError):
            decode(data)

    attempt()  # It imports its library.
    assert calls_of(attempt) < 20 * len(data)  # The dearest takes 12 for each byte.
