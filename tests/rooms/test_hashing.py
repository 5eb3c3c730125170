"""Trees from the blake3 package's private state, and from the fallback. The lanes give the expected bytes."""

import ctypes
import hashlib
import io
import mmap
import random
import sys
from copy import copy

import pytest
from blake3 import blake3

from kits.blob_kit import content, response, tree
from kukuri_sidecar.rooms.blobs import cv_stack, hashing
from kukuri_sidecar.rooms.blobs.counters import HASHED
from kukuri_sidecar.rooms.blobs.hashing import STEP_BYTES, first_false, write_tree
from kukuri_sidecar.wire.bao import GROUP_BYTES, LAST_CHUNK, ResponseReader, proven_size, tree_bytes, walk
from kukuri_sidecar.wire.chaining_values import VALUE_BYTES

pytestmark = pytest.mark.anyio

BATCH_BYTES = 2 * STEP_BYTES  # The real one would make the sources large.


class InMemory:
    def __init__(self, data):
        self.size, self.reads, self._data = len(data), [], data

    def read(self, start, size):
        self.reads.append(start)
        return self._data[start : start + size]


@pytest.fixture(autouse=True)
def hashed(monkeypatch):
    """Return a function that tells how many bytes this test has hashed: all, and by the fallback."""
    monkeypatch.setattr(cv_stack, "_has_given_up", False)
    before = copy(HASHED)
    return lambda: (HASHED.all_bytes - before.all_bytes, HASHED.fallback_bytes - before.fallback_bytes)


@pytest.fixture(params=["not found", "stack moved", "chunk moved", "bad pointer"])
def another_build(request, monkeypatch):
    (stack_at, slot), chunk = cv_stack._places()
    places = {
        "not found": None,
        "stack moved": ((stack_at + VALUE_BYTES, slot), chunk),
        "chunk moved": ((stack_at, slot), (stack_at + 1, slot)),
        "bad pointer": ((1 << 62, slot), (1 << 62, slot)),
    }
    monkeypatch.setattr(cv_stack, "_places", lambda: places[request.param])


async def hash_and_tree(source):
    written = io.BytesIO()
    return await write_tree(source, written), written.getvalue()


@pytest.mark.parametrize("groups", [0, 1, 2, 3, 4, 7, 16, 17])
async def test_every_kind_of_end_gives_the_tree_of_the_lanes(groups, hashed):
    for more in (0, 1, 64, 65, 1_024, 1_025, 7_168, 16_383):
        data = random.randbytes(groups * GROUP_BYTES + more)
        assert await hash_and_tree(InMemory(data)) == (blake3(data).digest(), tree.__wrapped__(data))
    assert hashed()[1] == 0


@pytest.mark.parametrize("size", [STEP_BYTES, BATCH_BYTES, BATCH_BYTES + 1, 2 * BATCH_BYTES + 20_000])
async def test_a_large_source_is_read_once_and_a_getter_accepts_its_tree(size, hashed, monkeypatch):
    monkeypatch.setattr(hashing, "BATCH_BYTES", BATCH_BYTES)
    data, told, written = content(size), [], io.BytesIO()
    source = InMemory(data)
    assert await write_tree(source, written, told.append) == blake3(data).digest()
    assert source.reads == list(range(0, size, STEP_BYTES))
    assert told == [*range(STEP_BYTES, size, STEP_BYTES), size]
    assert hashed() == (size, 0)
    pairs = written.getvalue()
    assert len(pairs) == tree_bytes(size)
    parts = (
        pairs[4 * cut - 64 : 4 * cut] if cut < end else data[1_024 * start : 1_024 * end]
        for start, cut, end in walk(size, (0,))
    )
    reader = ResponseReader(blake3(data).digest(), size, 0)
    assert reader.feed([size.to_bytes(8, "little"), *parts])[1] == pairs


@pytest.mark.usefixtures("another_build")
async def test_the_fallback_gives_the_same_tree(monkeypatch, hashed):
    for name, groups in (("LANES_BYTES", 2), ("STEP_BYTES", 4), ("BATCH_BYTES", 8)):
        monkeypatch.setattr(hashing, name, groups * GROUP_BYTES)
    data = content(17 * GROUP_BYTES + 5)
    assert await hash_and_tree(InMemory(data)) == (blake3(data).digest(), tree(data))
    first, slowly = hashed()
    assert slowly == len(data)
    await hash_and_tree(InMemory(data))
    assert hashed() == (first + len(data), 2 * len(data))  # What has failed is not tried again.


async def false_group(size, at):
    data, false = content(size), bytearray(content(size))
    false[at] ^= 1
    pairs = (await hash_and_tree(InMemory(data)))[1] if size > STEP_BYTES else tree(data)
    return await first_false(blake3(data).digest(), InMemory(false), io.BytesIO(pairs), has_false_data=True)


@pytest.mark.parametrize("at", [0, GROUP_BYTES, STEP_BYTES - 1, STEP_BYTES, STEP_BYTES + 19_999])
async def test_false_data_is_found_without_the_fallback(at, hashed):
    assert await false_group(STEP_BYTES + 20_000, at) == at - at % GROUP_BYTES
    assert hashed()[1] == 0


@pytest.mark.usefixtures("another_build")
async def test_a_misread_value_is_not_taken_for_false_data(hashed):
    assert await false_group(100_000, 90_000) == 5 * GROUP_BYTES
    assert hashed()[1] == 100_000


@pytest.mark.parametrize("size", [1_025, 2_048, 3_137, 16_384, 17_409, 40_000, 65_536, 130_001])
def test_the_last_chunk_is_proven_without_the_lanes(size, monkeypatch):
    data = content(size)
    tree(data)
    monkeypatch.delattr("kukuri_sidecar.rooms.blobs.files.chunk_values")
    assert proven_size(blake3(data).digest(), response(data, LAST_CHUNK)) == size


@pytest.mark.parametrize("edges", [LAST_CHUNK, (33, 34, 37), (35, 36), (0, 1, 38, 39)])
def test_pairs_inside_groups_are_those_of_the_fallback(edges, monkeypatch):
    fast = response(content(40_000), edges)
    monkeypatch.setattr(cv_stack, "_has_given_up", True)
    assert response(content(40_000), edges) == fast


@pytest.mark.usefixtures("another_build")
def test_a_misread_value_is_not_served():
    assert proven_size(blake3(content(40_000)).digest(), response(content(40_000), LAST_CHUNK)) == 40_000


def test_the_search_in_another_kind_of_object_finds_nothing(monkeypatch, caplog):
    monkeypatch.setattr(cv_stack, "blake3", hashlib.blake2b)  # Most of its words are no valid addresses.
    assert cv_stack._places.__wrapped__() is None
    assert cv_stack.group_hasher(100_000) is None
    assert "a minute per GB" in caplog.text


@pytest.mark.skipif(sys.platform == "win32", reason="uses mprotect")
def test_memory_is_copied_up_to_a_page_that_cannot_be_read():
    pages = mmap.mmap(-1, 2 * mmap.PAGESIZE)
    pages.write(content(mmap.PAGESIZE))
    end = ctypes.addressof(ctypes.c_char.from_buffer(pages)) + mmap.PAGESIZE
    assert ctypes.CDLL(None).mprotect(ctypes.c_void_p(end), ctypes.c_size_t(mmap.PAGESIZE), 0) == 0
    assert cv_stack._copy(end - 1_000, 2_048) == content(mmap.PAGESIZE)[-1_000:]
