"""Who is asked for a blob, and when."""

import os

import pytest

from e2e.hosts import are_neighbors, black_hole, meet, new_topic, nodes, refusal, refused, until
from e2e.test_blobs import b64, capped
from kits.blob_kit import bare_endpoint
from kukuri_sidecar.rooms.blobs.constants import MAX_DOWNLOADS
from kukuri_sidecar.rooms.blobs.streams import Channel
from kukuri_sidecar.rpc.dispatch import MAX_FETCHING
from kukuri_sidecar.wire.addr import EndpointAddr, SocketAddr
from kukuri_sidecar.wire.blob_request import encode_blob_ticket
from kukuri_sidecar.wire.ids import BlobHash, EndpointId
from kukuri_sidecar.wire.keys import SecretKey
from peers.sidecar import RpcError, node

pytestmark = [pytest.mark.anyio, pytest.mark.virtual]


@pytest.fixture(scope="module")
async def trio():
    async with nodes(3) as hosts:
        yield hosts


def absent(address):
    return f"{SecretKey(os.urandom(32)).endpoint_id.hex()}@{address}"


def ticket(peer, blob_hash):
    endpoint_id, _, address = peer.partition("@")
    ip, _, port = address.rpartition(":")
    addr = EndpointAddr(EndpointId.from_hex(endpoint_id), (SocketAddr(ip, int(port)),), ())
    return encode_blob_ticket(addr, BlobHash.from_hex(blob_hash))


async def add(host, **more):
    return await host.call("blob.add", data_b64=b64(os.urandom(100)), **more)


async def pending(host):
    return (await host.call("metrics.get"))["limits"]["requests_fetching"]["used"]


async def cancel(host, calls):
    for call in calls:
        await host.send_raw(b'{"jsonrpc":"2.0","method":"$/cancelRequest","params":{"id":%d}}\n' % call)
    for call in calls:
        await refusal(host, "cancelled", call)


async def was_asked(host):
    """A node speaks of files in its privacy report from the first request for one."""
    return "learn its hash" in str(await host.call("privacy.describe"))


async def test_files_of_an_absent_author_hold_up_no_other(trio):
    neighbor, reader, _ = trio
    added = await add(neighbor)
    await reader.call("config.set", patch={"connect": {"timeout_ms": 60_000}})
    with black_hole() as address:
        author = absent(address)
        hashes = [added["hash"], *(os.urandom(32).hex() for _ in range(3 * MAX_DOWNLOADS))]
        calls = [await reader.send("blob.get", hash=one, peers=[author], timeout_ms=60_000) for one in hashes]
        await reader.call("blob.get", ticket=added["ticket"])
        assert (await reader.answer(calls[0]))["received_bytes"] == 0
        await cancel(reader, calls[1:])
    await reader.call("config.set", patch={"connect": {"timeout_ms": None}})


async def test_files_whose_author_has_left_halfway_hold_up_no_other(trio):
    neighbor, reader, _ = trio
    added = await add(neighbor)
    async with node(config=capped(20_000)) as author:
        pictures = [b64(os.urandom(200_000)) for _ in range(MAX_DOWNLOADS + 2)]
        tickets = [(await author.call("blob.add", data_b64=one))["ticket"] for one in pictures]
        calls = [await reader.send("blob.get", ticket=one, timeout_ms=120_000) for one in tickets]

        async def is_full():
            return (await reader.call("metrics.get"))["limits"]["blob_downloads"]["used"] == MAX_DOWNLOADS

        await until(is_full, "downloads")
    await reader.answer(await reader.send("blob.get", ticket=added["ticket"]), 60)
    await cancel(reader, calls)


async def test_a_call_says_that_nobody_is_online_or_waits_for_somebody(trio):
    holder, reader, bystander = trio
    topic, added = new_topic(), await add(holder)
    await meet(topic, reader, bystander)
    with black_hole() as address:
        get = {"ticket": ticket(absent(address), added["hash"]), "topic_id": topic, "timeout_ms": 3_000}
        waiting = await reader.send("blob.get", **get, wait=True)
        forsaken = await reader.send("blob.get", hash="ab" * 32, topic_id=topic, wait=True)
        with pytest.raises(RpcError, match="nobody who has it is online") as refusing:
            await reader.call("blob.get", **get)
        assert refusing.value.kind == "unknown_blob"
        await holder.join(topic, reader.address)
        assert (await reader.answer(waiting))["received_bytes"] == 100
    await reader.call("topic.leave", topic_id=topic)
    await refusal(reader, "unknown_topic", forsaken)


