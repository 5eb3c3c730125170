"""`kukuri-sidecar serve pkarr-relay` and `serve dns` as processes, tested with third-party clients."""

from __future__ import annotations

import http.client
import os
import socket
import subprocess
from collections.abc import AsyncIterator
from pathlib import Path
from time import time_ns

import dns.flags
import dns.message
import dns.query
import dns.rcode
import dns.rdatatype
import pytest
from anyio import to_thread

from kukuri_sidecar.assembly.servers.record_server.server import check_options
from kukuri_sidecar.assembly.servers.record_server.store import MAX_PACKETS
from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.node.config.meaning import MAX_ORIGIN_CHARS
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.base_n import encode_zbase32
from kukuri_sidecar.wire.dns_message import TxtRecord, encode_answer
from kukuri_sidecar.wire.endpoint_info import EndpointData, sign_endpoint_data
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.pkarr import SignedPacket, sign_packet
from peers.serve import Served, serving
from peers.sidecar import ROOT, command

pytestmark = pytest.mark.anyio

ANSWER_S = 20.0
THEIRS = SecretKey(b"t" * 32)
Z32 = encode_zbase32(THEIRS.endpoint_id)


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


def packet(secret: SecretKey = THEIRS, count: int = 1, timestamp_us: int | None = None) -> SignedPacket:
    data = EndpointData(tuple(SocketAddr("192.0.2.1", port) for port in range(1, count + 1)))
    return sign_endpoint_data(secret, data, timestamp_us or time_ns() // 1000)


class Asker:
    """A relay with its DNS server, queried from threads."""

    def __init__(self, served: Served) -> None:
        self.http = served.line["addresses"][0]
        self.dns = served.line["dns_addresses"][0]

    async def request(
        self, method: str, path: str, body: bytes = b"", **headers: str
    ) -> tuple[int, dict[str, str], bytes]:
        def ask() -> tuple[int, dict[str, str], bytes]:
            connection = http.client.HTTPConnection(self.http, timeout=ANSWER_S)
            fields = {name.replace("_", "-"): value for name, value in headers.items()}
            connection.request(method, path, body or None, fields)
            answer = connection.getresponse()
            result = answer.status, {k.lower(): v for k, v in answer.getheaders()}, answer.read()
            connection.close()
            return result

        return await to_thread.run_sync(ask)

    async def put(self, one: SignedPacket, **headers: str) -> int:
        body = one.to_relay_payload()
        return (await self.request("PUT", f"/{encode_zbase32(one.public_key)}", body, **headers))[0]

    async def look_up(self, name: str, kind: str = "TXT", *, tcp: bool = False) -> dns.message.Message:
        host, _, port = self.dns.rpartition(":")
        question = dns.message.make_query(name, kind)

        def ask() -> dns.message.Message:
            query = dns.query.tcp if tcp else dns.query.udp
            return query(question, host, ANSWER_S, port=int(port))

        return await to_thread.run_sync(ask)


@pytest.fixture
async def asker() -> AsyncIterator[Asker]:
    async with serving(
        "pkarr-relay", "--dns", "127.0.0.1:0", "--origin", "a.example", "b.example."
    ) as served:
        yield Asker(served)


async def test_what_was_put_is_given_out(asker: Asker) -> None:
    one = packet()
    assert (await asker.request("GET", f"/{Z32}"))[0] == 404
    assert await asker.put(one) == 204
    for path in (f"/{Z32}", f"/pkarr/{Z32}", f"/{Z32}?policy=cache_first"):
        status, headers, body = await asker.request("GET", path)
        assert (status, body) == (200, one.to_relay_payload())
        assert headers["access-control-allow-origin"] == "*"
        assert headers["cache-control"] == "public, max-age=30"
    status, headers, body = await asker.request("GET", f"/{Z32}", if_modified_since=headers["last-modified"])
    assert status == 200, "a packet of the same second may be a newer one"
    status, _, body = await asker.request("GET", f"/{Z32}", if_modified_since="Fri, 31 Dec 2999 23:59:59 GMT")
    assert (status, body) == (304, b"")


async def test_an_older_packet_is_dropped_politely(asker: Asker) -> None:
    """Like iroh-dns-server, it reports success.

    With If-Match the writer gets an error (the relay specification of pkarr).
    """
    new, old = packet(timestamp_us=2_000_000), packet(count=2, timestamp_us=1_000_000)
    assert [await asker.put(new), await asker.put(old)] == [204, 204]
    assert (await asker.request("GET", f"/{Z32}"))[2] == new.to_relay_payload()
    later = packet(timestamp_us=3_000_000)
    assert await asker.put(later, if_match="1999999") == 412
    assert await asker.put(later, if_match="2000000") == 204


async def test_what_the_relay_refuses(asker: Asker) -> None:
    one = packet()
    forged = one._replace(signature=bytes(64))
    junk = sign_packet(THEIRS, b"no DNS message", 5)
    assert [await asker.put(forged), await asker.put(junk), await asker.put(one, if_match="x")] == [400] * 3
    assert await asker.put(one, if_match="9" * 5_000) == 400
    assert (await asker.request("PUT", "/nokey", one.to_relay_payload()))[0] == 400
    assert (await asker.request("PUT", f"/{Z32}", bytes(1_072)))[0] == 400
    assert (await asker.request("PUT", f"/{Z32}", bytes(1_073)))[0] == 413
    assert (await asker.request("DELETE", f"/{Z32}"))[0] == 405
    assert (await asker.request("OPTIONS", f"/{Z32}"))[1][
        "access-control-allow-methods"
    ] == "GET, PUT, OPTIONS"
    assert (await asker.request("GET", "/"))[0] == 200
    assert (await asker.request("GET", f"/{Z32}", x=bytes(9_000).hex()))[0] == 431


async def test_who_writes_too_much_is_told_when_to_come_again() -> None:
    async with serving("pkarr-relay", "--dns", "127.0.0.1:0", "--puts-per-s", "1") as served:
        asker, one = Asker(served), packet()
        answers = [
            await asker.request("PUT", f"/{Z32}", one.to_relay_payload()) for _ in range(2)
        ]  # the burst
        assert [status for status, *_ in answers] == [204, 204]
        while (answer := await asker.request("PUT", f"/{Z32}", one.to_relay_payload()))[0] == 204:
            pass  # a busy machine is slow enough to stay within the rate
        assert (answer[0], answer[1]["retry-after"]) == (429, "1")
        assert (await asker.request("GET", f"/{Z32}"))[0] == 200


async def test_records_are_found_by_dns(asker: Asker) -> None:
    await asker.put(packet(count=2))
    for origin in ("a.example", "B.example"):
        answer = await asker.look_up(f"_iroh.{Z32}.{origin}")
        texts = sorted(rdata.strings[0].decode() for rdata in answer.answer[0])
        assert texts == ["addr=192.0.2.1:1", "addr=192.0.2.1:2"]
        assert (answer.answer[0].ttl, answer.flags & dns.flags.AA) == (30, dns.flags.AA)
    assert (await asker.look_up(f"_iroh.{Z32}.a.example", tcp=True)).answer == answer_of(answer, "a.example")


def answer_of(answer: dns.message.Message, origin: str) -> list[object]:
    """Return the same answer for another origin."""
    name = dns.name.from_text(f"_iroh.{Z32}.{origin}")
    (rrset,) = answer.answer
    same = rrset.copy()
    same.name = name
    return [same]


async def test_a_no_is_exact_so_that_resolvers_go_on(asker: Asker) -> None:
    """RFC 8020: NXDOMAIN for a name covers everything below it.

    A short TTL lets new records be found soon.
    """
    stranger = encode_zbase32(SecretKey(b"s" * 32).endpoint_id)
    await asker.put(packet())
    expected = {
        (f"_iroh.{Z32}.a.example", "A"): dns.rcode.NOERROR,
        (f"{Z32}.a.example", "NS"): dns.rcode.NOERROR,
        ("a.example", "NS"): dns.rcode.NOERROR,
        (f"other.{Z32}.a.example", "TXT"): dns.rcode.NXDOMAIN,
        (f"_iroh.{stranger}.a.example", "TXT"): dns.rcode.NXDOMAIN,
        ("nokey.a.example", "TXT"): dns.rcode.NXDOMAIN,
    }
    for (name, kind), rcode in expected.items():
        answer = await asker.look_up(name, kind)
        assert (answer.rcode(), answer.answer) == (rcode, []), name
        assert answer.authority[0].ttl <= 10
    soa = await asker.look_up("a.example", "SOA")
    assert soa.answer[0].rdtype == dns.rdatatype.SOA
    assert (await asker.look_up("elsewhere.example")).rcode() == dns.rcode.REFUSED


async def test_a_record_that_udp_does_not_carry_comes_by_tcp(asker: Asker) -> None:
    name = f"big.{Z32}"
    texts = [TxtRecord(name, 1, (bytes([65 + number]) * 200,)) for number in range(4)]
    await asker.put(sign_packet(THEIRS, encode_answer(texts), 5))
    assert (await asker.look_up(f"{name}.a.example")).flags & dns.flags.TC
    answer = await asker.look_up(f"{name}.a.example", tcp=True)
    assert len(answer.answer[0]) == 4


async def test_a_second_process_gives_out_by_dns_what_the_first_keeps(tmp_path: Path) -> None:
    store = ["--store", str(tmp_path / "records")]
    async with serving("pkarr-relay", *store, "--dns", "127.0.0.1:0") as relay:
        assert await Asker(relay).put(packet()) == 204
        async with serving("dns", *store, "--origin", "c.example") as server:
            asker = Asker(relay)
            (asker.dns,) = server.line["addresses"]
            assert (await asker.look_up(f"_iroh.{Z32}.c.example")).answer
    async with serving("pkarr-relay", *store, "--dns", "127.0.0.1:0") as relay:
        assert (await Asker(relay).request("GET", f"/{Z32}"))[0] == 200


def test_bad_arguments_are_named(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        for arguments, complaint in (
            (["--bind", address], "already in use"),
            (["--bind", "nowhere"], "bind: host:port expected"),
            (["--store", str(tmp_path)], "unable to open database file"),
            (["--origin", "a b"], "origin: a b: a domain name"),
        ):
            result = subprocess.run(
                [*command(), "serve", "pkarr-relay", *arguments],
                stdin=subprocess.DEVNULL,
                capture_output=True,
                text=True,
                timeout=30,
                env={**os.environ, "PYTHONPATH": str(ROOT / "sidecar")},
            )
            assert complaint in result.stderr
            assert (result.returncode, result.stdout) == (2, "")


def test_limits_of_the_options() -> None:
    def checked(**changes: object) -> None:
        options = {"relay": "127.0.0.1:0", "dns": None, "store": None, "origins": ["a.example"]}
        check_options(**{**options, **changes})  # type: ignore[arg-type]

    long = ".".join(["a" * 59] * 3)
    checked(origins=[long + "a."], max_packets=MAX_PACKETS)
    for wrong in ({"max_packets": 0}, {"max_packets": MAX_PACKETS + 1}, {"puts_per_s": -1}):
        with pytest.raises(InvalidConfig):
            checked(**wrong)
    assert len(long) == MAX_ORIGIN_CHARS - 1
    with pytest.raises(InvalidConfig):
        checked(origins=[long + "aa"])
