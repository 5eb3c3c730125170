"""Fuzzed bytes as a script: numbers and pieces are taken from the front; after the end come zeros."""

from __future__ import annotations


class Script:
    """Commands for a state machine.

    Every byte is used, so that the mutation of one byte changes one command.
    """

    def __init__(self, data: bytes) -> None:
        self._data = data
        self._at = 0

    def __bool__(self) -> bool:
        return self._at < len(self._data)

    def byte(self) -> int:
        """Take a number from 0 to 255."""
        self._at += 1
        return self._data[self._at - 1] if self._at <= len(self._data) else 0

    def piece(self, most: int = 1_500) -> bytes:
        """Take a piece: its length in one byte, or in two from 0x80 on, then its bytes."""
        size = self.byte()
        if size & 0x80:
            size = (size & 0x7F) << 8 | self.byte()
        start, self._at = self._at, self._at + min(size, most)
        return self._data[start : self._at]


def written(*parts: int | bytes) -> bytes:
    """Return a script: integers become bytes, bytes become pieces."""
    out = bytearray()
    for part in parts:
        if isinstance(part, int):
            out.append(part)
        elif len(part) < 0x80:
            out += bytes([len(part)]) + part
        else:
            out += (0x8000 | len(part)).to_bytes(2, "big") + part
    return bytes(out)
