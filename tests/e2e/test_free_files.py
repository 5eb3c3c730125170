"""A room with `free_files` on real processes: locked files, a small disk, bursts and a long life."""

import os
import sqlite3
from contextlib import closing, nullcontext, suppress

import anyio
import pytest

from e2e.groups import bring, create, put, shows
from e2e.hosts import join, until
from e2e.kept_files import add, fetch, kept, naming, share
from kits.freed_files import ROOM, SMALL, given_up, held, keeps_only, picture, say
from peers.sidecar import RpcError, node
from sim.devices import b64

pytestmark = pytest.mark.anyio


@pytest.mark.long
@pytest.mark.parametrize("locked", ["room-files.sqlite", "history-*.sqlite2"])
async def test_nothing_goes_while_a_file_cannot_be_written(tmp_path, locked):
    async with node(config=SMALL, data_dir=str(tmp_path)) as ada:
        topic = await join(ada, **ROOM)
        file = await share(ada, topic, picture())
        await keeps_only(ada, file)
        spare = await given_up(ada, topic)
        with closing(sqlite3.connect(next(tmp_path.glob(locked)), timeout=20)) as other:
            other.execute("BEGIN IMMEDIATE")
            with pytest.raises(RpcError, match="locked") if "history" in locked else nullcontext():
                await say(ada, topic, file)
            await keeps_only(ada, file, spare)


@pytest.mark.long
async def test_values_that_are_replaced_in_a_burst_give_way():
    async with node(config=SMALL) as ada:
        topic = await join(ada, **ROOM)
        files = [await add(ada, topic, picture()) for _ in range(15)]
        writes = [[{"key": "logo", "value_b64": b64(naming(one))}] for one in files]
        for call in [await ada.send("state.set", topic_id=topic, entries=one) for one in writes]:
            await ada.answer(call)
        await keeps_only(ada, files[-1])


@pytest.mark.long
@pytest.mark.needs("mounts")
async def test_old_versions_give_way_on_a_disk_that_is_smaller_than_the_store(tmp_path):
    disk, path = tmp_path / "disk", tmp_path / "film"
    disk.mkdir()
    mount = 'mount -t tmpfs -o size=30m,mode=700 none "$0" && exec "$@"'
    async with node(prefix=["unshare", "-rm", "sh", "-c", mount, str(disk)], data_dir=str(disk)) as ada:
        topic = await join(ada, **ROOM)
        for _ in range(5):
            path.write_bytes(os.urandom(8 << 20))
            file = await ada.call("blob.add", topic_id=topic, path=str(path), copy=True)
            await put(ada, topic, film=naming(file))
        assert file["hash"] in await held(ada)


@pytest.mark.parametrize(
    ("times", "store_bytes"),
    [
        pytest.param(20, 500_000, marks=pytest.mark.long),
        pytest.param(2_000, 20_000_000, marks=[pytest.mark.slow, pytest.mark.timeout(1_800)]),
    ],
)
async def test_a_picture_is_replaced_again_and_again(tmp_path, times, store_bytes):
    def member(name):
        return node(config={"limits": {"blob_store_bytes": store_bytes}}, data_dir=str(tmp_path / name))

    async def sees(host, file, content):
        assert await fetch(host, topic, file) == content
        await shows(host, topic, picture=naming(file))

    async def is_within_quota():
        return disk_bytes(next(tmp_path.glob("keeper/sealed-files/*"))) <= store_bytes

    def disk_bytes(folder):
        total = 0
        for path in folder.rglob("*"):
            with suppress(FileNotFoundError):
                total += 0 if path.name.endswith("-wal") else path.stat().st_size  # Logs come and go.
        return total

    async with member("ada") as ada, member("ben") as ben, member("cy") as cy, member("keeper") as keeper:
        topic, hosts, sizes = await create(ada), (ada, ben, cy), []
        await join(ada, topic_id=topic, free_files=True)
        for host in (ben, cy):
            await bring(ada, topic, host, free_files=True)
        await bring(ada, topic, keeper, "keeper", mirror={"max_bytes": store_bytes})
        for version in range(1, times + 1):
            author, content = hosts[version % 3], os.urandom(100_000)
            file = await add(author, topic, content)
            await put(author, topic, picture=naming(file))
            async with anyio.create_task_group() as tasks:
                for host in hosts:
                    tasks.start_soon(sees, host, file, content)
            if version % (times // 5) == 0:
                assert await kept(author, topic, file) == "kept"
                await until(is_within_quota, "a keeper within its quota")
                sizes.append(max(map(disk_bytes, tmp_path.iterdir())))
        print("the largest profile, in bytes:", sizes)
        print("the keeper:", await keeper.call("blob.usage"))
        assert max(sizes) < store_bytes + 500_000 + 300 * times  # The index keeps the latest freed hashes.
