"""Files between real sidecars, as their hosts see them."""

import base64
import os
import sys
from pathlib import Path

import anyio
import pytest

from e2e.hosts import are_neighbors, close_stdin, meet, new_topic, nodes, refusal, refused, until
from kits.blob_kit import bare_endpoint, content, false_provider, hash_of, random_file, response
from kits.room_secrets import KEY_HEX, OTHER_KEY_HEX
from kukuri_sidecar.rooms.blobs.constants import ALPN
from kukuri_sidecar.rooms.blobs.store import PARTIAL_KEPT_S
from kukuri_sidecar.rooms.blobs.streams import Channel, StreamBroken
from kukuri_sidecar.rpc.methods.blobs import MAX_INLINE_BYTES
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.blob_request import FORBIDDEN, MAX_REQUEST_BYTES, Get, encode_get
from kukuri_sidecar.wire.ids import BlobHash
from peers.sidecar import node, sidecar

pytestmark = pytest.mark.anyio


def b64(data):
    return base64.b64encode(data).decode()


def names(folder):
    return sorted(path.name for path in folder.iterdir())


async def add(host, path, size, **more):
    return await host.call("blob.add", path=str(random_file(path, size)), **more)


async def states(host):
    return [row["state"] for row in (await host.call("blob.list"))["blobs"]]


async def progress_beyond(host, size):
    while (await host.wait("blob.progress", task="get"))["bytes"] < size:
        pass


def capped(bytes_per_s, direction="up"):
    return {"bandwidth": {f"{direction}_bytes_per_s": bytes_per_s}}


async def test_files_of_every_shape_arrive_and_are_served_on(tmp_path):
    async with nodes(3) as (author, reader, third):
        for size in (0, 1, 1_025, 16_384, 16_385, 3_000_000):
            folder = tmp_path / str(size)
            folder.mkdir()
            added = await add(author, folder / "写真 (1).jpg", size)
            assert (added["hash"], added["size"]) == (hash_of(folder / "写真 (1).jpg"), size)
            got = await reader.call(
                "blob.get", ticket=f' "{added["ticket"].upper()}"\n', path=str(folder / "b")
            )
            assert (got["size"], got["received_bytes"], got["data_b64"]) == (size, size, None)
            await third.call("blob.get", hash=added["hash"], peers=[reader.address], path=str(folder / "c"))
            assert hash_of(folder / "b") == hash_of(folder / "c") == added["hash"]
            assert names(folder) == ["b", "c", "写真 (1).jpg"]
        for host, task, other in ((reader, "get", author), (author, "serve", reader)):
            event = await host.wait("blob.progress", task=task, hash=added["hash"], bytes=size)
            assert (event["endpoint_id"], event["path"]) == (other.endpoint_id, "direct")
        await author.wait("blob.progress", task="add", bytes=size)


@pytest.mark.long
async def test_small_blobs_travel_as_bytes():
    async with nodes(2) as (author, reader):
        for size in (MAX_INLINE_BYTES - 1, MAX_INLINE_BYTES):
            added = await author.call("blob.add", data_b64=b64(content(size)))
            assert (await reader.call("blob.get", ticket=added["ticket"]))["data_b64"] == b64(content(size))
        await refused(author, "blob_too_large", "blob.add", data_b64=b64(content(MAX_INLINE_BYTES + 1)))
        await close_stdin(author)
        again = await reader.call("blob.get", ticket=added["ticket"])
        assert again["received_bytes"] == 0
        await close_stdin(reader)
        assert not Path(again["path"]).parent.exists()


