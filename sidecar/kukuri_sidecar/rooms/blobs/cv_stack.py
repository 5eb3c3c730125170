"""Reads chaining values from the private state of the blake3 package, which has no call for them.

A hasher keeps the values of the finished subtrees on a stack, and that of the blocks so far of its current
chunk. Their places are found once, by comparison with ``wire/chaining_values.py``. Nothing is written there.
Whoever uses a value must check it, and call ``give_up`` if it is false.
"""

from __future__ import annotations

import ctypes
import logging
import os
import struct
from contextlib import suppress
from functools import cache

from blake3 import blake3

from kukuri_sidecar.wire.bao import GROUP_BYTES, GROUP_CHUNKS
from kukuri_sidecar.wire.chaining_values import (
    BLOCK_BYTES,
    CHUNK_BYTES,
    IV,
    PAIR_BYTES,
    VALUE_BYTES,
    block_value,
    chunk_values,
    parent_values,
)

TWO_GROUPS_BYTES = 2 * GROUP_BYTES
_STACK_BYTES = 55 * VALUE_BYTES
_SEARCH_BYTES = 2_048  # A hasher has about 1,900.
_PIECE_BYTES = 256  # Divides a page, and fits into any pipe.
_PROBES = 8
# A hasher reaches an offset only by hashing as many bytes. Up to here that is faster than the lanes.
_EDGE_WITHIN_BYTES = 2 << 20

Place = tuple[int, int]
"""An offset, and the offset in the object of the pointer from which it counts; 0 for the object itself."""

_log = logging.getLogger(__name__)
_has_given_up = False


