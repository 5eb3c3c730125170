"""Our DHT node among real libtorrent nodes: conformance tests c1 to c16.

libtorrent adds every node that writes with a valid token to its routing table, even a read-only one, and its
lookups wait up to 15 s for a silent contact. Therefore our writing nodes here serve queries and run as long
as the network.
"""

from __future__ import annotations

import os
from collections.abc import AsyncIterator, Iterator

import anyio
import pytest
from anyio.to_thread import run_sync

from kukuri_sidecar.proto.dht.distance import key_of
from kukuri_sidecar.proto.dht.events import WriteOutcome
from kukuri_sidecar.wire import krpc
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import DhtNodeId, Target
from kukuri_sidecar.wire.keys import SecretKey
from kukuri_sidecar.wire.krpc import ErrorCode, Response
from kukuri_sidecar.wire.mutable_item import sign_item
from peers.dht_node import (
    BUSY,
    SERVER,
    OurNode,
    RawClient,
    fresh,
    our_network,
    our_node,
    raw_client,
    text,
)
from peers.libtorrent_net import QUIET, LibtorrentNode, libtorrent_net, wait_for
from peers.wheels import need

pytestmark = pytest.mark.anyio

HOSTS = [f"127.{30 + i}.1.1" for i in range(12)]


@pytest.fixture(scope="module", autouse=True)
def peer_is_installed() -> None:
    need("libtorrent")


@pytest.fixture(scope="module")
def anyio_backend() -> str:
    return "asyncio"


@pytest.fixture(scope="module")
def net() -> Iterator[list[LibtorrentNode]]:
    with libtorrent_net(HOSTS) as nodes:
        yield nodes


@pytest.fixture(scope="module")
async def ours(net: list[LibtorrentNode]) -> AsyncIterator[OurNode]:
    async with our_node("127.60.1.1", [node.addr for node in net[:3]], **SERVER) as node:
        await node.contacts(8)
        yield node


@pytest.fixture(scope="module")
async def other(net: list[LibtorrentNode]) -> AsyncIterator[OurNode]:
    async with our_node("127.62.1.1", [node.addr for node in net[:3]], **SERVER) as node:
        await node.contacts(8)
        yield node


@pytest.fixture
async def raw() -> AsyncIterator[RawClient]:
    async with raw_client("127.61.1.1") as client:
        yield client


async def ids_of(raw: RawClient, net: list[LibtorrentNode]) -> dict[DhtNodeId, SocketAddr]:
    ids = {}
    for node in net:
        answer = await raw.ask(node.addr, krpc.Ping())
        assert isinstance(answer, Response)
        assert answer.version is not None
        assert answer.version.startswith(b"LT")
        assert answer.ip is not None
        assert answer.ip.host == "127.61.1.1"
        ids[answer.sender_id] = node.addr
    return ids


async def test_c1_every_node_answers_and_says_how_it_sees_us(
    raw: RawClient, net: list[LibtorrentNode]
) -> None:
    assert len(await ids_of(raw, net)) == len(net)


async def test_c2_a_look_up_reaches_the_true_closest(
    ours: OurNode, raw: RawClient, net: list[LibtorrentNode]
) -> None:
    """Compares with the distances of all node ids in the network."""
    ids = await ids_of(raw, net)
    for _ in range(5):
        target = Target(os.urandom(20))
        report = await ours.find(target)
        expected = sorted(ids, key=lambda node_id: key_of(node_id) ^ key_of(target))[:8]
        found = [node.node_id for node in report.closest if node.node_id in ids]
        assert found[:8] == expected


async def test_c3_announces_are_found_by_either(ours: OurNode, net: list[LibtorrentNode]) -> None:
    theirs, mine = Target(os.urandom(20)), Target(os.urandom(20))
    net[4].announce(theirs, 6_666)
    report = await ours.announce(mine, 5_555)
    assert report.write is not None
    assert report.write.stored >= 8  # more if the nearest ids are suspiciously close
    assert SocketAddr(ours.addr.host, 5_555) in await run_sync(net[9].peers, mine)
    announced = SocketAddr(net[4].addr.host, 6_666)
    await run_sync(wait_for, lambda: announced in net[8].peers(theirs), "announcement")
    assert announced in await ours.peers(theirs)