@pytest.mark.virtual
async def test_each_failure_has_its_own_error(tmp_path):
    async with nodes(2) as (author, reader):
        added = await add(author, tmp_path / "a", 100_000)
        get = {"ticket": added["ticket"], "path": str(tmp_path / "b")}
        details = await refused(reader, "blob_too_large", "blob.get", **get, max_bytes=99_999)
        assert details == {"size": 100_000, "limit": 99_999}
        details = await refused(reader, "unknown_blob", "blob.get", hash="ab" * 32, peers=[author.address])
        assert details == {"providers": {author.endpoint_id: "unknown_blob"}}
        await refused(reader, "file_error", "blob.get", **get | {"path": str(tmp_path / "no" / "b")})
        await refused(reader, "unknown_topic", "blob.get", **get, topic_id=new_topic())
        await refused(author, "file_error", "blob.add", path=str(tmp_path / "none"))
        for path in ("a", "~/a", f'"{tmp_path / "a"}"', (tmp_path / "a").as_uri(), f"{tmp_path}/", "/a\0"):
            assert (await refused(author, "invalid_params", "blob.add", path=path))["path"] == "path"
        endpoint_ticket = (await author.call("node.ticket"))["ticket"]
        assert (
            "blob" in (await refused(reader, "invalid_params", "blob.get", ticket=endpoint_ticket))["reason"]
        )
        assert names(tmp_path) == ["a"]

        (tmp_path / "b").write_text("mine")
        await refused(reader, "file_exists", "blob.get", **get)
        assert (tmp_path / "b").read_text() == "mine"
        await reader.call("blob.get", **get, overwrite=True, max_bytes=100_000)
        await reader.call("blob.remove", hash=added["hash"])
        assert hash_of(tmp_path / "b") == added["hash"]
        await refused(reader, "unknown_blob", "blob.remove", hash=added["hash"])

        random_file(tmp_path / "a", 100_000)
        await refused(reader, "source_changed", "blob.get", ticket=added["ticket"])
        assert await states(author) == ["changed"]
        await author.call("blob.remove", hash=added["hash"])
        await refused(reader, "unknown_blob", "blob.get", ticket=added["ticket"])


@pytest.mark.skipif(sys.platform != "linux", reason="needs /dev/full")
async def test_a_full_disk_is_named_and_the_download_goes_on(tmp_path):
    # A small file system needs root, so the write itself fails here as it would there.
    code = (
        "import os, runpy; from kukuri_sidecar.rooms.blobs.partial import Partial; append = Partial.append\n"
        "def limited(self, data, tree):\n"
        f"    if self.written >= 1_000_000 and os.path.exists({str(tmp_path / 'full')!r}):\n"
        "        open('/dev/full', 'wb', 0).write(data)\n"
        "    append(self, data, tree)\n"
        "Partial.append = limited; runpy.run_module('kukuri_sidecar', run_name='__main__')"
    )
    async with node() as author, sidecar(line=[sys.executable, "-c", code]) as reader:
        await reader.initialize()
        added = await add(author, tmp_path / "a", 8_000_000)
        get = {"ticket": added["ticket"], "path": str(tmp_path / "b")}
        (tmp_path / "full").touch()
        await refused(reader, "disk_full", "blob.get", **get)
        (tmp_path / "full").unlink()
        assert (await reader.call("blob.get", **get))["received_bytes"] <= 7_000_000
        assert hash_of(tmp_path / "b") == added["hash"]


@pytest.mark.virtual
async def test_the_store_has_a_quota():
    async with node(config={"limits": {"blob_store_bytes": 1_000}}) as small, node() as other:
        await small.call("blob.add", data_b64=b64(content(999)))
        one = await small.call("blob.add", data_b64=b64(b"1"))
        details = await refused(small, "limit_reached", "blob.add", data_b64=b64(b"2"))
        assert (details["limit"], details["max"]) == ("blob_store_bytes", 1_000)
        theirs = await other.call("blob.add", data_b64=b64(b"3"))
        await refused(small, "limit_reached", "blob.get", ticket=theirs["ticket"])
        await small.call("blob.remove", hash=one["hash"])
        assert (await small.call("blob.get", ticket=theirs["ticket"]))["data_b64"] == b64(b"3")
        await small.call("config.set", patch={"limits": {"blob_store_bytes": 1_001}})
        await small.call("blob.add", data_b64=b64(b"2"))


