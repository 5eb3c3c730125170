"""Folders between real sidecars, and from providers that lie or name files badly."""

import os
import sys
from pathlib import Path

import anyio
import pytest
from blake3 import blake3

from e2e.hosts import are_neighbors, close_stdin, ended, nodes, refused
from kits.blob_kit import bare_endpoint, content, response
from kits.folder_kit import blobs_of, collection_provider, read_folder, small_files, write_folder
from kits.room_secrets import KEY_HEX
from kukuri_sidecar.rooms.blobs.constants import ALPN
from kukuri_sidecar.rooms.blobs.streams import Channel, StreamBroken
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.bao import GROUP_BYTES, LAST_CHUNK
from kukuri_sidecar.wire.blob_request import SIZE_ONLY, UNAVAILABLE, Get, encode_get
from kukuri_sidecar.wire.collection import MAX_HASHES_BYTES, MAX_NAMES_BYTES
from kukuri_sidecar.wire.ids import BlobHash
from peers.sidecar import node

pytestmark = pytest.mark.anyio
posix = pytest.mark.skipif(sys.platform == "win32", reason="needs links")

SIZES = (0, 1, 1_025, 16_384, 16_385, 40_000, 600_000)
FILES = {f"写真/{size}.jpg": content(size) for size in SIZES} | {"同じ": content(1), "a/b/c": b"deep"}


def names(folder):
    return sorted(path.name for path in folder.iterdir())


def named(files, top="d"):
    return sorted((f"{top}/{name}", data) for name, data in files.items())


async def rows(host, *fields):
    return [tuple(row[field] for field in fields) for row in (await host.call("blob.list"))["blobs"]]


async def channel_to(endpoint, host):
    ip, _, port = host.info["bound"][0].rpartition(":")
    return (await endpoint.dial(None, [SocketAddr(ip, int(port))], ALPN, Channel, timeout_s=20)).user


async def test_a_folder_arrives_is_served_on_and_survives_a_restart(tmp_path):
    files, profile = FILES | small_files(600), tmp_path / "profile"
    source, size = write_folder(tmp_path / "d", files), sum(map(len, files.values()))
    async with nodes(2) as (author, third):
        added = await author.call("blob.add", path=str(source))
        assert added["hash"] == blake3(blobs_of(named(files))[0]).hexdigest()
        assert (added["size"], added["files"], added["skipped"]) == (size, len(files), 0)
        async with node(data_dir=str(profile)) as reader:
            get = {"ticket": added["ticket"], "path": str(tmp_path / "b")}
            details = await refused(reader, "blob_too_large", "blob.get", **get, max_bytes=size - 1)
            assert (details["size"], names(tmp_path)) == (size, ["d", "profile"])
            got = await reader.call("blob.get", **get, max_bytes=size)
            assert (got["size"], got["received_bytes"], got["files"], got["name"]) == (
                size,
                size,
                len(files),
                "d",
            )
            assert (await reader.call("blob.get", **get))["received_bytes"] == 0
            await refused(reader, "file_exists", "blob.get", **get | {"path": str(source)})
            for host, task in ((author, "add"), (author, "serve"), (reader, "get")):
                await host.wait("blob.progress", task=task, hash=added["hash"], bytes=size, size=size)
            await close_stdin(reader)
        await close_stdin(author)
        assert names(profile / "blobs" / "folders-1") == [
            f"{added['hash']}.folder",
            f"{added['hash']}.trees",
        ]

        async with node(data_dir=str(profile)) as reader:
            assert await rows(reader, "state", "files", "size", "path") == [
                ("complete", len(files), size, get["path"])
            ]
            ((ticket,),) = await rows(reader, "ticket")
            stored = Path((await third.call("blob.get", ticket=ticket))["path"])
            assert read_folder(stored) == read_folder(tmp_path / "b") == files
            child = {"hash": blake3(content(600_000)).hexdigest(), "peers": [reader.address]}
            await third.call("blob.get", **child, path=str(tmp_path / "child"))

            copied = await reader.call("blob.get", ticket=ticket, path=str(tmp_path / "c"))
            assert (copied["received_bytes"], read_folder(tmp_path / "c")) == (0, files)
            for folder in ("b", "c"):
                assert await rows(reader, "state") == [("complete",)]
                (tmp_path / folder / "同じ").write_text("edited")
            assert await rows(reader, "state") == [("changed",)]
            await reader.call("blob.remove", hash=added["hash"])
            assert (names(profile / "blobs"), len(read_folder(tmp_path / "b"))) == (
                ["partials.json"],
                len(files),
            )
        await third.call("shutdown")  # Once stdin is closed, a slow disk has only 1.5 s for 1,200 files.
        await ended(third)
        assert not stored.parents[1].exists()


