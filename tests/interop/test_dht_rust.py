"""Our DHT node among Rust nodes of n0-mainline, the crate that iroh's address lookup uses.

Tests c1 to c16 are the same as in test_dht_libtorrent. Two do not apply: the crate supports only IPv4 (c13)
and never bans a peer (c16). Its nodes bind every interface, so all of them are at 127.0.0.1 on separate
ports.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator
from typing import Any

import anyio
import pytest

from kukuri_sidecar.proto.dht.distance import key_of
from kukuri_sidecar.proto.dht.events import WriteOutcome
from kukuri_sidecar.wire import bencode, krpc
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.endpoint_info import EndpointData, parse_packet, sign_endpoint_data
from kukuri_sidecar.wire.ids import DhtNodeId, Target
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.krpc import Response
from kukuri_sidecar.wire.krpc_encode import encode
from kukuri_sidecar.wire.mutable_item import MutableItem, immutable_target, sign_item
from kukuri_sidecar.wire.pkarr import packet_from_item
from peers.dht_node import BUSY, SERVER, OurNode, RawClient, fresh, our_network, our_node, raw_client, text
from peers.dht_peer import RustNet, rust_net
from peers.dht_server import dht_server
from peers.peer import PeerError

pytestmark = [pytest.mark.interop, pytest.mark.anyio]

NODES = 12
COPIES = NODES - 1  # of an item: all nodes but one, because the last may be slow
RECORD = EndpointData(
    (SocketAddr("203.0.113.5", 4_433),), ("https://use1-1.relay.n0.iroh.link./",), "user data"
)


@pytest.fixture(scope="module")
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture(scope="module")
async def net() -> AsyncIterator[RustNet]:
    async with rust_net(NODES) as net:
        yield net


@pytest.fixture(scope="module")
async def ours(net: RustNet) -> AsyncIterator[OurNode]:
    async with our_node("127.210.1.1", net.addrs[:3], **SERVER) as node:
        await node.contacts(8)
        yield node


@pytest.fixture(scope="module")
async def other(net: RustNet) -> AsyncIterator[OurNode]:
    async with our_node("127.211.1.1", net.addrs[:3], **SERVER) as node:
        await node.contacts(8)
        yield node


@pytest.fixture(scope="module")
async def raw() -> AsyncIterator[RawClient]:
    async with raw_client("127.212.1.1") as client:
        yield client


async def ids_of(raw: RawClient, net: RustNet) -> dict[DhtNodeId, SocketAddr]:
    ids = {}
    for addr in net.addrs:
        answer = await raw.ask(addr, krpc.Ping())
        assert isinstance(answer, Response)
        assert answer.version is not None
        assert answer.version.startswith(b"RS")
        assert answer.ip is not None
        assert answer.ip.host == "127.212.1.1"
        ids[answer.sender_id] = addr
    return ids


async def test_c1_every_node_answers_and_says_how_it_sees_us(raw: RawClient, net: RustNet) -> None:
    assert len(await ids_of(raw, net)) == NODES


async def test_c2_a_look_up_reaches_the_true_closest(ours: OurNode, raw: RawClient, net: RustNet) -> None:
    """Compares with the distances of all node ids in the network."""
    ids = await ids_of(raw, net)
    for _ in range(5):
        target = Target(os.urandom(20))
        expected = sorted(ids, key=lambda node_id: key_of(node_id) ^ key_of(target))[:8]
        report = await ours.find(target)
        assert [node.node_id for node in report.closest if node.node_id in ids][:8] == expected


async def test_c3_announces_are_found_by_either(ours: OurNode, net: RustNet) -> None:
    theirs, implied, mine = (Target(os.urandom(20)) for _ in range(3))
    await net.announce(4, theirs, 6_666)
    await net.announce(5, implied, None)
    report = await ours.announce(mine, 5_555)
    assert report.write is not None
    assert report.write.stored >= 8  # more if the nearest ids are suspiciously close
    assert await net.peers(9, mine) == {SocketAddr(ours.addr.host, 5_555)}
    assert await ours.peers(theirs) == {SocketAddr("127.0.0.1", 6_666)}
    assert await ours.peers(implied) == {net.addrs[5]}


@pytest.mark.parametrize("salt", [b"", b"foobar", b"s" * 64])
async def test_c4_c6_what_we_put_rust_gets(salt: bytes, ours: OurNode, net: RustNet) -> None:
    value = os.urandom(996)  # 1,000 bytes bencoded: the limit of BEP 44
    secret, item = fresh(value, 1_790_000_000_000_000, salt)
    report = await ours.put(item)
    assert report.write is not None
    assert report.write.stored >= COPIES
    assert await net.get(7, secret.endpoint_id, salt) == (value, item.seq)


@pytest.mark.parametrize("salt", [b"", b"foobar"])
async def test_c5_c6_what_rust_puts_we_get(salt: bytes, ours: OurNode, net: RustNet) -> None:
    seed, value = os.urandom(32), os.urandom(500)
    await net.put(2, seed, value, salt=salt)
    item, report = await ours.get(SecretKey(seed).endpoint_id, salt)
    assert item is not None
    assert (item.value, item.seq, item.salt) == (text(value), 1, salt)
    assert report.first_s is not None


async def test_immutable_values_travel_both_ways(ours: OurNode, raw: RawClient, net: RustNet) -> None:
    """Our put is sent by hand, to a node that returned a token."""
    mine, value = text(os.urandom(200)), os.urandom(200)
    target = immutable_target(mine)
    for addr in net.addrs:
        got = await raw.ask(addr, krpc.Get(target))
        assert isinstance(got, Response)
        assert got.token is not None
        assert isinstance(await raw.ask(addr, krpc.PutImmutableQuery(mine, got.token)), Response)
    assert await net.get_immutable(6, target) == bencode.decode(mine)
    theirs = await net.put_immutable(6, value)
    got = await raw.ask(net.addrs[1], krpc.Get(theirs))
    assert isinstance(got, Response)
    assert got.value == text(value)


async def test_c7_an_update_is_seen_by_all(ours: OurNode, net: RustNet) -> None:
    secret, item = fresh(b"first")
    await ours.put(item)
    await net.put(0, secret.seed, b"second", seq=2)
    newest, _ = await ours.get(secret.endpoint_id)
    assert newest is not None
    assert (newest.value, newest.seq) == (text(b"second"), 2)
    report = await ours.put(sign_item(secret, text(b"third"), 3))
    assert report.write is not None
    assert report.write.outcome is WriteOutcome.STORED
    for node in (3, 11):
        assert await net.get(node, secret.endpoint_id) == (b"third", 3)


async def test_the_same_item_again_is_taken_by_either(ours: OurNode, net: RustNet) -> None:
    """iroh publishes the same packet every hour."""
    secret, item = fresh(b"hourly", 7)
    for _ in range(2):
        report = await ours.put(item)
        assert report.write is not None
        assert report.write.outcome is WriteOutcome.STORED
        assert report.write.stored >= COPIES
    await net.put(1, secret.seed, b"hourly", seq=7)


async def test_c8_of_two_writers_that_know_the_same_one_wins(
    ours: OurNode, other: OurNode, net: RustNet
) -> None:
    secret, item = fresh(b"start")
    await ours.put(item)
    won = (await ours.put(sign_item(secret, text(b"mine"), 2), cas=1)).write
    lost = (await other.put(sign_item(secret, text(b"other"), 2), cas=1)).write
    assert won is not None
    assert lost is not None
    assert (won.outcome, lost.outcome) == (WriteOutcome.STORED, WriteOutcome.CONFLICT)
    with pytest.raises(PeerError, match="CAS check failed"):
        await net.put(8, secret.seed, b"theirs", seq=3, cas=1)
    await net.put(8, secret.seed, b"theirs", seq=3, cas=2)
    newest, _ = await other.get(secret.endpoint_id)
    assert newest is not None
    assert newest.value == text(b"theirs")


async def test_c9_an_old_seq_is_not_most_recent(ours: OurNode, net: RustNet) -> None:
    secret, item = fresh(b"new", 9)
    await ours.put(item)
    report = await ours.put(sign_item(secret, text(b"old"), 8))
    assert report.write is not None
    assert report.write.outcome is WriteOutcome.NOT_MOST_RECENT
    with pytest.raises(PeerError, match="not the most recent"):
        await net.put(3, secret.seed, b"old", seq=8)


async def test_c10_a_read_only_node_enters_no_table(ours: OurNode, raw: RawClient, net: RustNet) -> None:
    async with our_node("127.213.1.1", [net.addrs[0]], **BUSY) as reader:
        await reader.contacts(8)
        own_id = reader.core.status(anyio.current_time()).node_id
        for _ in range(3):
            await reader.find(Target(os.urandom(20)))
        for addr in [*net.addrs, ours.addr]:
            answer = await raw.ask(addr, krpc.FindNodeQuery(Target(own_id)))
            assert isinstance(answer, Response)
            assert own_id not in {near.node_id for near in answer.nodes or ()}
    async with rust_net(1, [ours.addr], is_client=True) as silent:
        their_id = DhtNodeId(bytes.fromhex((await silent.info(0))["node_id"]))
        assert their_id not in {node.node_id for node in ours.dht.saved()[False].nodes}


async def test_all_variants_of_one_seq_are_read(ours: OurNode, raw: RawClient, net: RustNet) -> None:
    """Every node stores another variant, as happens when many peers publish to one tracker slot at once."""
    secret = SecretKey(os.urandom(32))
    items = {sign_item(secret, text(b"%d" % i), 1) for i in range(NODES)}
    for addr, item in zip(net.addrs, items, strict=True):
        got = await raw.ask(addr, krpc.Get(item.target, 0))
        assert isinstance(got, Response)
        assert got.token is not None
        assert isinstance(await raw.ask(addr, krpc.PutMutableQuery(item, got.token)), Response)
    assert await ours.variants(secret.endpoint_id) == items
    newest, _ = await ours.get(secret.endpoint_id)
    assert newest in items


async def test_a_record_travels_through_their_dht(ours: OurNode, net: RustNet) -> None:
    """The bytes are exactly those that iroh's resolver reads there."""
    packet = sign_endpoint_data(SecretKey(os.urandom(32)), RECORD, 1_790_000_000_000_002)
    await ours.put(packet.to_item())
    found = await net.get(4, packet.public_key)
    assert found is not None
    item = MutableItem(packet.public_key, found[1], text(found[0]), packet.to_item().signature)
    assert packet_from_item(item) == packet
    assert parse_packet(packet_from_item(item)) == RECORD


