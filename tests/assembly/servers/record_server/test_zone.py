from __future__ import annotations

import anyio
import pytest
from dns.rcode import Rcode

from kukuri_sidecar.assembly.servers.record_server.zone import ANSWERS_PER_S, Zone
from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.wire.base_n import encode_zbase32
from kukuri_sidecar.wire.dns_message import (
    FLAG_RESPONSE,
    FLAG_TRUNCATED,
    HEADER,
    RECORD,
    TYPE_TXT,
    decode_message,
)
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.pkarr import sign_packet
from samples.dns_queries import encode_question

pytestmark = pytest.mark.anyio

SECRET = SecretKey(bytes(32))
QUESTION = encode_question("elsewhere.example", 7)


async def flags(zone: Zone, host: str, *, by_udp: bool = True) -> int:
    answer = await zone.answer(QUESTION, host, by_udp)
    assert answer is not None
    return decode_message(answer).flags


async def test_forged_askers_get_little_and_true_ones_come_by_tcp(open_store) -> None:
    """Responses are larger than queries, so a forged source address must not turn us into an amplifier."""
    zone = Zone(open_store(None, wall_ms), ["a.example"])
    for _ in range(int(ANSWERS_PER_S)):
        assert await flags(zone, "192.0.2.1") & 0xF == Rcode.REFUSED
    assert await flags(zone, "192.0.2.1") & FLAG_TRUNCATED
    assert not await flags(zone, "192.0.2.1", by_udp=False) & FLAG_TRUNCATED
    assert not await flags(zone, "192.0.2.2") & FLAG_TRUNCATED
    await anyio.sleep(1 / ANSWERS_PER_S)
    assert not await flags(zone, "192.0.2.1") & FLAG_TRUNCATED


async def test_what_is_no_question_has_no_answer(open_store) -> None:
    zone = Zone(open_store(None, wall_ms), ["a.example"])
    assert await zone.answer(b"hello", "192.0.2.1", True) is None


@pytest.mark.parametrize(
    ("label", "text", "rcode"),
    [
        (b"x", b"\1a", Rcode.NOERROR),
        (b"x", b"", Rcode.NOERROR),  # a TXT record must contain a string, so there is no record
        (b"\xe9", b"\1a", Rcode.NOERROR),
        (b"\xe9.", b"\1a", Rcode.NXDOMAIN),
        (b"." * 63, b"\1a", Rcode.NXDOMAIN),
    ],
)
async def test_strange_records_of_strangers(open_store, label: bytes, text: bytes, rcode: Rcode) -> None:
    name = bytes([len(label)]) + label + b"\x34" + encode_zbase32(SECRET.endpoint_id).encode()
    record = name + b"\0" + RECORD.pack(TYPE_TXT, 1, 30, len(text)) + text
    store = open_store(None, wall_ms)
    store.put(sign_packet(SECRET, HEADER.pack(0, FLAG_RESPONSE, 0, 1, 0, 0) + record, 1))
    question = HEADER.pack(7, 0, 1, 0, 0, 0) + name + b"\1a\7example\0" + b"\0\x10\0\1"
    answer = await Zone(store, ["a.example"]).answer(question, "192.0.2.1", True)
    assert answer is not None
    assert HEADER.unpack_from(answer)[:4] == (7, 0x8400 | rcode, 1, int(bool(text) and not rcode))
