"""The store of blobs deletes only its own files, closes them to others, and keeps private ones private."""

import os
import stat
import sys
from pathlib import Path

import pytest
from blake3 import blake3

from e2e.hosts import refused
from e2e.test_blobs import b64, names
from kits.blob_kit import content, false_provider, tree
from kits.room_secrets import KEY_HEX
from peers.sidecar import node

pytestmark = pytest.mark.anyio
posix_only = pytest.mark.skipif(sys.platform == "win32", reason="needs modes and links")

HEX = "ab" * 32
FOREIGN = ["photo.jpg", "a.new", "a.data", "a.tree", "a.part", "a.json", HEX, f"{HEX}.jpg", f"{HEX}.new"]
FOREIGN += [f"{HEX}.data", f"{HEX}.tree", f"{'cd' * 32}.json", f"{'cd' * 32}.data"]


def mode(path):
    return stat.S_IMODE(path.stat().st_mode)


@pytest.mark.parametrize("method", ["blob.add", "blob.get"])
@pytest.mark.repeated
async def test_a_foreign_file_with_a_name_that_the_store_needs_is_kept(tmp_path, method):
    data, store = content(50_000), tmp_path / "blobs"
    blob_hash = blake3(data).hexdigest()
    store.mkdir()
    foreign = ["partials.json", *(f"{blob_hash}.{suffix}" for suffix in ("json", "data", "tree"))]
    for name in foreign:
        (store / name).write_text(name)
    async with node(data_dir=str(tmp_path)) as host, node() as other:
        ticket = (await other.call("blob.add", data_b64=b64(data)))["ticket"]
        await host.call(method, **({"ticket": ticket} if method == "blob.get" else {"data_b64": b64(data)}))
        assert (store / f"{blob_hash}.tree").read_bytes() == tree(data)
        await host.call("blob.remove", hash=blob_hash)
    assert {path.read_text() for path in store.iterdir()} - {"{}"} == {*foreign}


async def test_a_file_of_the_host_stays_even_inside_the_store(tmp_path):
    async with node() as host:
        stored = await host.call("blob.add", data_b64=b64(b"stored"))
        store = Path((await host.call("blob.get", hash=stored["hash"]))["path"]).parent
        own = store / f"{blake3(b'mine').hexdigest()}.data"
        own.write_bytes(b"mine")
        await host.call("blob.remove", hash=(await host.call("blob.add", path=str(own)))["hash"])
        own = own.rename(store / "mine")
    assert names(store) == ["mine"]
    own.unlink()
    store.rmdir()


@posix_only
@pytest.mark.long
async def test_the_store_is_closed_to_others_and_a_download_follows_the_umask(tmp_path):
    before = os.umask(0o027)
    try:
        async with node(data_dir=str(tmp_path / "profile")) as host, node() as other:
            await host.call("blob.add", data_b64=b64(content(40_000)))
            for size, path in ((50_000, None), (50_000, tmp_path / "copied"), (60_000, tmp_path / "fetched")):
                ticket = (await other.call("blob.add", data_b64=b64(content(size))))["ticket"]
                await host.call("blob.get", ticket=ticket, path=path and str(path))
            async with false_provider(content(99_000), "short") as (provider, _):
                wanted = blake3(content(99_000)).hexdigest()
                await refused(host, "unknown_blob", "blob.get", hash=wanted, peers=[provider])
    finally:
        os.umask(before)
    assert {mode(path) for path in (tmp_path / "profile" / "blobs").iterdir()} == {0o600, 0o400}
    assert mode(tmp_path / "copied") == mode(tmp_path / "fetched") == 0o640


@pytest.mark.virtual
async def test_no_default_makes_a_private_file_public(tmp_path):
    secret = {"data_b64": b64(b"salaries")}
    async with node(data_dir=str(tmp_path)) as host:
        topic = (await host.call("topic.join", key_hex=KEY_HEX))["topic_id"]
        blob = {"hash": (await host.call("blob.add", **secret, topic_id=topic))["hash"]}
    async with node(data_dir=str(tmp_path)) as host, node() as outsider, node() as leaker:
        await refused(host, "unknown_topic", "blob.add", **secret, topic_id=topic)
        await refused(host, "invalid_params", "blob.add", **secret, topic_id="")
        await host.call("topic.join", key_hex=KEY_HEX)
        await host.call("topic.leave", topic_id=topic)
        await host.join(topic)
        await refused(host, "access_mismatch", "blob.add", **secret, topic_id=topic)
        await refused(host, "access_mismatch", "blob.get", **blob, topic_id=topic)
        await host.call("blob.get", ticket=(await leaker.call("blob.add", **secret))["ticket"])
        (row,) = (await host.call("blob.list"))["blobs"]
        assert (row["public"], row["topic_ids"]) == (False, [topic])
        await refused(outsider, "unknown_blob", "blob.get", **blob, peers=[host.address])
