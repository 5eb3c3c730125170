"""The response of iroh-blobs: a blob's size, then pairs of hashes and data (docs/wire/blobs.md).

Positions count chunks. A *tree* holds the pairs above groups in the order of the places at which they cut the
blob, so the pair that cuts before group g is number g - 1, whatever the size.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import takewhile

from blake3 import blake3

from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.wire.chaining_values import (
    CHUNK_BYTES,
    PAIR_BYTES,
    VALUE_BYTES,
    chunk_values,
    parent_values,
)

GROUP_CHUNKS = 16
GROUP_BYTES = GROUP_CHUNKS * CHUNK_BYTES
SIZE_BYTES = 8
LAST_CHUNK = ((1 << 64) - 1,)
MAX_PROOF_BYTES = SIZE_BYTES + 54 * PAIR_BYTES + CHUNK_BYTES  # The tree of 2^64 bytes has 54 levels.

Edges = Sequence[int]
"""Ascending positions at which a selection begins and ends in turn; an odd count selects all the rest."""
Node = tuple[int, int, int]
"""(start, cut, end) of a pair; data has its cut at the end."""


def walk(size: int, edges: Edges) -> Iterator[Node]:
    """Yield the parts of the response in their order."""
    chunks = max(1, -(-size // CHUNK_BYTES))
    edges = _clipped(edges, chunks)
    spans = [(0, chunks)]
    while spans:
        start, end = spans.pop()
        index = bisect_right(edges, start)
        is_uniform = index == len(edges) or edges[index] >= end
        if is_uniform and not index & 1:
            continue
        if is_uniform and end - start <= GROUP_CHUNKS:
            yield start, end, end
        else:
            cut = start + (1 << (end - start - 1).bit_length() - 1)
            yield start, cut, end
            spans += ((cut, end), (start, cut))


def response_bytes(size: int, edges: Edges) -> int:
    """Return the length of the response for all from one edge on: the start of a group, or beyond the end."""
    if size <= (CHUNK_BYTES if edges[0] else GROUP_BYTES):
        return SIZE_BYTES + size
    above = takewhile(lambda node: node[1] < node[2], walk(size, edges))
    passed = [cut for _, cut, _ in above if cut <= edges[0]]  # Their left parts are not selected.
    rest = size - max(passed, default=0) * CHUNK_BYTES
    return SIZE_BYTES + len(passed) * PAIR_BYTES + tree_bytes(rest) + rest


def data_of(response: bytes, size: int) -> bytes:
    """Return the data in the response for a whole blob, unchecked. Raises DecodeError for another size."""
    if int.from_bytes(response[:SIZE_BYTES], "little") != size:
        raise DecodeError("bao", 0, "not the size that was claimed")
    if size <= GROUP_BYTES:
        return response[SIZE_BYTES:]
    groups, at = [], SIZE_BYTES
    for _, cut, end in walk(size, (0,)):
        if cut == end:
            groups.append(response[at : at + GROUP_BYTES])
        at += GROUP_BYTES if cut == end else PAIR_BYTES
    return b"".join(groups)


def tree_bytes(size: int) -> int:
    """Return the size of a blob's tree."""
    return max(0, size - 1) // GROUP_BYTES * PAIR_BYTES


