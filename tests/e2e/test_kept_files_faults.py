"""What goes wrong between members and keepers of files ends no node, and leaves nothing behind."""

import os

import pytest

from e2e.hosts import refusal, until
from e2e.kept_files import PICTURE, PRIVATE, add, cached, fetch, kept, naming, share
from e2e.test_blobs import capped
from e2e.test_private_topics import invite, join
from peers.sidecar import node
from sim.devices import b64

pytestmark = pytest.mark.anyio

SLOW = capped(40_000)


def sealed(profile):
    return list((profile / "sealed-files").glob("*/*"))


async def appears(folder, pattern, *, is_there=True):
    async def is_so():
        return bool(list(folder.glob(pattern))) == is_there

    await until(is_so, pattern)


@pytest.mark.long
async def test_a_gallery_comes_from_a_keeper_at_once():
    async with node() as ada, node() as blind:
        topic = await join(ada, **PRIVATE)
        await join(blind, invitation=await invite(ada, topic, "keeper"), mirror={})
        files = [await share(ada, topic, PICTURE[: 20_000 + number]) for number in range(40)]
        assert {await kept(ada, topic, file) for file in files} == {"kept"}
        await ada.call("blob.clear", topic_id=topic)
        calls = [await ada.send("blob.get", topic_id=topic, ticket=file["ticket"]) for file in files]
        assert [(await ada.answer(call))["size"] for call in calls] == [file["size"] for file in files]


@pytest.mark.long
async def test_a_fetch_from_a_keeper_is_removed_outlives_its_kill_and_ends_with_the_identity(tmp_path):
    profile, scratch = {"data_dir": str(tmp_path / "blind")}, (tmp_path / "ada", f"blobs/{16 * '?'}.new")
    async with node(data_dir=str(tmp_path / "ada")) as ada:

        async def begin(file):
            call = await ada.send("blob.get", topic_id=topic, ticket=file["ticket"], wait=True)
            await appears(*scratch)
            return call

        topic = await join(ada, **PRIVATE)
        async with node(**profile, config=SLOW) as blind:
            invitation = await invite(ada, topic, "keeper")
            await join(blind, invitation=invitation, mirror={})
            file = await share(ada, topic, 3 * PICTURE)
            assert await kept(ada, topic, file) == "kept"
            await ada.call("blob.remove", hash=file["hash"])

            call = await begin(file)
            await ada.call("blob.remove", hash=file["hash"])
            await refusal(ada, "unknown_blob", call)
            await appears(*scratch, is_there=False)

            call = await begin(file)
            await ada.call("identity.rotate")
            await refusal(ada, "cancelled", call)
            await appears(*scratch, is_there=False)

            await ada.join(topic, blind.address)
            call = await begin(file)
            blind.process.kill()
            await blind.process.wait()
        async with node(**profile) as blind:
            await join(blind, invitation=await invite(ada, topic, "keeper"), mirror={})
            assert (await ada.answer(call, 90))["data_b64"] == b64(3 * PICTURE)
        await appears(*scratch, is_there=False)


@pytest.mark.long
async def test_a_file_that_changes_while_it_is_sealed_is_not_kept(tmp_path):
    path, data = tmp_path / "picture", 3 * PICTURE
    at = 400_000  # It is read late, but reaches the keeper before the change is noticed.
    path.write_bytes(data)
    stamp = path.stat()

    def change_to(byte):
        with path.open("r+b") as file:
            file.seek(at)
            file.write(byte)
        os.utime(path, ns=(stamp.st_atime_ns, stamp.st_mtime_ns))

    async with node(config=SLOW) as ada, node(data_dir=str(tmp_path / "blind")) as blind:
        topic = await join(ada, **PRIVATE)
        await join(blind, invitation=await invite(ada, topic, "keeper"), mirror={})
        file = await ada.call("blob.add", topic_id=topic, path=str(path), copy=False)
        await ada.publish(topic, naming(file), if_isolated="queue")
        await appears(tmp_path, "blind/sealed-files/*/*.new")
        change_to(bytes([data[at] ^ 1]))
        await ada.call("config.set", patch=capped(400_000))
        await appears(tmp_path, "blind/sealed-files/*/*.part")
        assert await kept(ada, topic, file, 0) == "wanted"
        await add(ada, topic, data)
        assert await kept(ada, topic, file, 28_000) == "kept"
        await ada.call("blob.remove", hash=file["hash"])
        assert await fetch(ada, topic, file) == data


@pytest.mark.long
async def test_a_keeper_that_becomes_a_member_mirrors_in_place_of_its_sealed_files(tmp_path):
    async with node() as ada:
        topic = await join(ada, **PRIVATE)
        async with node(data_dir=str(tmp_path)) as ben:
            await join(ben, invitation=await invite(ada, topic, "keeper"), mirror={})
            file = await share(ada, topic, PICTURE)
            assert await kept(ada, topic, file) == "kept"
        async with node(data_dir=str(tmp_path)) as ben:
            await join(ben, invitation=await invite(ada, topic), mirror={})
            await cached(ben, file)
            assert not sealed(tmp_path)
