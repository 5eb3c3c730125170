"""An endless supply of mutated inputs at half a microsecond each, for hundreds of millions of cases."""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterator, Sequence
from random import Random

BYTES = [bytes([number]) for number in range(256)]
NUMBERS = [
    *(  # lengths, times, ports
        edge.to_bytes(size, order)
        for size in (2, 4, 8)
        for order in ("big", "little")
        for edge in (0, 1, (1 << size * 8 - 1) - 1, 1 << size * 8 - 1, (1 << size * 8) - 1)
    ),
    *(b"\xff" * size + last for size in (1, 2, 4, 9) for last in (b"\x01", b"\x7f")),  # postcard's varints
    *(b"\x3f", b"\x40\x40", b"\x7f\xff", b"\xbf\xff\xff\xff", b"\xff" * 8),  # QUIC's varints
    *(b"-1", b"0", b"00", b"255", b"256", b"65535", b"65536", b"4294967296", b"9223372036854775808"),
    *(b"1e999", b"9" * 40, b"9" * 641),  # `tighten` makes int() refuse the last one
]
"""Numbers at which parsers often fail."""

CHILDREN = 32


def mutants(entries: Sequence[bytes], rng: Random, most_bytes: int) -> Iterator[bytes]:
    """Yield changed entries, each with CHILDREN that differ from it in one place: they cost a tenth of it.

    The first entries are used more often: sort the cheap ones to the front.
    """
    chance = rng.random
    pieces = [*BYTES, *NUMBERS, *(entry[:24] for entry in entries[:64])]
    kinds = len(pieces)
    while True:
        parent = entries[int(chance() * chance() * len(entries))]
        while chance() < 0.6:
            parent = _changed(parent, entries, chance)
        parent = parent[:most_bytes]
        yield parent
        places = len(parent) + 1
        numbers = iter(array("H", rng.randbytes(4 * CHILDREN)))
        for number in numbers:
            at = number * places >> 16
            number = next(numbers)
            piece = pieces[number * kinds >> 16]
            yield parent[:at] + piece + parent[at + (number & 1) :]  # replace a byte, or insert


def _changed(data: bytes, entries: Sequence[bytes], chance: Callable[[], float]) -> bytes:
    kind, at = int(chance() * 12), int(chance() * (len(data) + 1))
    size = 1 + int(chance() * 24)
    match kind:
        case 0:  # flip a bit
            return data[:at] + bytes([byte ^ 1 << size % 8 for byte in data[at : at + 1]]) + data[at + 1 :]
        case 1:  # change a length slightly
            return data[:at] + bytes([byte + size - 12 & 0xFF for byte in data[at : at + 1]]) + data[at + 1 :]
        case 2 | 3:  # overwrite with a number
            number = NUMBERS[int(chance() * len(NUMBERS))]
            return data[:at] + number + data[at + len(number) :]
        case 4:  # remove bytes
            return data[:at] + data[at + size :]
        case 5:  # truncate
            return data[:at]
        case 6:  # repeat a piece
            return data[: at + size] + data[at:]
        case 7:  # insert random bytes
            return data[:at] + bytes([int(chance() * 256) for _ in range(size)]) + data[at + size :]
    # A piece of another entry: replaces, is inserted, or ends the input.
    other = entries[int(chance() * len(entries))]
    start = int(chance() * len(other))
    if kind < 10:
        return data[:at] + other[start : start + size] + data[at + (size if kind == 8 else 0) :]
    return data[:at] + other[start:]
