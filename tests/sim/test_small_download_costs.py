"""Downloads of one group: what they cost in flushes and memory, and that they are verified."""

import os
from asyncio import gather
from pathlib import Path
from weakref import WeakSet

import pytest

from kukuri_sidecar.errors import BlobCorrupt
from kukuri_sidecar.rooms.blobs.constants import MAX_DOWNLOADS
from kukuri_sidecar.rooms.blobs.partial import InMemory
from kukuri_sidecar.wire.bao import GROUP_BYTES
from sim.family import founder
from sim.safe_files import add, member, opens
from sim.town.town import in_town


def stamp(status):
    return status.st_ino, status.st_size, status.st_mtime_ns


@in_town
async def test_only_the_data_and_the_record_are_flushed(town):
    ada, flushed, counts = await founder(town), [], []
    ben = await member(town, ada)
    assert await opens(ben, await add(ada))
    for size in 0, GROUP_BYTES, GROUP_BYTES + 1:
        for target in {}, {"path": str(town.new_folder() / "thumbnail")}:
            file = await add(ada, size + (size == 0 and bool(target)))
            with pytest.MonkeyPatch.context() as patch:
                patch.setattr("os.fsync", lambda fd: flushed.append(stamp(os.fstat(fd))))
                got = await ben.call("blob.get", ticket=file["ticket"], **target)
            (record,) = ben.laptop._profile.glob(f"blobs/{file['hash']}.json")
            assert {stamp(one.stat()) for one in (Path(got["path"]), record)} <= set(flushed)
            counts.append(len(flushed))
            flushed.clear()
    assert counts[:4] == [2] * 4
    assert min(counts[4:]) > 2, "a larger one is recorded first, so that it can resume"


@in_town
async def test_few_are_in_memory_at_once(town):
    ada, alive, counts, begin = await founder(town), WeakSet(), [], InMemory.__init__
    ben = await member(town, ada)
    files = [await add(ada, GROUP_BYTES) for _ in range(3 * MAX_DOWNLOADS)]

    def beginning(small, *blob):
        alive.add(small)
        counts.append(len(alive))
        begin(small, *blob)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(InMemory, "__init__", beginning)
        assert all(await gather(*(opens(ben, one) for one in files)))
    assert len(counts) >= len(files)
    assert 1 < max(counts) <= MAX_DOWNLOADS


@pytest.mark.parametrize("has_target", [False, True])
@in_town
async def test_false_data_reaches_neither_the_store_nor_the_target(town, has_target):
    ada, folder, append = await founder(town), town.new_folder(), InMemory.append
    ben, file = await member(town, ada), await add(ada, 100)
    target = {"path": str(folder / "thumbnail")} if has_target else {}
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(InMemory, "append", lambda small, data, tree: append(small, data[::-1], tree))
        with pytest.raises(BlobCorrupt):
            await ben.call("blob.get", ticket=file["ticket"], **target)
    assert [*folder.iterdir(), *ben.laptop._profile.glob(f"blobs/{file['hash']}*")] == []