@pytest.mark.long
async def test_the_requests_of_sendme_are_answered(tmp_path):
    files = FILES | {f"{at:040}": b"" for at in range(520)}  # The hashes and the names then have trees.
    blobs = blobs_of(named(files))
    async with node() as host, bare_endpoint() as (endpoint, _):
        added = await host.call("blob.add", path=str(write_folder(tmp_path / "d", files)))
        channel, root, last = await channel_to(endpoint, host), bytes.fromhex(added["hash"]), len(blobs) - 1
        for spec, selected in (
            (
                "020001000101ffffffffffffffffff01",
                [(0, (0,)), *((at, LAST_CHUNK) for at in range(1, last + 1))],
            ),
            ("01000100", [(at, (0,)) for at in range(last + 1)]),
            ("020301000100", [(3, (0,))]),
        ):
            answer = await channel.request(b"\0" + root + bytes.fromhex(spec)).receive_all(1 << 24)
            assert answer == b"".join(response(blobs[index], edges) for index, edges in selected)


@posix
@pytest.mark.long
async def test_links_and_the_profile_are_left_out_and_a_copy_outlives_its_source(tmp_path):
    source = write_folder(tmp_path / "d", {"a": b"a", "e/b": content(40_000)})
    write_folder(tmp_path / "secret", {"key": b"secret"})
    (source / "folder").symlink_to(tmp_path / "secret")
    (source / "file").symlink_to(tmp_path / "secret" / "key")
    (source / "empty").mkdir()
    os.mkfifo(source / "pipe")
    async with node(data_dir=str(source / "e" / "profile")) as author, node() as reader:
        added = await author.call("blob.add", path=str(source), copy=True, skip_links=True)
        assert (added["files"], added["skipped"]) == (2, 5)
        (source / "a").unlink()
        await reader.call("blob.get", ticket=added["ticket"], path=str(tmp_path / "b"))
        assert read_folder(tmp_path / "b") == {"a": b"a", "e/b": content(40_000)}
        await refused(
            author, "file_exists", "blob.get", ticket=added["ticket"], path=str(source), overwrite=True
        )

        (source / "12:30.png").touch()
        details = await refused(author, "file_error", "blob.add", path=str(source), skip_links=True)
        assert details["name"] == "d/12:30.png"
        for path in (source / "empty", source / "e" / "profile", source / "pipe"):
            await refused(author, "file_error", "blob.add", path=str(path), collection=True)

        added = await author.call("blob.add", path=str(tmp_path / "secret"))
        (tmp_path / "secret" / "key").write_text("another")
        await refused(reader, "source_changed", "blob.get", ticket=added["ticket"])
        await author.wait("blob.unavailable", hash=added["hash"])