@pytest.mark.long
async def test_a_file_outlives_its_authors_visit_and_a_restart(tmp_path):
    topic, profile = new_topic(), str(tmp_path / "profile")
    async with node() as author, node(data_dir=profile) as member:
        await meet(topic, member, author, mode="signed")
        added = await add(author, tmp_path / "a", 200_000, topic_id=topic)
        assert await states(member) == []
        await member.call("blob.get", hash=added["hash"], topic_id=topic)
    async with node(data_dir=profile) as member, node() as late:
        await meet(topic, late, member, mode="signed")
        await late.call("blob.get", ticket=added["ticket"], topic_id=topic, path=str(tmp_path / "b"))
        assert hash_of(tmp_path / "b") == added["hash"]


@pytest.mark.virtual
async def test_a_private_file_needs_a_proof_of_its_topics_key(tmp_path):
    async with nodes(2) as (author, reader):
        topic = (await author.call("topic.join", topic="staff", key_hex=KEY_HEX))["topic_id"]
        added = await add(author, tmp_path / "a", 100, topic_id=topic)
        wanted = {"hash": added["hash"], "peers": [author.address]}
        await refused(reader, "unknown_blob", "blob.get", **wanted)
        await reader.call("topic.join", topic="staff", key_hex=KEY_HEX)
        await reader.call("blob.get", **wanted, topic_id=topic)


@pytest.mark.long
async def test_only_members_get_the_file_of_a_private_topic(tmp_path):
    async with nodes(5) as (author, member, late, keeper, outsider):
        topic = (await author.call("topic.join", topic="staff", key_hex=KEY_HEX))["topic_id"]
        for host, role in ((member, "member"), (late, "member"), (keeper, "keeper")):
            await host.call("topic.join", **await author.call("topic.invite", topic_id=topic, role=role))
        await are_neighbors(topic, author, member)
        added = await add(author, tmp_path / "a", 50_000, topic_id=topic)
        await member.call("blob.get", hash=added["hash"], topic_id=topic)
        (row,) = (await member.call("blob.list"))["blobs"]
        assert (row["public"], row["topic_ids"]) == (False, [topic])

        # An application that fetches whatever a public room names must not publish its private copy.
        await refused(member, "unknown_blob", "blob.get", hash=added["hash"], peers=[outsider.address])
        other = (await outsider.call("topic.join", topic="staff", key_hex=OTHER_KEY_HEX))["topic_id"]
        await outsider.join(topic)
        everybody = {"hash": added["hash"], "peers": [author.address, member.address]}
        for host, more in ((outsider, {}), (outsider, {"topic_id": other}), (outsider, {"topic_id": topic})):
            await refused(host, "unknown_blob", "blob.get", **everybody, **more)
        await refused(keeper, "unknown_blob", "blob.get", **everybody)
        await refused(keeper, "mode_mismatch", "blob.get", **everybody, topic_id=topic)

        await close_stdin(author)
        await late.call("blob.get", hash=added["hash"], topic_id=topic, peers=[member.address])


@pytest.mark.parametrize(
    "fault",
    [
        "data",
        "silent",
        *(
            pytest.param(one, marks=pytest.mark.long)
            for one in ("pair", "size", "later size", "short", "trickle")
        ),
    ],
)
@pytest.mark.virtual
async def test_the_file_comes_from_the_honest_provider(tmp_path, fault):
    data = content(1_500_000)
    (tmp_path / "a").write_bytes(data)
    async with nodes(2) as (honest, reader), false_provider(data, fault) as (liar, asked):
        blob_hash = hash_of(tmp_path / "a")
        get = {"hash": blob_hash, "path": str(tmp_path / "b")}
        kind = {"short": "unknown_blob", "trickle": "transfer_stalled", "silent": "transfer_stalled"}
        timeout_ms = 3_000 if fault in ("trickle", "silent") else 30_000
        await refused(
            reader, kind.get(fault, "blob_corrupt"), "blob.get", **get, peers=[liar], timeout_ms=timeout_ms
        )
        assert not (tmp_path / "b").exists()
        if await states(reader):
            await reader.call("blob.remove", hash=blob_hash)
        assert names(tmp_path) == ["a"]

        await honest.call("blob.add", path=str(tmp_path / "a"))
        asked.clear()
        await reader.call("blob.get", **get, peers=[liar, honest.address])
        assert asked
        assert (tmp_path / "b").read_bytes() == data