# --- a network of our nodes ---------------------------------------------------------------------------------


@pytest.mark.parametrize("size", [5, 300, 900])
async def test_c11_rust_stores_on_a_network_of_ours(size: int) -> None:
    """Includes items larger than three times the query, which need a verified address.

    Serving nodes of the crate answer the ping that we require for that.
    """
    seed, value, info_hash = os.urandom(32), os.urandom(size), Target(os.urandom(20))
    async with our_network(NODES, 214) as nodes, rust_net(2, [node.addr for node in nodes[:3]]) as net:
        await net.put(0, seed, value)
        assert await net.get(1, SecretKey(seed).endpoint_id) == (value, 1)
        found, _ = await nodes[5].get(SecretKey(seed).endpoint_id)
        assert found is not None
        assert found.value == text(value)
        target = await net.put_immutable(0, value)
        assert await net.get_immutable(1, target) == value
        await net.announce(0, info_hash, 7_777)
        assert await net.peers(1, info_hash) == {SocketAddr("127.0.0.1", 7_777)}
        with pytest.raises(PeerError, match="not the most recent"):
            await net.put(0, seed, b"old", seq=0)


@pytest.mark.parametrize(("size", "is_found"), [(105, True), (106, True), (107, False)])
async def test_c11_a_client_of_theirs_reads_what_fits_three_times_its_question(
    size: int, is_found: bool
) -> None:
    """The crate's clients answer no pings, so their address stays unverified and gets no large answer.

    A query has 104 bytes; an answer of at most three times that, 312 bytes, has room for one address but not
    for a relay URL. In the public DHT, nodes of other implementations store copies too.
    """
    value = os.urandom(size)
    secret, item = fresh(value, 1_790_000_000_000_000)
    async with our_network(NODES, 215) as nodes:
        await nodes[0].put(item)
        async with rust_net(1, [node.addr for node in nodes[:3]], is_client=True) as net:
            found = await net.get(0, secret.endpoint_id)
    assert found == ((value, item.seq) if is_found else None)


