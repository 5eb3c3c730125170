"""Computes the hash and the tree of a file, and finds the place at which a download is false.

Chaining values hold the interpreter's lock, so a thread would delay every system call of the event loop.
They are computed on the loop instead, in steps of a few milliseconds.
"""

from __future__ import annotations

from collections.abc import Callable
from itertools import islice
from typing import BinaryIO

from anyio import to_thread
from anyio.lowlevel import checkpoint
from blake3 import blake3

from kukuri_sidecar.node.blobs.files import Source
from kukuri_sidecar.wire.bao import GROUP_BYTES, PairChecks, group_values, pair_offset, tree_of, walk
from kukuri_sidecar.wire.chaining_values import CHUNK_BYTES, PAIR_BYTES, VALUE_BYTES, chunk_steps
from kukuri_sidecar.wire.ids import BlobHash

BATCH_BYTES = 1 << 20
BATCH_CHUNKS = BATCH_BYTES // CHUNK_BYTES
READ_BYTES = 4 << 20


async def hash_up_to(source: Source, size: int) -> blake3:
    """Return a hasher that has taken the first ``size`` bytes."""
    hasher = blake3()

    def take(start: int) -> None:
        hasher.update(source.read(start, min(READ_BYTES, size - start)))

    for start in range(0, size, READ_BYTES):
        await to_thread.run_sync(take, start)
    return hasher


async def write_tree(source: Source, tree: BinaryIO, on_progress: Callable[[int], None]) -> None:
    """Write the tree of a file that is larger than one group."""
    tops = bytearray()
    for start in range(0, source.size, BATCH_BYTES):
        pairs, top = tree_of(await _group_values(source, start))
        # The pair between two batches is known only at the end.
        await to_thread.run_sync(tree.write, bytes(PAIR_BYTES if start else 0) + pairs)
        tops += top
        on_progress(min(source.size, start + BATCH_BYTES))
    upper, _ = tree_of(bytes(tops))

    def fill_in() -> None:
        for number, at in enumerate(range(0, len(upper), PAIR_BYTES), 1):
            tree.seek(pair_offset(number * BATCH_CHUNKS))
            tree.write(upper[at : at + PAIR_BYTES])
        tree.flush()

    await to_thread.run_sync(fill_in)


async def first_false(
    blob_hash: BlobHash, source: Source, tree: BinaryIO, *, has_false_data: bool
) -> int | None:
    """Return the offset of the first group whose pairs, or data, do not fit the hash."""
    if source.size <= GROUP_BYTES:
        return 0 if has_false_data else None
    checks, nodes = PairChecks(blob_hash), walk(source.size, (0,))
    groups = (checks.take(start, end) for start, cut, end in nodes if _is_data(start, cut, end, checks, tree))
    for start in range(0, source.size, BATCH_BYTES):
        expected = await to_thread.run_sync(list[bytes], islice(groups, BATCH_BYTES // GROUP_BYTES))
        if (chunk := checks.first_false()) is not None:
            return chunk * CHUNK_BYTES
        found = await _group_values(source, start) if has_false_data else b"".join(expected)
        for index, value in enumerate(expected):
            if not found.startswith(value, index * VALUE_BYTES):
                return start + index * GROUP_BYTES
    return None


def _is_data(start: int, cut: int, end: int, checks: PairChecks, tree: BinaryIO) -> bool:
    if cut < end:
        tree.seek(pair_offset(cut))
        checks.add((start, cut, end), tree.read(PAIR_BYTES).ljust(PAIR_BYTES))
    return cut == end


async def _group_values(source: Source, start: int) -> bytes:
    values = b""
    for more in chunk_steps(await to_thread.run_sync(source.read, start, BATCH_BYTES), start // CHUNK_BYTES):
        values += more
        await checkpoint()
    return group_values(values)