@pytest.mark.parametrize("salt", [b"", b"foobar", b"s" * 64])
async def test_c4_c6_what_we_put_libtorrent_gets(
    salt: bytes, ours: OurNode, net: list[LibtorrentNode]
) -> None:
    value = os.urandom(996)  # 1,000 bytes bencoded: the limit of BEP 44
    secret, item = fresh(value, 1_790_000_000_000_000, salt)
    report = await ours.put(item)
    assert report.write is not None
    assert report.write.stored >= len(net) - 1  # 20 copies, or as many as there are nodes
    assert await run_sync(net[7].get, secret.endpoint_id, salt) == (value, item.seq)


@pytest.mark.parametrize("salt", [b"", b"foobar"])
async def test_c5_c6_what_libtorrent_puts_we_get(
    salt: bytes, ours: OurNode, net: list[LibtorrentNode]
) -> None:
    seed, value = os.urandom(32), os.urandom(500)
    assert await run_sync(net[2].put, seed, value, salt) == 8
    item, report = await ours.get(SecretKey(seed).endpoint_id, salt)
    assert item is not None
    assert (item.value, item.seq, item.salt) == (text(value), 1, salt)
    assert report.first_s is not None


async def test_c7_an_update_is_seen_by_all(ours: OurNode, net: list[LibtorrentNode]) -> None:
    secret, item = fresh(b"first")
    await ours.put(item)
    assert await run_sync(net[0].put, secret.seed, b"second") == 8  # libtorrent increments the seq
    newest, _ = await ours.get(secret.endpoint_id)
    assert newest is not None
    assert (newest.value, newest.seq) == (text(b"second"), 2)
    report = await ours.put(sign_item(secret, text(b"third"), 3))
    assert report.write is not None
    assert report.write.outcome is WriteOutcome.STORED
    for node in (net[3], net[11]):
        assert await run_sync(node.get, secret.endpoint_id) == (b"third", 3)


async def test_c8_of_two_writers_that_know_the_same_one_wins(
    ours: OurNode, other: OurNode, raw: RawClient, net: list[LibtorrentNode]
) -> None:
    """Nodes that missed the first put have no item, and therefore accept the second writer's item."""
    secret, item = fresh(b"start")
    await ours.put(item)
    won = (await ours.put(sign_item(secret, text(b"mine"), 2), cas=1)).write
    # A node that missed both earlier writes accepts this one. With equal seq, the larger value wins.
    lost = (await other.put(sign_item(secret, text(b"also"), 2), cas=1)).write
    assert won is not None
    assert lost is not None
    assert won.outcome is WriteOutcome.STORED
    assert lost.outcome is WriteOutcome.CONFLICT
    assert lost.conflicts > len(net) / 2
    kept = [await raw.ask(node.addr, krpc.Get(item.target, 0)) for node in net]
    values = [answer.value for answer in kept if isinstance(answer, Response)]
    assert values.count(text(b"mine")) > len(net) / 2


async def test_c8_of_two_writers_at_the_same_time_one_wins(ours: OurNode, other: OurNode) -> None:
    """The writer that reaches most nodes first wins; the other gets a conflict."""
    secret, item = fresh(b"start")
    await ours.put(item)
    outcomes: dict[str, WriteOutcome] = {}

    async def write(node: OurNode, value: bytes) -> None:
        report = await node.put(sign_item(secret, text(value), 2), cas=1)
        assert report.write is not None
        outcomes[value.decode()] = report.write.outcome

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(write, ours, b"mine")
        tasks.start_soon(write, other, b"other")
    assert list(outcomes.values()).count(WriteOutcome.STORED) <= 1
    assert WriteOutcome.CONFLICT in outcomes.values()