async def test_c11_a_client_of_theirs_reads_everything_on_a_network_for_developers() -> None:
    async with dht_server("--nodes", "12") as dht:
        known = [SocketAddr.parse(text) for text in dht.addresses[:3]]
        async with our_node("127.215.1.1", known, **BUSY) as ours, rust_net(1, known, is_client=True) as net:
            await ours.contacts(8)
            secret, item = fresh(os.urandom(900))
            await ours.put(item)
            assert await net.get(0, secret.endpoint_id) == (bencode.decode(item.value), item.seq)


# --- time and death of nodes --------------------------------------------------------------------------------


async def test_c12_saved_nodes_are_enough_when_the_bootstrap_is_down(net: RustNet) -> None:
    async with our_node("127.216.1.1", [net.addrs[0]], **BUSY) as node:
        await node.contacts(8)
        saved = node.dht.saved()[False]
    secret, item = fresh(b"after the restart")
    nowhere = SocketAddr("127.217.1.1", 9)
    async with our_node("127.216.1.1", [nowhere], saved=saved, **BUSY) as node:
        await node.contacts(4)
        report = await node.put(item)
        assert report.write is not None
        assert report.write.stored >= 8
        assert await net.get(5, secret.endpoint_id) == (b"after the restart", 1)


async def test_c14_half_of_the_network_dies() -> None:
    async with rust_net(NODES) as net, our_node("127.218.1.1", net.addrs[:3], **BUSY) as ours:
        await ours.contacts(8)
        items = [fresh(b"%d" % i) for i in range(3)]
        for _, item in items:
            await ours.put(item)
        await net.stop(range(0, NODES, 2))
        for secret, item in items:
            found, report = await ours.get(secret.endpoint_id)
            assert found == item
            assert report.answers < report.questions


