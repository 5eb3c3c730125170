"""Files between a sidecar and real iroh-blobs, directly and through a relay."""

import os
import random
from contextlib import AsyncExitStack

import pytest

from e2e.hosts import refused, until
from kits.blob_kit import hash_of, random_file, tree
from kits.folder_kit import blobs_of, read_folder, small_files, write_folder
from kukuri_sidecar.rooms.blobs.partial import partial_path
from kukuri_sidecar.rooms.blobs.records import EVERYBODY
from kukuri_sidecar.wire.addr import EndpointAddr
from kukuri_sidecar.wire.bao import GROUP_BYTES
from kukuri_sidecar.wire.base_n import decode_base32, encode_base32
from kukuri_sidecar.wire.blob_request import decode_blob_ticket, encode_blob_ticket
from kukuri_sidecar.wire.ids import BlobHash
from lab.net import lab, needs_lab
from peers.iroh_relay import iroh_relay
from peers.peer import PeerError, rust_peer
from peers.sidecar import node

pytestmark = [pytest.mark.interop, pytest.mark.anyio]
LONG_S = 240.0


@pytest.fixture(params=["direct", "relay"])
async def pair(request, tmp_path):
    async with AsyncExitStack() as stack:
        url = (await stack.enter_async_context(iroh_relay())).url if request.param == "relay" else None
        rust = await stack.enter_async_context(
            rust_peer(blobs=tmp_path / "store", relay=url, relay_only=bool(url))
        )
        ours = await stack.enter_async_context(
            node(config=url and {"relay": {"mode": "only", "urls": [url]}})
        )
        if url:
            await until(lambda: relay_of(ours), "home relay")
        yield rust, ours, request.param


async def relay_of(host):
    return (await host.call("node.info"))["relay_url"]


async def slowly(host, method, **params):
    return await host.answer(await host.send(method, **params), LONG_S)


async def test_each_fetches_from_the_other(pair, tmp_path):
    rust, ours, path = pair
    for size in (0, 1, 16_384, 16_385, 100_000_000):
        a, b, c, d = (tmp_path / f"{name}{size}" for name in "abcd")
        added = await slowly(ours, "blob.add", path=str(random_file(a, size)))
        await rust.command("blob_get", within_s=LONG_S, ticket=added["ticket"], path=str(b))
        theirs = await rust.command("blob_add", within_s=LONG_S, path=str(random_file(c, size)))
        await slowly(ours, "blob.get", ticket=theirs["ticket"], path=str(d))
        assert (hash_of(b), hash_of(d)) == (added["hash"], theirs["hash"])
    await ours.wait("blob.progress", task="get", bytes=size, path=path)
    for file in (a, b, c, d):
        file.unlink()