@posix
async def test_nothing_is_written_outside_the_target(tmp_path):
    target, outside = tmp_path / "in" / "b", write_folder(tmp_path / "outside", {"x": b"mine"})
    target.parent.mkdir()
    async with node() as reader:
        for name in ("../x", "d/../../outside/x", str(outside / "x"), "d/A", "d/a/b", "d/NUL"):
            async with collection_provider(blobs_of([("d/a", b"1"), (name, b"2")])) as (get, asked):
                details = await refused(
                    reader, "file_error", "blob.get", **get, path=str(target), overwrite=True
                )
                assert (details["name"], names(target.parent), len(asked)) == (name, [], 2)

        async with collection_provider(blobs_of([("d/a", b"1"), ("d/e/x", b"2")])) as (get, _):
            get |= {"path": str(target), "overwrite": True}
            target.symlink_to(outside)
            await refused(reader, "file_exists", "blob.get", **get)
            target.unlink()
            write_folder(target, {"other": b"stays"})
            (target / "e").symlink_to(outside)
            await refused(reader, "file_exists", "blob.get", **get)
            (target / "e").unlink()
            (target / "a").symlink_to(outside / "x")
            await reader.call("blob.get", **get)
            assert read_folder(target) == {"a": b"1", "e/x": b"2", "other": b"stays"}

        blobs = blobs_of([("d/x", b"3")])
        async with collection_provider(blobs, lambda *all: None if all[:2] == (2, (0,)) else all[2]) as (
            get,
            _,
        ):
            await refused(reader, "unknown_blob", "blob.get", **get, path=str(tmp_path / "c"))
        (partial,) = tmp_path.glob("c.*.part")
        partial.rename(tmp_path / "moved")
        partial.symlink_to(outside)
        async with collection_provider(blobs) as (get, _):
            await refused(reader, "file_error", "blob.get", **get, path=str(tmp_path / "c"))
        await reader.call("blob.remove", hash=get["hash"])

        for files, name in (([("one.txt", b"1")], "one.txt"), ([(".profile", b"1")], None), ([], None)):
            async with collection_provider(blobs_of(files)) as (get, _):
                got = await reader.call("blob.get", **get, path=str(target.parent), keep_name=True)
                assert got["path"] == str(target.parent / (name or get["hash"][:10]))
        assert (target.parent / "one.txt").read_bytes() == b"1"
    assert (read_folder(outside), names(outside)) == ({"x": b"mine"}, ["x"])


@pytest.mark.virtual
async def test_the_list_is_bounded_before_it_is_fetched(tmp_path):
    def claiming(size):
        return lambda index, _, answer: size.to_bytes(8, "little") if index == 1 else answer

    async with node() as reader:
        for blobs, alter, kind, requests in (
            ([bytes(MAX_HASHES_BYTES + 32)], claiming(0), "file_error", 1),
            ([bytes(MAX_HASHES_BYTES), b""], claiming(0), "blob_corrupt", 2),
            ([bytes(33)], claiming(0), "file_error", 1),
            (blobs_of([]), claiming(MAX_NAMES_BYTES + 1), "file_error", 2),
            (blobs_of([]), claiming(MAX_NAMES_BYTES), "unknown_blob", 2),
        ):
            async with collection_provider(blobs, alter) as (get, asked):
                await refused(reader, kind, "blob.get", **get, path=str(tmp_path / "b"))
                assert (len(asked), names(tmp_path)) == (requests, [])


@pytest.mark.long
async def test_a_liar_is_dropped_and_the_next_provider_goes_on(tmp_path):
    blobs = blobs_of(named(FILES))
    small, large = blobs.index(content(40_000)), blobs.index(content(600_000))

    def flipped(at, selection=(0,)):
        return lambda *all: (
            all[2][:-9] + bytes([all[2][-9] ^ 1]) + all[2][-8:] if all[:2] == (at, selection) else all[2]
        )

    def sized(size):
        return lambda *all: response(bytes(size), all[1]) if all[0] == small else all[2]

    async with nodes(2) as (author, reader):
        await author.call("blob.add", path=str(write_folder(tmp_path / "d", FILES)))
        for turn, (alter, kind) in enumerate(
            (
                *((flipped(index), "blob_corrupt") for index in (0, 1, small, large)),
                (sized(100), "blob_corrupt"),
                (sized(400_000), "blob_too_large"),
            )
        ):
            async with collection_provider(blobs, alter) as (get, _):
                get |= {"path": str(tmp_path / str(turn)), "max_bytes": 700_000}
                await refused(reader, kind, "blob.get", **get)
                assert not (tmp_path / str(turn)).exists()
                await reader.call("blob.get", **get | {"peers": [*get["peers"], author.address]})
            assert read_folder(tmp_path / str(turn)) == FILES
            await reader.call("blob.remove", hash=get["hash"])
    assert not list(tmp_path.glob("*.part"))