@pytest.mark.long
@pytest.mark.parametrize("killed", ["getter", "provider"])
async def test_a_download_resumes_after_a_kill(tmp_path, killed):
    size, profiles = 12_000_000, {name: str(tmp_path / name) for name in ("getter", "provider")}
    async with (
        node(data_dir=profiles["provider"], config=capped(4_000_000)) as provider,
        node(data_dir=profiles["getter"]) as getter,
    ):
        added = await add(provider, tmp_path / "a", size)
        get = {"ticket": added["ticket"], "path": str(tmp_path / "b")}
        call = await getter.send("blob.get", **get)
        await progress_beyond(getter, size // 2)
        victim = getter if killed == "getter" else provider
        victim.process.kill()
        await victim.process.wait()
        assert not (tmp_path / "b").exists()
        (part,) = tmp_path.glob("b.*.part")
        kept = part.stat().st_size
        same_port = {"net": {"bind_v4": victim.info["bound"][0], "bind_v6": None}}
        async with node(data_dir=profiles[killed], config=same_port) as again:
            if killed == "getter":
                assert await states(again) == ["partial"]
                assert (await again.call("blob.get", **get))["received_bytes"] <= size - kept + 16_384
            else:
                assert (await getter.answer(call, 60))["received_bytes"] == size
    assert kept >= size // 2
    assert hash_of(tmp_path / "b") == added["hash"]


async def test_a_download_gives_up_its_room_by_the_time_that_its_cancellation_is_answered(tmp_path):
    small = {"limits": {"blob_store_bytes": 50_000_000}}
    async with node(config=capped(4_000_000)) as provider, node(config=small) as getter:
        added, photo = await add(provider, tmp_path / "a", 45_000_000), random_file(tmp_path / "b", 8_000_000)
        call = await getter.send("blob.get", ticket=added["ticket"])
        await progress_beyond(getter, 600_000)
        await refused(getter, "limit_reached", "blob.add", path=str(photo), copy=True)
        await getter.send_raw(b'{"jsonrpc":"2.0","method":"$/cancelRequest","params":{"id":%d}}\n' % call)
        await refusal(getter, "cancelled", call)
        await getter.call("blob.add", path=str(photo), copy=True)
        assert sorted(await states(getter)) == ["complete", "partial"]


@pytest.mark.parametrize("damaged", ["part", "part.tree"])
@pytest.mark.long
async def test_a_cancelled_download_resumes_even_if_its_files_were_damaged(tmp_path, damaged):
    async with node(config=capped(1_000_000)) as provider, node() as getter, node() as third:
        added = await add(provider, tmp_path / "a", 4_000_000)
        get = {"ticket": added["ticket"], "path": str(tmp_path / "b")}
        call = await getter.send("blob.get", **get)
        await progress_beyond(getter, 600_000)
        await getter.send_raw(b'{"jsonrpc":"2.0","method":"$/cancelRequest","params":{"id":%d}}\n' % call)
        await refusal(getter, "cancelled", call)
        (file,) = tmp_path.glob(f"b.*.{damaged}")
        with file.open("r+b") as opened:
            opened.seek(400_000 if damaged == "part" else 24 * 64)
            opened.write(bytes(16))
        await provider.call("config.set", patch=capped(0))
        await getter.call("blob.get", **get)
        got = await third.call("blob.get", hash=added["hash"], peers=[getter.address])
        assert hash_of(tmp_path / "b") == hash_of(Path(got["path"])) == added["hash"]


@pytest.mark.parametrize(("age_s", "left"), [(PARTIAL_KEPT_S - 600, ["partial"]), (PARTIAL_KEPT_S, [])])
@pytest.mark.long
async def test_partial_files_expire(tmp_path, age_s, left):
    data, folder, profile = content(100_000), tmp_path / "downloads", str(tmp_path / "profile")
    folder.mkdir()
    (tmp_path / "a").write_bytes(data)
    async with node(data_dir=profile) as getter, false_provider(data, "short") as (provider, _):
        get = {"hash": hash_of(tmp_path / "a"), "peers": [provider], "path": str(folder / "b")}
        await refused(getter, "unknown_blob", "blob.get", **get)
    (part,) = folder.glob("*.part")
    os.utime(part, (part.stat().st_mtime - age_s,) * 2)
    async with node(data_dir=profile) as getter:
        assert await states(getter) == left
    assert len(names(folder)) == 2 * len(left)


@pytest.mark.parametrize("direction", ["up", "down"])
@pytest.mark.long
async def test_messages_pass_a_file_under_a_cap(tmp_path, direction):
    topic, cap = new_topic(), capped(100_000, direction)
    async with (
        node(config=cap if direction == "up" else None) as provider,
        node(config=cap if direction == "down" else None) as getter,
    ):
        await meet(topic, getter, provider, mode="signed")
        added = await add(provider, tmp_path / "a", 10_000_000)
        call = await getter.send("blob.get", ticket=added["ticket"], path=str(tmp_path / "b"))
        await progress_beyond(getter, 1)
        said = [b"%d" % number * 100 for number in range(50)]
        await provider.publish_batch(topic, said, if_busy="wait")
        assert await getter.wait_messages(topic, 50) == said
        assert await states(getter) == ["partial"]
        await getter.call("blob.remove", hash=added["hash"])
        await refusal(getter, "unknown_blob", call)
        assert names(tmp_path) == ["a"]


@pytest.mark.long
async def test_many_downloads_at_once_all_arrive():
    async with nodes(2) as (author, reader):
        blobs = [os.urandom(20_000) for _ in range(40)]
        tickets = [(await author.call("blob.add", data_b64=b64(one)))["ticket"] for one in blobs]
        calls = [await reader.send("blob.get", ticket=ticket) for ticket in tickets * 2]
        assert [(await reader.answer(call))["data_b64"] for call in calls] == [*map(b64, blobs)] * 2

        async def is_idle():
            limits = (await author.call("metrics.get"))["limits"]
            return limits["blob_uploads"]["used"] == 0

        await until(is_idle, "end of the uploads")


@pytest.mark.long
async def test_other_requests_are_refused_and_the_connection_stays():
    data = content(40_001)  # no sequence of hashes
    async with node() as host, bare_endpoint() as (endpoint, _):
        blob_hash = BlobHash.from_hex((await host.call("blob.add", data_b64=b64(data)))["hash"])
        ip, _, port = host.info["bound"][0].rpartition(":")
        channel = (await endpoint.dial(None, [SocketAddr(ip, int(port))], ALPN, Channel, timeout_s=20)).user
        get = encode_get(Get(blob_hash, (1, 2)))
        others = (
            b"\x01" + blob_hash + b"\x01\x00",
            b"\x08\x26" + get[1:],
            b"\0" + blob_hash + b"\x01\0\x01\0",
        )
        with anyio.fail_after(30):
            for request in (*others, b"", get.ljust(MAX_REQUEST_BYTES + 1)):
                with pytest.raises(StreamBroken) as broken:
                    await channel.request(request).receive()
                assert broken.value.code == FORBIDDEN
            for request in [get.ljust(MAX_REQUEST_BYTES - 1), get.ljust(MAX_REQUEST_BYTES), *[get] * 40]:
                assert await channel.request(request).receive_all(1 << 20) == response(data, (1, 2))