async def test_c9_an_old_seq_is_not_most_recent(ours: OurNode) -> None:
    secret, item = fresh(b"new", 9)
    await ours.put(item)
    report = await ours.put(sign_item(secret, text(b"old"), 8))
    assert report.write is not None
    assert report.write.outcome is WriteOutcome.NOT_MOST_RECENT
    again = await ours.put(item)  # iroh repeats the same put every hour
    assert again.write is not None
    assert again.write.outcome is WriteOutcome.STORED


async def test_c10_a_read_only_node_enters_no_table(
    ours: OurNode, raw: RawClient, net: list[LibtorrentNode]
) -> None:
    async with our_node("127.64.1.1", [net[0].addr], **BUSY) as reader:
        await reader.contacts(8)
        own_id = reader.core.status(anyio.current_time()).node_id
        for _ in range(3):
            await reader.find(Target(os.urandom(20)))
        for addr in [*(node.addr for node in net), ours.addr]:
            answer = await raw.ask(addr, krpc.FindNodeQuery(Target(own_id)))
            assert isinstance(answer, Response)
            assert own_id not in {near.node_id for near in answer.nodes or ()}
    for _ in range(5):
        assert isinstance(await raw.ask(ours.addr, krpc.Ping()), Response)
    assert raw.node_id not in {node.node_id for node in ours.dht.saved()[False].nodes}


@pytest.mark.repeated
@pytest.mark.parametrize("size", [5, 300, 900])
async def test_c11_libtorrent_stores_on_a_network_of_ours(size: int) -> None:
    """Includes items larger than three times the query: libtorrent first answers the ping that we require."""
    seed, value, info_hash = os.urandom(32), os.urandom(size), Target(os.urandom(20))
    async with our_network(12, 65) as nodes:
        with (
            libtorrent_net(["127.66.1.1"], contacts=0) as (writer,),
            libtorrent_net(["127.67.1.1"], contacts=0) as (reader,),
        ):
            for theirs in (writer, reader):
                for node in nodes[:6]:
                    theirs.session.add_dht_node(tuple(node.addr))
            for theirs in (writer, reader):
                await run_sync(wait_for, lambda theirs=theirs: theirs.contacts() >= 8, "contacts")
            assert await run_sync(writer.put, seed, value) == 8
            assert await run_sync(reader.get, SecretKey(seed).endpoint_id) == (value, 1)
            writer.announce(info_hash, 7_777)
            stores = [node.core._engine.storage.peers for node in nodes]
            await run_sync(wait_for, lambda: any(map(len, stores)), "announcement")
            assert SocketAddr("127.66.1.1", 7_777) in await run_sync(reader.peers, info_hash)


async def test_c12_saved_nodes_are_enough_when_the_bootstrap_is_down() -> None:
    nowhere = SocketAddr("127.69.1.1", 9)
    with libtorrent_net([f"127.{140 + i}.1.1" for i in range(12)]) as net:
        async with our_node("127.68.1.1", [net[0].addr], **BUSY) as node:
            await node.contacts(8)
            saved = node.dht.saved()[False]
        secret, item = fresh(b"after the restart")
        async with our_node("127.68.1.1", [nowhere], saved=saved, **SERVER) as node:
            await node.contacts(4)
            report = await node.put(item)
            assert report.write is not None
            assert report.write.stored >= 8
            assert node.core.status(anyio.current_time()).node_id == saved.node_id
            assert await run_sync(net[5].get, secret.endpoint_id) == (b"after the restart", 1)


async def test_c13_ipv6() -> None:
    with libtorrent_net(["::1"] * 6, contacts=3) as net:
        async with our_node("::1", [node.addr for node in net[:3]], **SERVER) as ours:
            await ours.contacts(4)
            secret, item = fresh(b"six", 7)
            report = await ours.put(item)
            assert report.write is not None
            assert report.write.stored >= 4
            assert await run_sync(net[5].get, secret.endpoint_id) == (b"six", 7)
            seed = os.urandom(32)
            assert await run_sync(net[1].put, seed, b"vi") >= 3
            found, _ = await ours.get(SecretKey(seed).endpoint_id)
            assert found is not None
            assert found.value == text(b"vi")


