"""The inner hashes of a BLAKE3 tree, which the blake3 package does not expose.

Python is too slow to compress one block at a time. So each of the 16 state words is one big integer with a
lane of 40 bits per block, and one operation works on a thousand blocks. The 8 spare bits take the carries.
Source: the BLAKE3 specification, section 2.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Sequence
from functools import lru_cache

CHUNK_BYTES = 1_024
VALUE_BYTES = 32
PAIR_BYTES = BLOCK_BYTES = 64

_LANE_BYTES = 5
_IV = (0x6A09E667, 0xBB67AE85, 0x3C6EF372, 0xA54FF53A, 0x510E527F, 0x9B05688C, 0x1F83D9AB, 0x5BE0CD19)
_CHUNK_START, _CHUNK_END, _PARENT, _ROOT = 1, 2, 4, 8
_ROUNDS = 7
_PERMUTATION = (2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8)
_COLUMNS = ((0, 4, 8, 12), (1, 5, 9, 13), (2, 6, 10, 14), (3, 7, 11, 15))
_DIAGONALS = ((0, 5, 10, 15), (1, 6, 11, 12), (2, 7, 8, 13), (3, 4, 9, 14))
_WORD = 0xFFFF_FFFF
_VALUE, _BLOCK = struct.Struct("<8I"), struct.Struct("<16I")

IV = _VALUE.pack(*_IV)


def chunk_steps(data: bytes, first: int) -> Iterator[bytes]:
    """Yield the chaining values of the chunks of ``data``, whose first is number ``first`` of its blob.

    Many yields are empty: they let the caller pause between steps of a sixteenth of the work.
    """
    whole, rest = divmod(len(data), CHUNK_BYTES)
    if whole:
        yield from _chunks(data[: whole * CHUNK_BYTES], first, whole, CHUNK_BYTES)
    if rest:
        yield from _chunks(data[-rest:].ljust(CHUNK_BYTES, b"\0"), first + whole, 1, rest)


def chunk_values(data: bytes, first: int) -> bytes:
    """Return all that ``chunk_steps`` yields."""
    return b"".join(chunk_steps(data, first))


def block_value(chained: bytes, block: bytes, chunk: int, *, is_first: bool, is_last: bool) -> bytes:
    """Return the value after one more block of chunk number ``chunk``. The first follows ``IV``."""
    return _compress_one(chained, block, chunk, is_first * _CHUNK_START | is_last * _CHUNK_END)


def parent_values(pairs: bytes, *, is_root: bool = False) -> bytes:
    """Return the value of each two neighbouring values. An odd last value moves up unchanged."""
    count = len(pairs) // PAIR_BYTES
    if not count:
        return pairs
    whole, ones = pairs[: count * PAIR_BYTES], _ones(count)
    flags = _PARENT | (_ROOT if is_root else 0)
    if count == 1:
        return _compress_one(IV, whole, 0, flags) + pairs[PAIR_BYTES:]
    block = [_word(whole, at, PAIR_BYTES, count) for at in range(0, BLOCK_BYTES, 4)]
    state = _compress([word * ones for word in _IV], block, (0, 0, BLOCK_BYTES * ones, flags * ones), count)
    return _to_bytes(state, count) + pairs[len(whole) :]


def _chunks(data: bytes, first: int, count: int, size: int) -> Iterator[bytes]:
    ones = _ones(count)
    counters = struct.pack(f"<{count}Q", *range(first, first + count))
    low, high = (_word(counters, at, 8, count) for at in (0, 4))
    state = [word * ones for word in _IV]
    for start in range(0, size, BLOCK_BYTES):
        block = [_word(data, at, CHUNK_BYTES, count) for at in range(start, start + BLOCK_BYTES, 4)]
        flags = (0 if start else _CHUNK_START) | (_CHUNK_END if start + BLOCK_BYTES >= size else 0)
        length = min(BLOCK_BYTES, size - start)
        state = _compress(state, block, (low, high, length * ones, flags * ones), count)
        yield b""
    yield _to_bytes(state, count)


def _compress_one(chained: bytes, block: bytes, counter: int, flags: int) -> bytes:
    words = list(_BLOCK.unpack(block.ljust(BLOCK_BYTES, b"\0")))
    last_row = (counter & _WORD, counter >> 32, len(block), flags)
    return _VALUE.pack(*_compress(list(_VALUE.unpack(chained)), words, last_row, 1))


def _compress(chained: list[int], block: list[int], last_row: Sequence[int], count: int) -> list[int]:
    ones = _ones(count)
    v = [*chained, *(word * ones for word in _IV[:4]), *last_row]
    (low16, high16), (low12, high12), (low8, high8), (low7, high7) = _rotation_masks(count)
    for _ in range(_ROUNDS):
        words = iter(block)
        for i, j, k, n in _COLUMNS + _DIAGONALS:
            a = v[i] + v[j] + next(words)
            d = v[n] ^ a
            d = (d >> 16) & low16 | (d << 16) & high16
            c = v[k] + d
            b = v[j] ^ c
            b = (b >> 12) & low12 | (b << 20) & high12
            v[i] = a = a + b + next(words)
            d ^= a
            v[n] = d = (d >> 8) & low8 | (d << 24) & high8
            v[k] = c = c + d
            b ^= c
            v[j] = (b >> 7) & low7 | (b << 25) & high7
        block = [block[index] for index in _PERMUTATION]
    mask = _WORD * ones
    return [(v[index] ^ v[index + 8]) & mask for index in range(8)]


def _ones(count: int) -> int:
    return int.from_bytes((b"\x01" + bytes(_LANE_BYTES - 1)) * count, "little")


@lru_cache(maxsize=16)
def _rotation_masks(count: int) -> list[tuple[int, int]]:
    ones = _ones(count)
    return [((_WORD >> bits) * ones, (_WORD ^ _WORD >> bits) * ones) for bits in (16, 12, 8, 7)]


def _word(data: bytes, at: int, stride: int, count: int) -> int:
    lanes = bytearray(_LANE_BYTES * count)
    for byte in range(4):
        lanes[byte::_LANE_BYTES] = data[at + byte :: stride]
    return int.from_bytes(lanes, "little")


def _to_bytes(state: list[int], count: int) -> bytes:
    values = bytearray(VALUE_BYTES * count)
    for index, word in enumerate(state):
        lanes = word.to_bytes(_LANE_BYTES * count, "little")
        for byte in range(4):
            values[4 * index + byte :: VALUE_BYTES] = lanes[byte::_LANE_BYTES]
    return bytes(values)