@pytest.mark.long
async def test_a_download_resumes_within_a_file_after_a_restart(tmp_path):
    files = {"a": b"first", "b": content(30_000), "c": content(900_000), "z": b"last"}
    blobs, profile, path = blobs_of(named(files)), str(tmp_path / "profile"), str(tmp_path / "b")

    def halfway(index, edges, answer):
        return answer if edges == SIZE_ONLY or index < 4 else answer[:500_000] if index == 4 else None

    async with node(data_dir=profile) as reader, collection_provider(blobs, halfway) as (get, _):
        await refused(reader, "unknown_blob", "blob.get", **get, path=path)
        await close_stdin(reader)
    (partial,) = tmp_path.glob("b.*.part")
    (partial / "files" / "a").write_bytes(b"false")
    async with node(data_dir=profile) as reader, collection_provider(blobs) as (get, asked):
        assert await rows(reader, "state", "files", "size") == [("partial", 4, 930_009)]
        got = await reader.call("blob.get", **get, path=path)
        groups = 500_000 // GROUP_BYTES
        assert list(asked[-1].selected(5)) == [(2, (0,)), (4, (16 * groups,)), (5, (0,))]
        assert got["received_bytes"] == 900_009 - groups * GROUP_BYTES
        assert (read_folder(tmp_path / "b"), names(tmp_path)) == (files, ["b", "profile"])


@pytest.mark.long
async def test_a_running_download_can_be_removed(tmp_path):
    source = write_folder(tmp_path / "d", {"a": b"a", "b": content(2_000_000)})
    async with node(config={"bandwidth": {"up_bytes_per_s": 20_000}}) as author, node() as reader:
        added = await author.call("blob.add", path=str(source))
        async with anyio.create_task_group() as tasks:
            get = {"ticket": added["ticket"], "path": str(tmp_path / "b")}
            tasks.start_soon(lambda: refused(reader, "unknown_blob", "blob.get", **get))
            await reader.wait("blob.progress", task="get")
            await reader.call("blob.remove", hash=added["hash"])
        assert (names(tmp_path), await rows(reader, "state")) == (["d"], [])


@pytest.mark.long
async def test_only_members_get_a_private_folder_or_its_files(tmp_path):
    blobs = blobs_of(named(FILES))
    async with nodes(3) as (author, member, outsider), bare_endpoint() as (endpoint, _):
        topic = (await author.call("topic.join", topic="staff", key_hex=KEY_HEX))["topic_id"]
        await member.call("topic.join", **await author.call("topic.invite", topic_id=topic))
        await are_neighbors(topic, author, member)
        added = await author.call("blob.add", path=str(write_folder(tmp_path / "d", FILES)), topic_id=topic)
        child = {"hash": blake3(blobs[2]).hexdigest()}
        await member.call("blob.get", **child, topic_id=topic)
        await member.call("blob.remove", **child)
        await member.call("blob.get", hash=added["hash"], collection=True, topic_id=topic)
        assert await rows(member, "public", "topic_ids") == [(False, [topic])]

        holders = [author.address, member.address]
        await refused(outsider, "unknown_blob", "blob.get", ticket=added["ticket"], peers=holders)
        for blob in blobs[:3]:
            await refused(outsider, "unknown_blob", "blob.get", hash=blake3(blob).hexdigest(), peers=holders)
        # A public room that names the folder does not get this member's copy.
        await refused(member, "unknown_blob", "blob.get", ticket=added["ticket"])
        # Nor does a public blob open what it lists, even if it is the folder's own sequence of hashes.
        (tmp_path / "list").write_bytes(blobs[0])
        await author.call("blob.add", path=str(tmp_path / "list"))
        channel = await channel_to(endpoint, author)
        for edges in ((0,), SIZE_ONLY):
            with pytest.raises(StreamBroken) as broken:
                await channel.request(
                    encode_get(Get(BlobHash.from_hex(added["hash"]), (), b"", ((2, edges),)))
                ).receive()
            assert broken.value.code == UNAVAILABLE

        await member.call("topic.leave", topic_id=topic, remove_blobs=True)
        assert await rows(member, "hash") == []