# --- strictness of the crate --------------------------------------------------------------------------------


async def tids_of_answers(client: RawClient, to: SocketAddr, data: bytes) -> list[bytes]:
    """Send a datagram, then a ping; return the transaction ids of all answers up to the ping's."""
    client.tell(to, data)
    before = len(client.heard)
    pong = await client.ask(to, krpc.Ping())
    return [message.tid for message in client.heard[before:] if message.tid != pong.tid]


@pytest.mark.parametrize(("size", "answered"), [(2, True), (3, False), (4, True), (5, False)])
async def test_only_transaction_ids_of_four_bytes_come_back_as_they_were(
    size: int, answered: bool, raw: RawClient, net: RustNet
) -> None:
    """Our transaction ids have four bytes.

    An id of two bytes is echoed as four, which the sender cannot match.
    """
    tid = b"\xff" * size
    ping = encode(krpc.Query(tid, raw.node_id, krpc.Ping(), read_only=True))
    assert await tids_of_answers(raw, net.addrs[0], ping) == ([tid.rjust(4, b"\0")] if answered else [])


@pytest.mark.parametrize("has_target", [True, False])
async def test_a_put_without_a_target_is_not_understood(
    has_target: bool, raw: RawClient, net: RustNet
) -> None:
    """BEP 44 defines no `target` in a put, but the crate requires one; therefore ours have it."""
    _, item = fresh(b"targeted")
    got = await raw.ask(net.addrs[0], krpc.Get(item.target, 0))
    assert isinstance(got, Response)
    assert got.token is not None
    tid = b"\xff\xfe\xfd\xfc"
    put = krpc.Query(tid, raw.node_id, krpc.PutMutableQuery(item, got.token), read_only=True)
    fields: Any = bencode.decode(encode(put))
    if not has_target:
        del fields[b"a"][b"target"]
    answers = await tids_of_answers(raw, net.addrs[0], bencode.encode(fields))
    assert answers == ([tid] if has_target else [])