@pytest.mark.long
@pytest.mark.alone
async def test_c14_half_of_the_network_dies() -> None:
    with libtorrent_net([f"127.{80 + i}.1.1" for i in range(12)]) as net:
        async with our_node("127.99.1.1", [node.addr for node in net[:3]], **BUSY) as ours:
            await ours.contacts(10)
            items = [fresh(b"%d" % i) for i in range(3)]
            for _, item in items:
                await ours.put(item)
            for node in net[::2]:
                node.silence()
            for secret, item in items:
                found, report = await ours.get(secret.endpoint_id)
                assert found == item
                assert report.answers < report.questions
                assert report.took_s < 1.5


@pytest.mark.long
async def test_c16_with_its_own_settings_libtorrent_does_not_ban_us() -> None:
    """libtorrent ignores an address for five minutes after 50 datagrams in 10 s.

    100 lookups within our own rate limits must not trigger that.
    """
    with libtorrent_net([f"127.{110 + i}.1.1" for i in range(12)], QUIET, contacts=6) as net:
        async with (
            our_node("127.109.1.1", [node.addr for node in net[:3]]) as ours,
            raw_client("127.109.1.1") as raw,
        ):
            await ours.contacts(6)
            answers = [(await ours.find(Target(os.urandom(20)))).answers for _ in range(100)]
            assert min(answers[-20:]) >= 6
            for node in net:  # the nodes still accept queries from our address
                assert isinstance(await raw.ask(node.addr, krpc.Ping()), Response)


# --- put and get: answers to every kind of regular input ----------------------------------------------------


async def judged(raw: RawClient, node: SocketAddr) -> list[object]:
    """Put and get in every listed way; return the results."""
    secret, item = fresh(b"v", 6)
    got = await raw.ask(node, krpc.Get(item.target, 0))
    assert isinstance(got, Response)
    assert got.token is not None
    puts = [
        krpc.PutMutableQuery(item, got.token, 99),  # with nothing stored, cas has no effect
        krpc.PutMutableQuery(item, got.token),  # the same item again
        krpc.PutMutableQuery(sign_item(secret, text(b"v"), 5), got.token),  # older seq
        krpc.PutMutableQuery(sign_item(secret, text(b"w"), 7), got.token, 5),  # cas mismatch
        krpc.PutMutableQuery(sign_item(secret, text(b"w"), 5), got.token, 5),  # older seq and cas mismatch
        krpc.PutMutableQuery(sign_item(secret, text(b"w"), 7), got.token, 6),
        krpc.PutMutableQuery(item._replace(signature=bytes(64), seq=9), got.token),
    ]
    seen: list[object] = [getattr(await raw.ask(node, put), "code", "ok") for put in puts]
    for known in (6, 7, 8):
        got = await raw.ask(node, krpc.Get(item.target, known))
        assert isinstance(got, Response)
        seen += [got.seq, got.value]
    for args in (
        krpc.AnnouncePeerQuery(Target(os.urandom(20)), 1, False, b"wrong"),
        krpc.PutImmutableQuery(text(b"x"), b"wrong"),
    ):
        seen.append(getattr(await raw.ask(node, args), "code", "ok"))
    return seen


async def test_we_judge_as_libtorrent_does(ours: OurNode, raw: RawClient) -> None:
    """Uses a separate node, because the client stays in its routing table and answers no queries."""
    with libtorrent_net(["127.77.1.1"], contacts=0) as (theirs,):
        expected = await judged(raw, theirs.addr)
    assert expected[:7] == [
        "ok",
        "ok",
        ErrorCode.SEQ_TOO_OLD,
        ErrorCode.CAS_MISMATCH,
        ErrorCode.CAS_MISMATCH,
        "ok",
        ErrorCode.INVALID_SIGNATURE,
    ]
    assert await judged(raw, ours.addr) == expected