def pair_offset(cut: int) -> int:
    """Return where a tree has the pair that cuts at ``cut``."""
    return (cut // GROUP_CHUNKS - 1) * PAIR_BYTES


def group_values(values: bytes) -> bytes:
    """Return the chaining values of groups, given those of their chunks."""
    for _ in range(GROUP_CHUNKS.bit_length() - 1):
        values = parent_values(values)
    return values


def tree_of(values: bytes) -> tuple[bytes, bytes]:
    """Return the tree above these chaining values, and the value at its top."""
    pairs, step = [b""] * (len(values) // VALUE_BYTES - 1), 1
    while len(values) > VALUE_BYTES:
        starts = range(0, len(values) - VALUE_BYTES, PAIR_BYTES)
        pairs[step - 1 :: 2 * step] = [values[start : start + PAIR_BYTES] for start in starts]
        values, step = parent_values(values), 2 * step
    return b"".join(pairs), values


def root_of(tree: bytes) -> bytes:
    """Return the hash that the top pair of a tree gives."""
    at = (1 << len(tree).bit_length() - 1) - PAIR_BYTES
    return parent_values(tree[at : at + PAIR_BYTES], is_root=True)


def proven_size(blob_hash: bytes, response: bytes) -> int:
    """Return the size that the response to a request for ``LAST_CHUNK`` proves. Raises DecodeError."""
    size, at = int.from_bytes(response[:SIZE_BYTES], "little"), SIZE_BYTES
    *pairs, (last, _, _) = walk(size, LAST_CHUNK)
    if len(response) != at + len(pairs) * PAIR_BYTES + size - last * CHUNK_BYTES:
        raise DecodeError("bao", len(response), "the length does not fit the claimed size")
    checks = PairChecks(blob_hash)
    for node in pairs:
        checks.add(node, response[at : at + PAIR_BYTES])
        at += PAIR_BYTES
    found = chunk_values(response[at:], last) if pairs else blake3(response[at:]).digest()
    if checks.first_false() is not None or found != checks.take(last, last + 1):
        raise DecodeError("bao", at, "the size is not proven")
    return size


class PairChecks:
    """Checks pairs, given from the top down, in batches: 64 take little longer than one."""

    def __init__(self, blob_hash: bytes) -> None:
        self._hash = blob_hash
        self._expected: dict[tuple[int, int], bytes] = {}
        self._batch: list[tuple[int, bytes, bytes]] = []
        self._is_root_false = False

    def add(self, node: Node, pair: bytes) -> None:
        """Take the pair of ``node``."""
        start, cut, end = node
        if expected := self._expected.pop((start, end), None):
            self._batch.append((start, pair, expected))
        else:
            self._is_root_false = parent_values(pair, is_root=True) != self._hash
        self._expected[start, cut], self._expected[cut, end] = pair[:VALUE_BYTES], pair[VALUE_BYTES:]

    def take(self, start: int, end: int) -> bytes:
        """Return the value that the data of a span must have."""
        return self._expected.pop((start, end), self._hash)

    def first_false(self) -> int | None:
        """Check the pairs since the last call; return where the span of the first false one starts."""
        batch, self._batch = self._batch, []
        if self._is_root_false:
            return 0
        values = parent_values(b"".join(pair for _, pair, _ in batch))
        for index, (start, _, expected) in enumerate(batch):
            if not values.startswith(expected, index * VALUE_BYTES):
                return start
        return None


class ResponseReader:
    """Cuts the response for all groups from ``first_group`` on into data and tree.

    It checks the pairs. The caller must check the data, by the hash of the whole blob.
    """

    def __init__(self, blob_hash: bytes, size: int, first_group: int) -> None:
        self._size = size
        self._nodes = walk(size, (first_group * GROUP_CHUNKS,))
        self._node: Node | None = next(self._nodes)
        self._checks = PairChecks(blob_hash)
        self._pairs: dict[int, bytes] = {}  # Those that cut after the data so far, by that place.
        self._rest = b""
        self._has_size = False

    @property
    def is_done(self) -> bool:
        """Whether the last group has arrived."""
        return self._node is None

    def feed(self, pieces: Sequence[bytes]) -> tuple[bytes, bytes]:
        """Return the data of the groups that are now complete, and the next part of the tree.

        Raises DecodeError for a false size or pair; the reader is then useless.
        """
        buffer, at = memoryview(b"".join((self._rest, *pieces))), 0
        if not self._has_size and len(buffer) >= SIZE_BYTES:
            if int.from_bytes(buffer[:SIZE_BYTES], "little") != self._size:
                raise DecodeError("bao", 0, "not the proven size")
            self._has_size, at = True, SIZE_BYTES
        data, tree = [], []
        while self._has_size and self._node:
            start, cut, end = self._node
            length = PAIR_BYTES if cut < end else min(GROUP_BYTES, self._size - start * CHUNK_BYTES)
            if at + length > len(buffer):
                break
            if cut < end:
                self._pairs[cut] = pair = bytes(buffer[at : at + length])
                self._checks.add(self._node, pair)
            else:
                self._checks.take(start, end)
                data.append(buffer[at : at + length])
                tree.append(self._pairs.pop(end, b""))
            at += length
            self._node = next(self._nodes, None)
        self._rest = bytes(buffer[at:]) if self._node else b""
        if (start_false := self._checks.first_false()) is not None:
            raise DecodeError("bao", start_false * CHUNK_BYTES, "false hashes")
        return b"".join(data), b"".join(tree)


def _clipped(edges: Edges, chunks: int) -> list[int]:
    """Return the selection within the blob. Anything beyond its end selects the last chunk."""
    if not len(edges) & 1 and (not edges or edges[-1] <= chunks):
        return list(edges)
    inside = [edge for edge in edges if edge < chunks - 1]
    return inside if len(inside) & 1 else [*inside, chunks - 1]
