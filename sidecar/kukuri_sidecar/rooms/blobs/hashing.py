"""Computes the hash and the tree of a file, and finds the place at which a download is false.

The values of groups come from the blake3 package (``cv_stack.py``). The lanes compute the pairs above them,
and everything if that fails. Both run on the event loop, in steps of a few milliseconds: in a thread, the
lanes would keep the interpreter's lock from the loop, and the package would wait for it after every 32 KiB.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import BinaryIO, Protocol

from anyio import to_thread
from anyio.lowlevel import checkpoint
from blake3 import blake3

from kukuri_sidecar.rooms.blobs.counters import HASHED
from kukuri_sidecar.rooms.blobs.cv_stack import give_up, group_hasher
from kukuri_sidecar.wire.bao import GROUP_BYTES, PairChecks, group_values, pair_offset, root_of, tree_of, walk
from kukuri_sidecar.wire.chaining_values import CHUNK_BYTES, PAIR_BYTES, VALUE_BYTES, chunk_steps
from kukuri_sidecar.wire.ids import BlobHash

LANES_BYTES = 1 << 20
STEP_BYTES = 4 << 20  # This much takes the package 1 to 2 ms.
BATCH_BYTES = 64 << 20  # The pairs above this much take the lanes 8 ms; smaller batches cost more in all.


class Readable(Protocol):
    """Bytes of a known size, such as a ``Source``."""

    @property
    def size(self) -> int:
        """The number of bytes."""

    def read(self, start: int, size: int) -> bytes:
        """Return ``size`` bytes, or fewer at the end. It is called in a thread, one call at a time."""


async def hash_up_to(source: Readable, size: int) -> blake3:
    """Return a hasher that has taken the first ``size`` bytes."""
    hasher = blake3()

    def take(start: int) -> None:
        hasher.update(source.read(start, min(STEP_BYTES, size - start)))

    for start in range(0, size, STEP_BYTES):
        await to_thread.run_sync(take, start)
    return hasher


async def write_tree(
    source: Readable, tree: BinaryIO, on_progress: Callable[[int], None] = lambda _: None
) -> BlobHash:
    """Return the hash, and write the tree into an empty file. Up to ``GROUP_BYTES`` the tree is empty.

    It reads once, in order and in steps of ``STEP_BYTES``. ``on_progress`` gets the bytes read so far.
    """
    if source.size <= GROUP_BYTES:
        return BlobHash((await hash_up_to(source, source.size)).digest())
    groups = _Groups(source)
    root = await _write_pairs(groups, source.size, tree, on_progress)
    if root == groups.hasher.digest():  # This proves every value of the tree.
        return BlobHash(root)
    if not groups.fast:
        raise RuntimeError("the tree does not give the hash")
    give_up()
    await to_thread.run_sync(tree.seek, 0)
    return await write_tree(source, tree, on_progress)


async def first_false(
    blob_hash: BlobHash, source: Readable, tree: BinaryIO, *, has_false_data: bool
) -> int | None:
    """Return the offset of the first group whose pairs, or data, do not fit the hash."""
    if source.size <= GROUP_BYTES:
        return 0 if has_false_data else None
    checks, nodes, groups = PairChecks(blob_hash), walk(source.size, (0,)), _Groups(source)
    wanted = (checks.take(start, end) for start, cut, end in nodes if _is_data(start, cut, end, checks, tree))
    for start in range(0, source.size, STEP_BYTES):
        expected = await to_thread.run_sync(list[bytes], islice(wanted, STEP_BYTES // GROUP_BYTES))
        if (chunk := checks.first_false()) is not None:
            return chunk * CHUNK_BYTES
        found = await groups.step(start) if has_false_data else b"".join(expected)
        for index, value in enumerate(expected):
            if not found.startswith(value, index * VALUE_BYTES):
                at = start + index * GROUP_BYTES
                # A provider is dropped for this, so the lanes must agree.
                group = await to_thread.run_sync(source.read, at, GROUP_BYTES)
                if not groups.fast or await _by_lanes(group, at) != value:
                    return at
                give_up()
                return await first_false(blob_hash, source, tree, has_false_data=True)
    return None


class _Groups:
    """Hashes a source of more than one group from its start."""

    def __init__(self, source: Readable) -> None:
        self.fast = group_hasher(source.size)
        self.hasher = self.fast.hasher if self.fast else blake3()
        self._source = source

    async def step(self, start: int) -> bytes:
        """Return the values of the groups in the next ``STEP_BYTES``."""
        data, values = await to_thread.run_sync(self._source.read, start, STEP_BYTES), b""
        HASHED.all_bytes += len(data)
        if self.fast:
            return self.fast.take(data)
        HASHED.fallback_bytes += len(data)
        self.hasher.update(data)
        for at in range(0, len(data), LANES_BYTES):
            values += await _by_lanes(data[at : at + LANES_BYTES], start + at)
        return values


async def _write_pairs(
    groups: _Groups, size: int, tree: BinaryIO, on_progress: Callable[[int], None]
) -> bytes:
    """Write the tree, and return the hash that it gives."""

    def write(pairs: bytes) -> None:
        tree.write(pairs)
        tree.flush()

    def fill_in(upper: bytes) -> None:
        for number, at in enumerate(range(0, len(upper), PAIR_BYTES), 1):
            tree.seek(pair_offset(number * BATCH_BYTES // CHUNK_BYTES))
            write(upper[at : at + PAIR_BYTES])

    tops = pairs = b""
    for batch in range(0, size, BATCH_BYTES):
        values = b""
        for start in range(batch, min(size, batch + BATCH_BYTES), STEP_BYTES):
            values += await groups.step(start)
            on_progress(min(size, start + STEP_BYTES))
        pairs, top = tree_of(values)
        # The pair between two batches is known only at the end.
        await to_thread.run_sync(write, bytes(PAIR_BYTES if batch else 0) + pairs)
        tops += top
    if upper := tree_of(tops)[0]:
        await to_thread.run_sync(fill_in, upper)
    return root_of(upper or pairs)


def _is_data(start: int, cut: int, end: int, checks: PairChecks, tree: BinaryIO) -> bool:
    if cut < end:
        tree.seek(pair_offset(cut))
        checks.add((start, cut, end), tree.read(PAIR_BYTES).ljust(PAIR_BYTES))
    return cut == end


async def _by_lanes(data: bytes, start: int) -> bytes:
    values = b""
    for more in chunk_steps(data, start // CHUNK_BYTES):
        values += more
        await checkpoint()
    return group_values(values)