async def test_random_ranges_both_ways(pair, tmp_path):
    rust, ours, _ = pair
    for turn in range(12):
        size = random.choice((1_025, 20_000, 300_000)) + random.randrange(100_000) * (turn % 3)
        source, chunks = random_file(tmp_path / f"a{turn}", size), -(-size // 1_024)
        edges = sorted(random.sample(range(chunks + 1), 2 * random.randint(1, min(5, (chunks + 1) // 2))))
        ranges, data = list(zip(edges[::2], edges[1::2], strict=True)), source.read_bytes()
        added = await ours.call("blob.add", path=str(source))
        await rust.command("blob_get", ticket=added["ticket"], path=str(tmp_path / "part"), chunks=ranges)
        assert (tmp_path / "part").read_bytes() == b"".join(data[1_024 * a : 1_024 * b] for a, b in ranges)

        # We ask for a range when we resume.
        theirs = await rust.command("blob_add", path=str(random_file(tmp_path / f"b{turn}", size)))
        target, groups = tmp_path / f"c{turn}", random.randint(0, (size - 1) // GROUP_BYTES)
        part = partial_path(target, BlobHash.from_hex(theirs["hash"]), EVERYBODY)
        part.write_bytes((tmp_path / f"b{turn}").read_bytes()[: groups * GROUP_BYTES])
        part.with_name(f"{part.name}.tree").write_bytes(
            tree((tmp_path / f"b{turn}").read_bytes())[: 64 * groups]
        )
        got = await ours.call("blob.get", ticket=theirs["ticket"], path=str(target))
        assert (hash_of(target), got["received_bytes"]) == (theirs["hash"], size - groups * GROUP_BYTES)


@pytest.mark.net
@needs_lab
async def test_fifty_small_blobs_with_a_connection_each(tmp_path):
    """Not on loopback, where the limits on handshakes and connections do not apply."""
    with lab(delay_s=0.002) as net:
        here, there = net.host(), net.host()
        async with (
            node(prefix=here.prefix, config={"net": {"bind_v6": None}}) as ours,
            rust_peer(blobs=tmp_path / "store", bind=f"{there.address}:0", prefix=there.prefix) as rust,
        ):
            for number in range(50):
                added = await ours.call("blob.add", path=str(random_file(tmp_path / f"a{number}", 30_000)))
                await rust.command("blob_get", ticket=added["ticket"], path=str(tmp_path / f"b{number}"))
                assert hash_of(tmp_path / f"b{number}") == added["hash"]
            assert (await rust.stats())["connections"]["opened"] == 50


async def test_rust_fetches_and_verifies_a_whole_folder(tmp_path):
    files = small_files(600) | {"large": os.urandom(5_000_000), "medium": os.urandom(40_000)}
    blobs = blobs_of(sorted((f"d/{name}", data) for name, data in files.items()))
    async with rust_peer(blobs=tmp_path / "store") as rust, node() as ours:
        added = await ours.call("blob.add", path=str(write_folder(tmp_path / "d", files)))
        got = await rust.command("blob_get", ticket=added["ticket"], path=str(tmp_path / "hashes"))
        assert got["payload_bytes"] == sum(map(len, blobs))
        await ours.call("blob.remove", hash=added["hash"])
        get = {"hash": added["hash"], "collection": True, "peers": [rust.address]}
        await ours.call("blob.get", **get, path=str(tmp_path / "back"))
    assert read_folder(tmp_path / "back") == files


async def test_refusals_reach_the_other_side(tmp_path):
    async with rust_peer(blobs=tmp_path / "store") as rust, rust_peer() as gossip_only, node() as ours:
        for peer in (rust, gossip_only):
            await refused(ours, "unknown_blob", "blob.get", hash="ab" * 32, peers=[peer.address])
        ticket = (await ours.call("blob.add", path=str(random_file(tmp_path / "a", 65))))["ticket"]
        raw = decode_base32(ticket[4:])
        collection = "blob" + encode_base32(raw[:-33] + b"\x01" + raw[-32:])
        unknown = encode_blob_ticket(decode_blob_ticket(ticket)[0], BlobHash(bytes(32)))
        for false, code in ((collection, 1), (unknown, 3)):
            with pytest.raises(PeerError, match=f"reset by peer: error {code}"):
                await rust.command("blob_get", ticket=false, path=str(tmp_path / "b"))


async def test_a_download_leaves_the_relay(tmp_path):
    async with iroh_relay() as relay, rust_peer(blobs=tmp_path / "store", relay=relay.url) as rust:
        url = relay.url
        config = {"relay": {"urls": [url]}, "bandwidth": {"down_bytes_per_s": 200_000}}
        async with node(config=config) as ours:
            theirs = await rust.command("blob_add", path=str(random_file(tmp_path / "a", 20_000_000)))
            addr, blob_hash = decode_blob_ticket(theirs["ticket"])
            call = await ours.send(
                "blob.get", ticket=encode_blob_ticket(EndpointAddr(addr.endpoint_id, (), (url,)), blob_hash)
            )
            await ours.wait("blob.progress", task="get", path="direct")
            await ours.call("config.set", patch={"bandwidth": {"down_bytes_per_s": 0}})
            assert (await ours.answer(call, LONG_S))["size"] == 20_000_000
