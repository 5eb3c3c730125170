"""Compact history of sent events that the host application may request again.

Events are packed into a few large buffers. Thousands of small long-lived objects would fragment the heap and
keep the process from releasing memory after a burst. A full buffer is compressed, as events repeat their ids
and names, and few are ever requested again.
"""

from __future__ import annotations

import zlib
from array import array
from collections import deque
from collections.abc import Iterable, Iterator
from itertools import chain, islice
from struct import Struct
from typing import NamedTuple

PIECE_BYTES = 1 << 15  # Compressing one takes 0.3 ms.
COMPRESSED_BYTES = 2 * PIECE_BYTES  # Larger events consist of payloads, which shrink little.
# Header of a serialised ``PastEvent``: its fields ``seq``, ``counts`` and ``bytes``, then ``len(tail)``.
_HEAD = Struct("=QQQQ")


class PastEvent(NamedTuple):
    """An event that was sent to the application and is kept for replay.

    ``tail`` is the part of the encoded event that follows the ``seq`` field. ``counts`` is 1 for an ordinary
    event. A ``lagged`` event stands in for dropped events, and its ``counts`` says how many.
    """

    seq: int
    counts: int
    tail: bytes
    # The size charged against the event queue's byte limit. Notices of dropped events (`lagged`) count as 0.
    bytes: int


class _Piece(NamedTuple):
    """Events back to back. ``sizes`` has the ``bytes`` of each, so that forgetting one unpacks nothing."""

    packed: bytes
    is_compressed: bool
    sizes: array[int]


class EventHistory:
    """A queue of sent events; ``bytes`` is the sum of their sizes."""

    __slots__ = ("_count", "_forgotten", "_newest", "_pieces", "_sizes", "bytes")

    def __init__(self, told: Iterable[PastEvent] = ()) -> None:
        self._pieces: deque[_Piece] = deque()
        self._newest, self._sizes = bytearray(), array("I")  # They become the next piece.
        self._forgotten = 0  # So many events of the oldest piece, or else of the newest events, are dropped.
        self._count = 0
        self.bytes = 0
        for one in told:
            self.append(one)

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[PastEvent]:
        older = (zlib.decompress(one.packed) if one.is_compressed else one.packed for one in self._pieces)
        events = (one for packed in chain(older, [bytes(self._newest)]) for one in _unpacked(packed))
        return islice(events, self._forgotten, None)

    def append(self, told: PastEvent) -> None:
        """Append an event."""
        seq, counts, tail, size = told
        self._newest += _HEAD.pack(seq, counts, size, len(tail)) + tail
        self._sizes.append(size)
        self._count += 1
        self.bytes += size
        if len(self._newest) >= PIECE_BYTES:
            is_compressed = len(self._newest) <= COMPRESSED_BYTES
            packed = zlib.compress(self._newest, 1) if is_compressed else bytes(self._newest)
            self._pieces.append(_Piece(packed, is_compressed, self._sizes))
            self._newest, self._sizes = bytearray(), array("I")

    def forget(self) -> int:
        """Drop the oldest event; return its size."""
        sizes = self._pieces[0].sizes if self._pieces else self._sizes
        size = sizes[self._forgotten]
        self._forgotten += 1
        if self._forgotten == len(sizes):
            self._forgotten = 0
            if self._pieces:
                self._pieces.popleft()
            else:
                self._newest, self._sizes = bytearray(), array("I")
        self._count -= 1
        self.bytes -= size
        return size


def _unpacked(packed: bytes) -> Iterator[PastEvent]:
    at = 0
    while at < len(packed):
        seq, counts, size, length = _HEAD.unpack_from(packed, at)
        at += _HEAD.size + length
        yield PastEvent(seq, counts, packed[at - length : at], size)
