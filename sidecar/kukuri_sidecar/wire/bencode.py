"""Bencoding (BEP 3): integers, byte strings, lists and dicts with byte-string keys, as KRPC carries them.

The decoder accepts canonical bytes only (sorted unique keys, shortest numbers), so ``encode(decode(data)) ==
data`` and a value can be signed or hashed after parsing. Limits against hostile datagrams: 2,048 bytes,
nesting depth 8, 512 items, integers of 20 digits.

The package bencode2 0.3.38 is faster. The table shows thousands of messages per second on a 2-core VM:

                                     this module         bencode2
                                   decode  encode     decode  encode
    ping query                        144     330      2,990   3,250
    find_node answer, 8 nodes         114     290      2,340   2,680
    get answer with a signed item      66     190      1,380   1,790
    get_peers answer, 50 peers         24      81        620     840

But we send at most 100 queries a second, so bencode2 would save only 0.2 % of a core. It does not limit items
or digits (it accepts an integer of 2,000 digits), its errors have no offset, and it adds 0.65 MB of native
code per platform.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from typing import TypeAlias

from kukuri_sidecar.errors import DecodeError

Value: TypeAlias = "int | bytes | list[Value] | dict[bytes, Value]"
Encodable: TypeAlias = "int | bytes | Sequence[Encodable] | Mapping[bytes, Encodable]"

MAX_BYTES = 2_048  # the largest valid DHT response (20 nodes and a 1,000-byte value) has 1,757 bytes
MAX_DEPTH = 8
MAX_ITEMS = 512  # limit on the values in one message, nested ones included; libtorrent allows 500
MAX_DIGITS = 20  # enough decimal digits for any 64-bit integer, signed or unsigned

_SIZE = re.compile(rb"(0|[1-9][0-9]{0,3}):")
_INT = re.compile(rb"i(0|-?[1-9][0-9]{0,%d})e" % (MAX_DIGITS - 1))


class Encoded(bytes):
    """Already bencoded bytes, which ``encode`` writes unchanged."""

    __slots__ = ()


def encode(value: Encodable) -> bytes:
    """Return ``value`` in canonical bencoding. Dict keys may come in any order."""
    out: list[bytes] = []
    _write(value, out)
    return b"".join(out)


def decode(data: bytes) -> Value:
    """Parse one whole canonical value. Raises DecodeError("bencode") and nothing else."""
    if len(data) > MAX_BYTES:
        raise DecodeError("bencode", MAX_BYTES, f"more than {MAX_BYTES} bytes")
    value, end = _read(data, 0, MAX_DEPTH, [MAX_ITEMS])
    if end != len(data):
        raise DecodeError("bencode", end, "bytes behind the value")
    return value


def _write(value: Encodable, out: list[bytes]) -> None:
    if isinstance(value, bytes):
        out.append(value if type(value) is Encoded else b"%d:%b" % (len(value), value))
    elif isinstance(value, int):
        out.append(b"i%de" % value)
    elif isinstance(value, Mapping):
        out.append(b"d")
        for key in sorted(value):
            out.append(b"%d:%b" % (len(key), key))
            _write(value[key], out)
        out.append(b"e")
    else:
        out.append(b"l")
        for item in value:
            _write(item, out)
        out.append(b"e")


def _read(data: bytes, at: int, depth: int, left: list[int]) -> tuple[Value, int]:
    """Read the value at offset ``at``; return the value and the offset just after it.

    ``left[0]`` counts down from ``MAX_ITEMS``, to limit the number of values in the whole message.
    """
    left[0] -= 1
    if left[0] < 0:
        raise DecodeError("bencode", at, f"more than {MAX_ITEMS} items")
    kind = data[at : at + 1]
    if kind == b"i":
        number = _INT.match(data, at)
        if number is None:
            raise DecodeError("bencode", at, "no canonical integer")
        return int(number[1]), number.end()
    if kind == b"d" or kind == b"l":
        if depth == 0:
            raise DecodeError("bencode", at, f"nested deeper than {MAX_DEPTH}")
        return (_read_dict if kind == b"d" else _read_list)(data, at + 1, depth - 1, left)
    return _read_bytes(data, at)


def _read_bytes(data: bytes, at: int) -> tuple[bytes, int]:
    size = _SIZE.match(data, at)
    if size is None:
        raise DecodeError("bencode", at, "no value or string starts here")
    start = size.end()
    end = start + int(size[1])
    if end > len(data):
        raise DecodeError("bencode", start, "ends inside a string")
    return data[start:end], end


def _read_list(data: bytes, at: int, depth: int, left: list[int]) -> tuple[Value, int]:
    items: list[Value] = []
    while data[at : at + 1] != b"e":
        item, at = _read(data, at, depth, left)
        items.append(item)
    return items, at + 1


def _read_dict(data: bytes, at: int, depth: int, left: list[int]) -> tuple[Value, int]:
    entries: dict[bytes, Value] = {}
    last: bytes | None = None
    while data[at : at + 1] != b"e":
        key, value_at = _read_bytes(data, at)
        if last is not None and key <= last:
            raise DecodeError("bencode", at, "keys are not in order")
        entries[key], at = _read(data, value_at, depth, left)
        last = key
    return entries, at + 1
