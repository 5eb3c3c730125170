"""Erases the stale copies of rows that SQLite leaves in a file, even with ``secure_delete``.

When it moves rows between pages, their old bytes can stay between a page's cell pointers and its cells.
``VACUUM`` would rewrite the whole file at once. Source: https://www.sqlite.org/fileformat2.html, section 1.6.
"""

from __future__ import annotations

import os
import struct
from pathlib import Path
from typing import BinaryIO

STEP_BYTES = 2 << 20  # One step takes about 2 ms.
_LEAVES = (10, 13)
_LEAF_HEADER = struct.Struct(">BxxHHx")  # type, number of cells, where the cells begin
# In a larger file, a page that begins with another page's number could pass for a leaf.
_MOST_PAGES = min(_LEAVES) << 24


class Scrubber:
    """Goes once round a file after each ``begin``, a step at a time."""

    def __init__(self, path: Path) -> None:
        self.is_due = False
        self._path = path
        self._file: BinaryIO | None = None
        self._offset = self._done_bytes = 0

    def begin(self) -> None:
        """Note that something was deleted."""
        self.is_due, self._done_bytes = True, 0

    def step(self, page_bytes: int) -> None:
        """Blocks, and raises OSError. The log must be empty, and the caller must hold the write lock."""
        file = self._file = self._file or self._path.open("r+b", buffering=0)
        size = os.fstat(file.fileno()).st_size
        start = file.seek(self._offset if self._offset < size else 0)
        data = file.read(STEP_BYTES) if size < _MOST_PAGES * page_bytes else b""
        for page in range(0, len(data) - page_bytes + 1, page_bytes):
            kind, count, cells = _LEAF_HEADER.unpack_from(data, page)
            low, high = page + _LEAF_HEADER.size + 2 * count, page + min(cells, page_bytes)
            if kind in _LEAVES and low < high and data[low:high] != bytes(high - low):
                file.seek(start + low)
                file.write(bytes(high - low))
        self._offset, self._done_bytes = start + len(data), self._done_bytes + len(data)
        self.is_due = bool(data) and self._done_bytes < size

    def close(self) -> None:
        """Call this only after the connection is closed, as it drops the process's locks on the file."""
        if self._file:
            self._file.close()
        self._file = None