class GroupHasher:
    """Hashes a blob of ``size`` bytes, and returns the values of its groups on the way."""

    def __init__(self, hasher: blake3, stack_at: int, chunk_at: int, size: int) -> None:
        self.hasher = hasher  # It owns the memory of the two views.
        self._stack = _view(stack_at, _STACK_BYTES)
        self._chunk = _view(chunk_at, VALUE_BYTES)
        self._size = size
        self._done = 0

    def take(self, data: bytes) -> bytes:
        """Return the values of the next groups. Only the end may be no multiple of ``TWO_GROUPS_BYTES``."""
        view, values = memoryview(data), []
        is_end = self._done + len(data) == self._size
        whole = (len(data) - is_end) // TWO_GROUPS_BYTES * TWO_GROUPS_BYTES
        for start in range(0, whole, TWO_GROUPS_BYTES):
            # The stack merges lazily: the two halves lie above one entry for each set bit of the offset.
            self.hasher.update(view[start : start + TWO_GROUPS_BYTES])
            at = (self._done + start).bit_count() * VALUE_BYTES
            values.append(self._stack[at : at + PAIR_BYTES].tobytes())
        self._done += whole
        if is_end:
            lefts, value = self.finish(view[whole:])
            for _ in range(((self._size - 1) // CHUNK_BYTES % GROUP_CHUNKS).bit_count()):
                value = parent_values(lefts.pop() + value)
            values += (lefts[-1], value) if len(data) - whole > GROUP_BYTES else (value,)
        return b"".join(values)

    def finish(self, rest: memoryview) -> tuple[list[bytes], bytes]:
        """Take the last bytes. Return the left siblings above the last chunk from the top, and its value."""
        number, last_byte = divmod(self._size - 1, CHUNK_BYTES)
        # Given on its own, the last chunk stays open and makes the stack merge.
        self.hasher.update(rest[: -last_byte - 1])
        self.hasher.update(rest[-last_byte - 1 :])
        starts = range(0, number.bit_count() * VALUE_BYTES, VALUE_BYTES)
        block = bytes(rest[-(last_byte % BLOCK_BYTES) - 1 :])
        value = block_value(bytes(self._chunk), block, number, is_first=last_byte < BLOCK_BYTES, is_last=True)
        return [bytes(self._stack[at : at + VALUE_BYTES]) for at in starts], value


def group_hasher(size: int) -> GroupHasher | None:
    """Return a hasher for more than one chunk, or None if the package's state cannot be read."""
    if _has_given_up or not (places := _places()):
        return None
    hasher = blake3()
    stack_at, chunk_at = (_address(hasher, place) for place in places)
    if _copy(chunk_at, VALUE_BYTES) != IV:  # What was found may be a stale pointer in unused bytes.
        give_up()
        return None
    return GroupHasher(hasher, stack_at, chunk_at, size)


def right_edge(group: bytes, start: int) -> dict[int, bytes]:
    """Return by their cuts the pairs above the last chunk in a blob's last ``group``, or none of them.

    ``start`` is the group's offset in bytes. The pairs are checked.
    """
    size = start + len(group)
    if size > _EDGE_WITHIN_BYTES or not (reader := group_hasher(size)):
        return {}
    reader.hasher.update(bytes(start))  # The group's values depend on its offset, but not on earlier bytes.
    lefts, value = reader.finish(memoryview(group))
    pairs, cut = {}, (size - 1) // CHUNK_BYTES
    while lefts:
        pairs[cut] = lefts.pop() + value
        value = parent_values(pairs[cut], is_root=not lefts)
        cut &= cut - 1
    if value != reader.hasher.digest():
        give_up()
        return {}
    return {cut: pair for cut, pair in pairs.items() if cut % GROUP_CHUNKS}


def give_up() -> None:
    """Leave all values to the lanes from now on."""
    global _has_given_up
    _has_given_up = True
    _log.warning("this build of the blake3 package is not understood, so adding a file takes a minute per GB")


@cache
def _places() -> tuple[Place, Place] | None:
    """Return the places of the stack and of the current chunk's value."""
    data = os.urandom(_PROBES * 2 * CHUNK_BYTES)
    values = chunk_values(data, 0)
    # A stale copy is not at the same place in several hashers that have come differently far.
    hashers, stacks, chunks = [blake3() for _ in range(_PROBES)], [], []
    for number, hasher in enumerate(hashers):
        hasher.update(data[: number * 2 * CHUNK_BYTES])
        hasher.update(data[number * 2 * CHUNK_BYTES :][: 2 * CHUNK_BYTES])
        pair = values[number * PAIR_BYTES :][:PAIR_BYTES]
        stacks.append({(at - number.bit_count() * VALUE_BYTES, slot) for at, slot in _find(hasher, pair)})
        hasher.update(data[: BLOCK_BYTES + 1])
        value = block_value(IV, data[:BLOCK_BYTES], 2 * number + 2, is_first=True, is_last=False)
        chunks.append(_find(hasher, value))
    stack, chunk = set.intersection(*stacks), set.intersection(*chunks)
    if not (stack and chunk):
        give_up()
        return None
    return min(stack), min(chunk)  # A greater offset would count from a neighbour in the heap.


def _find(hasher: blake3, wanted: bytes) -> set[Place]:
    places, own_bytes = set(), type(hasher).__basicsize__
    for slot in (0, *range(object.__basicsize__, own_bytes, struct.calcsize("P"))):
        memory = _copy(_address(hasher, (0, slot)), _SEARCH_BYTES if slot else own_bytes)
        at = -1
        while (at := memory.find(wanted, at + 1)) >= 0:
            places.add((at, slot))
    return places


def _address(hasher: blake3, place: Place) -> int:
    offset, slot = place
    return offset + (ctypes.c_size_t.from_address(id(hasher) + slot).value if slot else id(hasher))


def _copy(address: int, size: int) -> bytes:
    """Return as much of this memory as can be read. The system copies it, so a bad address is no crash."""
    copied, (reading, writing) = b"", os.pipe()
    with suppress(OSError, OverflowError):
        while address and len(copied) < size:
            at = address + len(copied)
            piece = _view(at, min(size - len(copied), _PIECE_BYTES - at % _PIECE_BYTES))
            copied += os.read(reading, os.write(writing, piece))
    os.close(reading)
    os.close(writing)
    return copied


def _view(address: int, size: int) -> memoryview:
    # One type for all sizes, as ctypes keeps each array type that it has made.
    return memoryview((ctypes.c_char * _STACK_BYTES).from_address(address)).cast("B")[:size]