async def test_a_waiting_call_finds_a_file_that_its_provider_gets_later(trio):
    holder, reader, other = trio
    added = await add(other)
    waiting = await reader.send("blob.get", hash=added["hash"], peers=[holder.address], wait=True)
    await refused(reader, "unknown_blob", "blob.get", hash=added["hash"], peers=[holder.address])
    await holder.call("blob.get", ticket=added["ticket"])
    assert (await reader.answer(waiting))["received_bytes"] == 100


async def test_a_listed_member_is_asked_even_if_it_is_no_neighbour(trio):
    holder, middle, _ = trio
    topic, options = new_topic(), {"mode": "signed", "presence": {}}
    await meet(topic, holder, middle, **options)
    added = await add(holder, topic_id=topic)
    async with node() as late:
        # The block keeps the holder out of the newcomer's views, as a larger room would.
        await refused(late, "unknown_blob", "blob.get", hash="ab" * 32, peers=[holder.address])
        await late.call("peer.set", endpoint_id=holder.endpoint_id, blocked=True)
        await late.join(topic, middle.address, **options)
        await late.wait("topic.member", topic_id=topic, endpoint_id=holder.endpoint_id)
        await late.call("peer.set", endpoint_id=holder.endpoint_id, blocked=False)
        await late.call("blob.get", hash=added["hash"], topic_id=topic)


async def test_hundreds_of_calls_wait_for_their_turn(trio):
    author, reader, _ = trio
    blobs = [await add(author) for _ in range(40)]
    calls = [await reader.send("blob.get", ticket=one["ticket"]) for one in blobs * 10]
    assert [(await reader.answer(call, 120))["hash"] for call in calls] == [one["hash"] for one in blobs] * 10


@pytest.mark.long
async def test_only_fetches_beyond_their_bound_are_refused(trio):
    other, topic = trio[0], new_topic()
    async with node() as host:
        await host.join(topic)
        for count in (MAX_FETCHING - 1, 1):
            for _ in range(count):
                await host.send("blob.get", hash=os.urandom(32).hex(), topic_id=topic, wait=True)
        details = await refused(host, "limit_reached", "blob.get", hash="ab" * 32, topic_id=topic)
        assert (details["limit"], await pending(host)) == ("requests_fetching", MAX_FETCHING)
        await host.call("peer.connect", peer=other.address)
        await host.call("topic.leave", topic_id=topic)

        async def is_idle():
            return await pending(host) == 0

        await until(is_idle, "end of the calls")


@pytest.mark.repeated
@pytest.mark.parametrize("moment", ["handshake", "request"])
async def test_a_provider_with_an_allow_list_is_passed_over(trio, moment):
    honest, reader, _ = trio

    def accept(connection):
        if moment == "handshake":
            connection.close(1, "not allowed")
        return Channel(connection, lambda _: connection.close(1, "not allowed"))

    added = await add(honest)
    async with bare_endpoint(accept) as (_, picky):
        await refused(reader, "refused", "blob.get", hash=added["hash"], peers=[picky])
        await reader.call("blob.get", hash=added["hash"], peers=[picky, honest.address])


@pytest.mark.long
async def test_only_members_learn_the_hash_of_a_private_file(trio):
    member, reader, _ = trio
    async with nodes(2) as (keeper, outsider):
        topic = (await reader.call("topic.join", key_hex=os.urandom(32).hex()))["topic_id"]
        for host, role in ((keeper, "keeper"), (member, "member")):
            await host.call("topic.join", **await reader.call("topic.invite", topic_id=topic, role=role))
            await are_neighbors(topic, reader, host)
        await reader.join(topic, outsider.address)  # a candidate that proves nothing
        added = await add(member, topic_id=topic)
        get = {"topic_id": topic, "peers": [keeper.address, outsider.address]}
        await reader.call("blob.get", ticket=ticket(keeper.address, added["hash"]), **get)
        details = await refused(
            reader, "unknown_blob", "blob.get", ticket=ticket(outsider.address, "ab" * 32), **get
        )
        assert member.endpoint_id in details["providers"]
        assert [await was_asked(host) for host in (keeper, outsider)] == [False, False]
        await refused(reader, "unknown_blob", "blob.get", hash="ab" * 32, peers=[keeper.address])
        assert await was_asked(keeper)


@pytest.mark.long
async def test_a_member_that_is_no_neighbour_proves_itself_when_it_is_named(trio):
    author, reader, _ = trio
    key = os.urandom(32).hex()
    async with node() as stranger:  # It has never been connected to the author.
        # With a neighbour, it looks for no other member.
        topic = (await author.call("topic.join", key_hex=key))["topic_id"]
        await stranger.call("topic.join", key_hex=key)
        await reader.call("topic.join", key_hex=key, bootstrap=[stranger.address])
        added = await add(author, topic_id=topic)
        await are_neighbors(topic, reader, stranger)
        await stranger.call("blob.get", ticket=added["ticket"], topic_id=topic)
