"""Our DHT node among npm bittorrent-dht nodes, and npm pkarr as the reference for packets.

Tests c1 to c16 are the same for every implementation (see also test_dht_libtorrent and test_dht_rust).
bittorrent-dht adds every querying node to its routing table, even a read-only one, and its lookups wait 2 s
for a silent contact: therefore our nodes here serve queries.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator

import pytest
from anyio.to_thread import run_sync

from kukuri_sidecar.proto.dht.distance import key_of
from kukuri_sidecar.proto.dht.events import WriteOutcome
from kukuri_sidecar.wire import krpc
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.bencode import decode
from kukuri_sidecar.wire.endpoint_info import EndpointData, parse_packet, record_name, sign_endpoint_data
from kukuri_sidecar.wire.ids import DhtNodeId, EndpointId, Target
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.krpc import Response
from kukuri_sidecar.wire.mutable_item import mutable_target, sign_item
from kukuri_sidecar.wire.pkarr import decode_relay_payload, packet_from_item
from peers.dht_js import JsNet, js_net
from peers.dht_node import SERVER, OurNode, RawClient, fresh, our_network, our_node, raw_client, text
from peers.libtorrent_net import libtorrent_net

pytestmark = pytest.mark.anyio

NODES = 12


@pytest.fixture(scope="module")
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture(scope="module")
async def net() -> AsyncIterator[JsNet]:
    async with js_net(NODES, "127.170") as net:
        yield net


@pytest.fixture(scope="module")
async def ours(net: JsNet) -> AsyncIterator[OurNode]:
    async with our_node("127.180.1.1", net.addrs[:3], **SERVER) as node:
        await node.contacts(8)
        yield node


@pytest.fixture(scope="module")
async def other(net: JsNet) -> AsyncIterator[OurNode]:
    async with our_node("127.181.1.1", net.addrs[:3], **SERVER) as node:
        await node.contacts(8)
        yield node


@pytest.fixture(scope="module")
async def raw() -> AsyncIterator[RawClient]:
    async with raw_client("127.182.1.1") as client:
        yield client


async def js_put(net: JsNet, node: int, seed: bytes, value: bytes, **more: object) -> int:
    answer = await net.do("put", node=node, seed=seed.hex(), v=value.hex(), **{"seq": 1, **more})
    assert "error" not in answer, answer
    return int(answer["stored"])


async def js_get(net: JsNet, node: int, key: EndpointId, salt: bytes = b"") -> tuple[bytes, int] | None:
    answer = await net.do("get", node=node, target=mutable_target(key, salt).hex(), salt=salt.hex())
    return (bytes.fromhex(answer["v"]), answer["seq"]) if answer["v"] else None


@pytest.mark.long
async def test_c1_every_node_answers(raw: RawClient, net: JsNet) -> None:
    ids = {(await raw.ask(addr, krpc.Ping())).sender_id for addr in net.addrs}  # type: ignore[union-attr]
    assert len(ids) == NODES


@pytest.mark.long
async def test_c2_a_look_up_reaches_the_true_closest(ours: OurNode, raw: RawClient, net: JsNet) -> None:
    ids: set[DhtNodeId] = set()
    for addr in net.addrs:
        answer = await raw.ask(addr, krpc.Ping())
        assert isinstance(answer, Response)
        ids.add(answer.sender_id)
    for _ in range(5):
        target = Target(os.urandom(20))
        report = await ours.find(target)
        expected = sorted(ids, key=lambda node_id: key_of(node_id) ^ key_of(target))[:8]
        assert [node.node_id for node in report.closest if node.node_id in ids][:8] == expected


async def test_c3_announces_are_found_by_either(ours: OurNode, net: JsNet) -> None:
    theirs, mine = Target(os.urandom(20)), Target(os.urandom(20))
    await net.do("announce", node=4, info_hash=theirs.hex(), port=6_666)
    report = await ours.announce(mine, 5_555)
    assert report.write is not None
    assert report.write.stored >= 8  # more if the nearest ids are suspiciously close
    found = await net.do("peers", node=9, info_hash=mine.hex())
    assert f"{ours.addr.host}:5555" in found["peers"]
    assert SocketAddr(net.addrs[4].host, 6_666) in await ours.peers(theirs)


@pytest.mark.parametrize("salt", [b"", b"foobar", b"s" * 64])
async def test_c4_c6_what_we_put_js_gets(salt: bytes, ours: OurNode, net: JsNet) -> None:
    value = os.urandom(996)  # 1,000 bytes bencoded: the limit of BEP 44
    secret, item = fresh(value, 1_790_000_000_000_000, salt)
    report = await ours.put(item)
    assert report.write is not None
    assert report.write.stored >= NODES - 1
    assert await js_get(net, 7, secret.endpoint_id, salt) == (value, item.seq)


@pytest.mark.parametrize("salt", [b"", b"foobar"])
async def test_c5_c6_what_js_puts_we_get(salt: bytes, ours: OurNode, net: JsNet) -> None:
    seed, value = os.urandom(32), os.urandom(500)
    more = {"salt": salt.hex()} if salt else {}
    assert await js_put(net, 2, seed, value, **more) >= 8
    item, _ = await ours.get(SecretKey(seed).endpoint_id, salt)
    assert item is not None
    assert (item.value, item.seq) == (text(value), 1)


async def test_an_item_with_seq_0_is_found_too(ours: OurNode, net: JsNet) -> None:
    """Our first query has seq 0, so nodes leave out an item with seq 0; we repeat the query without a seq."""
    seed = os.urandom(32)
    await js_put(net, 2, seed, b"zero", seq=0)
    item, _ = await ours.get(SecretKey(seed).endpoint_id)
    assert item is not None
    assert (item.value, item.seq) == (text(b"zero"), 0)


async def test_c7_an_update_is_seen_by_all(ours: OurNode, net: JsNet) -> None:
    secret, item = fresh(b"first")
    await ours.put(item)
    await js_put(net, 0, secret.seed, b"second", seq=2)
    newest, _ = await ours.get(secret.endpoint_id)
    assert newest is not None
    assert (newest.value, newest.seq) == (text(b"second"), 2)
    report = await ours.put(sign_item(secret, text(b"third"), 3))
    assert report.write is not None
    assert report.write.outcome is WriteOutcome.STORED
    assert await js_get(net, 11, secret.endpoint_id) == (b"third", 3)


async def test_the_same_item_again_counts_as_stored(ours: OurNode) -> None:
    """iroh publishes the same packet every hour; bittorrent-dht refuses it with error 302 (client.js:633)."""
    _, item = fresh(b"hourly", 7)
    await ours.put(item)
    report = await ours.put(item)
    assert report.write is not None
    assert report.write.outcome is WriteOutcome.STORED
    assert report.write.stored >= NODES - 1


async def test_c8_of_two_writers_that_know_the_same_one_wins(ours: OurNode, other: OurNode) -> None:
    secret, item = fresh(b"start")
    await ours.put(item)
    won = (await ours.put(sign_item(secret, text(b"mine"), 2), cas=1)).write
    lost = (await other.put(sign_item(secret, text(b"other"), 2), cas=1)).write
    assert won is not None
    assert lost is not None
    assert (won.outcome, lost.outcome) == (WriteOutcome.STORED, WriteOutcome.CONFLICT)


async def test_c9_an_old_seq_is_not_most_recent(ours: OurNode) -> None:
    secret, item = fresh(b"new", 9)
    await ours.put(item)
    report = await ours.put(sign_item(secret, text(b"old"), 8))
    assert report.write is not None
    assert report.write.outcome is WriteOutcome.NOT_MOST_RECENT


@pytest.mark.parametrize("size", [5, 300, 900])
@pytest.mark.repeated
async def test_c11_js_stores_on_a_network_of_ours(size: int) -> None:
    async with our_network(12, 183) as nodes, js_net(2, "127.184", nodes[0].addr) as net:
        seed, value, info_hash = os.urandom(32), os.urandom(size), Target(os.urandom(20))
        assert await js_put(net, 0, seed, value) >= 8
        assert await js_get(net, 1, SecretKey(seed).endpoint_id) == (value, 1)
        found, _ = await nodes[5].get(SecretKey(seed).endpoint_id)
        assert found is not None
        assert decode(found.value) == value
        await net.do("announce", node=0, info_hash=info_hash.hex(), port=7_777)
        assert "127.184.0.1:7777" in (await net.do("peers", node=1, info_hash=info_hash.hex()))["peers"]


async def test_c12_saved_nodes_are_enough_when_the_bootstrap_is_down(net: JsNet) -> None:
    async with our_node("127.185.1.1", [net.addrs[0]], **SERVER) as node:
        await node.contacts(8)
        saved = node.dht.saved()[False]
    async with our_node("127.185.1.1", [SocketAddr("127.186.1.1", 9)], saved=saved, **SERVER) as node:
        await node.contacts(4)
        secret, item = fresh(b"after the restart")
        report = await node.put(item)
        assert report.write is not None
        assert report.write.stored >= 8
        assert await js_get(net, 5, secret.endpoint_id) == (b"after the restart", 1)


@pytest.mark.long
async def test_c14_half_of_the_network_dies() -> None:
    async with js_net(12, "127.187") as net, our_node("127.188.1.1", net.addrs[:3], **SERVER) as ours:
        await ours.contacts(10)
        items = [fresh(b"%d" % i) for i in range(3)]
        for _, item in items:
            await ours.put(item)
        await net.do("silence", nodes=list(range(0, 12, 2)))
        for secret, item in items:
            found, report = await ours.get(secret.endpoint_id)
            assert found == item
            assert report.answers < report.questions


async def test_three_kinds_of_nodes_in_one_network() -> None:
    """libtorrent, bittorrent-dht and our nodes read what the others store."""
    with libtorrent_net([f"127.{190 + i}.1.1" for i in range(6)], contacts=4) as lt:
        async with (
            js_net(6, "127.200", lt[0].addr) as net,
            our_node("127.201.1.1", [lt[1].addr, net.addrs[1]], **SERVER) as ours,
        ):
            await ours.contacts(8)
            seed, value = os.urandom(32), os.urandom(200)
            key = SecretKey(seed).endpoint_id
            await run_sync(lt[2].put, seed, value)
            assert await js_get(net, 3, key) == (value, 1)
            await js_put(net, 4, seed, b"js", seq=2)
            newest, _ = await ours.get(key)
            assert newest is not None
            assert (newest.value, newest.seq) == (text(b"js"), 2)
            await ours.put(sign_item(SecretKey(seed), text(b"ours"), 3))
            assert await js_get(net, 5, key) == (b"ours", 3)
            assert await run_sync(lt[5].get, key) == (b"ours", 3)


# --- npm pkarr ---------------------------------------------------------------------------------------------

DATA = EndpointData(
    (SocketAddr("203.0.113.5", 4_433), SocketAddr("2001:db8::5", 443)),
    ("https://relay.example/",),
    "user data",
)
TEXTS = [
    "relay=https://relay.example/",
    "addr=203.0.113.5:4433",
    "addr=[2001:db8::5]:443",
    "user-data=user data",
]


async def test_npm_pkarr_reads_our_packets(net: JsNet) -> None:
    secret = SecretKey(os.urandom(32))
    packet = sign_endpoint_data(secret, DATA, 1_790_000_000_000_000)
    read = await net.do("pkarr_read", key=secret.endpoint_id.hex(), payload=packet.to_relay_payload().hex())
    assert read["seq"] == packet.timestamp_us
    name = record_name(secret.endpoint_id)
    assert read["answers"] == [{"name": name, "type": "TXT", "ttl": 30, "text": text} for text in TEXTS]
    forged = packet.to_relay_payload()[:-1] + b"!"
    refused = await net.do("pkarr_read", key=secret.endpoint_id.hex(), payload=forged.hex())
    assert refused["error"] == "Invalid signature"


async def test_we_read_the_packets_of_npm_pkarr(net: JsNet) -> None:
    seed = os.urandom(32)
    written = await net.do("pkarr_write", seed=seed.hex(), texts=TEXTS, timestamp_us=1_790_000_000_000_001)
    key = SecretKey(seed).endpoint_id
    assert written["key"] == key.hex()
    packet = decode_relay_payload(key, bytes.fromhex(written["payload"]))
    assert packet.timestamp_us == 1_790_000_000_000_001
    assert parse_packet(packet) == DATA


async def test_a_record_travels_through_their_dht(ours: OurNode, other: OurNode) -> None:
    packet = sign_endpoint_data(SecretKey(os.urandom(32)), DATA, 1_790_000_000_000_002)
    await ours.put(packet.to_item())
    item, _ = await other.get(packet.public_key)
    assert item is not None
    assert packet_from_item(item) == packet
    assert parse_packet(packet_from_item(item)) == DATA


def test_the_lock_file_names_no_registry() -> None:
    """Without registry URLs, `npm ci` uses the registry that the machine is configured with."""
    from peers.dht_js import FOLDER

    assert '"resolved"' not in (FOLDER / "package-lock.json").read_text()
