"""A blob is served while its bytes exist anywhere, and a topic's blobs can be listed and removed."""

import os
import sys

import anyio
import pytest

from e2e.hosts import health_of, meet, new_topic, nodes, refusal, refused
from e2e.test_blobs import add, b64, states
from kits.blob_kit import content, hash_of
from kits.room_secrets import KEY_HEX
from peers.sidecar import node

pytestmark = pytest.mark.anyio


@pytest.fixture(scope="module")
async def pair():
    async with nodes(2) as hosts:
        yield hosts


async def rows(host, **params):
    return {row["hash"]: row for row in (await host.call("blob.list", **params))["blobs"]}


async def fetch_anew(host, added):
    """Download all of a blob, and forget it."""
    got = await host.call("blob.get", ticket=added["ticket"])
    assert got["received_bytes"] == added["size"]
    await host.call("blob.remove", hash=added["hash"])


async def test_a_copy_outlives_its_file(pair, tmp_path):
    author, reader = pair
    added = await add(author, tmp_path / "a", 5_000_000, copy=True)
    (tmp_path / "a").unlink()
    await fetch_anew(reader, added)
    assert (await rows(author))[added["hash"]]["path"] is None


async def test_a_file_that_is_saved_again_unchanged_is_served(pair, tmp_path):
    author, reader = pair
    added = await add(author, tmp_path / "a", 50_000)
    (tmp_path / "new").write_bytes((tmp_path / "a").read_bytes())
    os.utime(tmp_path / "new", (1, 1))
    (tmp_path / "new").replace(tmp_path / "a")
    await fetch_anew(reader, added)
    assert (await rows(author))[added["hash"]]["state"] == "complete"


@pytest.mark.parametrize("change", ["deleted", "edited", "edited with its old time"])
async def test_the_sender_hears_of_a_lost_file(pair, tmp_path, change):
    author, reader = pair
    topic, file = new_topic(), tmp_path / "a"
    await author.join(topic)
    added = await add(author, file, 50_000, topic_id=topic, copy=False)
    data, before = file.read_bytes(), file.stat()
    if change == "deleted":
        file.unlink()
    else:
        file.write_bytes(bytes(50_000))
        os.utime(file, ns=(0, 0 if change == "edited" else before.st_mtime_ns))
    await refused(reader, "source_changed", "blob.get", ticket=added["ticket"])
    assert (await author.wait("blob.unavailable", hash=added["hash"]))["topic_ids"] == [topic]
    assert (await rows(author))[added["hash"]]["state"] == "changed"
    file.write_bytes(data)
    await fetch_anew(reader, added)


@pytest.mark.parametrize("deleted", ["first", "second"])
@pytest.mark.parametrize("second_by", ["blob.add", "blob.get"])
async def test_the_intact_one_of_two_files_is_served(pair, tmp_path, deleted, second_by):
    author, reader = pair
    added = await add(author, tmp_path / "first", 50_000)
    if second_by == "blob.add":
        (tmp_path / "second").write_bytes((tmp_path / "first").read_bytes())
        await author.call("blob.add", path=str(tmp_path / "second"))
    else:
        await author.call("blob.get", hash=added["hash"], path=str(tmp_path / "second"))
    (tmp_path / deleted).unlink()
    await fetch_anew(reader, added)
    assert [(await rows(author))[added["hash"]]["path"]] == [str(path) for path in tmp_path.iterdir()]


@pytest.mark.virtual
async def test_removing_a_topic_keeps_what_is_used_elsewhere(pair, tmp_path):
    author, reader = pair
    public, private = new_topic(), (await author.call("topic.join", key_hex=KEY_HEX))["topic_id"]
    await author.join(public)
    uses = {"only": [public], "private too": [public, private], "anywhere": [public, None]}
    hashes = {}
    for name, topics in uses.items():
        for topic in topics:
            hashes[name] = (await author.call("blob.add", data_b64=b64(name.encode()), topic_id=topic))[
                "hash"
            ]
    file = await add(author, tmp_path / "a", 20_000, topic_id=public, copy=False)
    assert {*await rows(author, topic_id=public)} == {*hashes.values(), file["hash"]}
    assert (await rows(author, topic_id=private))[hashes["private too"]]["held_for"] == [public, private]
    await author.call("blob.remove", hash=file["hash"], topic_id=public)
    await refused(author, "unknown_blob", "blob.remove", hash=hashes["only"], topic_id=private)
    assert await author.call("blob.clear", topic_id=public) == {"removed": 3}
    left = await rows(author)
    assert [name for name, one in hashes.items() if one in left] == ["private too", "anywhere"]
    assert (tmp_path / "a").exists()
    await reader.call("blob.get", hash=hashes["anywhere"], peers=[author.address])
    await refused(reader, "unknown_blob", "blob.get", hash=hashes["private too"], peers=[author.address])


@pytest.mark.virtual
async def test_a_full_store_warns_spares_paths_and_is_freed_by_leaving(pair, tmp_path):
    author, topic = pair[0], new_topic()
    async with node(config={"limits": {"blob_store_bytes": 20_100}}) as small:
        await meet(topic, small, author)
        picture = await author.call("blob.add", data_b64=b64(content(20_000)), topic_id=topic)
        await small.call("blob.get", hash=picture["hash"], topic_id=topic)
        later = await add(author, tmp_path / "a", 20_000)
        await refused(small, "limit_reached", "blob.get", ticket=later["ticket"])
        await refused(small, "limit_reached", "blob.add", path=str(tmp_path / "a"), copy=True)
        got = await small.call("blob.get", ticket=later["ticket"], path=str(tmp_path / "b"))
        assert (got["served"], hash_of(tmp_path / "b")) == (False, later["hash"])
        assert await states(small) == ["complete"]
        assert "limits.blob_store_bytes" in (await health_of(small, "storage", "degraded"))["detail"]
        waiting = await small.send("blob.get", hash="ab" * 32, peers=[author.address], wait=True)
        await small.call("topic.leave", topic_id=topic, remove_blobs=True)
        assert await states(small) == []
        await health_of(small, "storage", "disabled")
        await small.call("blob.remove", hash="ab" * 32)
        await refusal(small, "unknown_blob", waiting)
        assert (await small.call("blob.get", ticket=later["ticket"]))["served"]


@pytest.mark.skipif(sys.platform == "linux", reason="Linux has no mark for downloads")
async def test_a_download_is_marked_as_one(pair, tmp_path):
    author, reader = pair
    ticket = (await add(author, tmp_path / "a", 20_000))["ticket"]
    for name in ("fetched.exe", "copied.exe"):
        await reader.call("blob.get", ticket=ticket, path=str(tmp_path / name))
        if sys.platform == "win32":
            assert b"ZoneId=3" in (tmp_path / f"{name}:Zone.Identifier").read_bytes()
        else:
            shown = await anyio.run_process(["xattr", "-p", "com.apple.quarantine", tmp_path / name])
            assert shown.stdout.startswith(b"0081;")
