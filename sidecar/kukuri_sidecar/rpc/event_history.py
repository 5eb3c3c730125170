"""Compact history of sent events that the host application may request again.

Events are packed into a few large buffers: thousands of small long-lived objects would fragment the heap, and
the memory used during a burst could not return to the system.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from struct import Struct
from typing import NamedTuple

PIECE_BYTES = 1 << 16
# The header of a packed event holds the PastEvent values seq, counts, bytes and len(tail).
_HEAD = Struct("=QQQQ")


class PastEvent(NamedTuple):
    """An event that was already sent; ``tail`` is its JSON after the ``seq`` field.

    ``counts`` is normally 1. For a ``lagged`` event, it is the number of dropped events that it reports.
    """

    seq: int
    counts: int
    tail: bytes
    # This size counts towards the queue's byte limit. It is 0 for a `lagged` event, which only reports
    # dropped events.
    bytes: int


class EventHistory:
    """A queue of sent events; ``bytes`` is the sum of their sizes."""

    __slots__ = ("_count", "_pieces", "bytes")

    def __init__(self, told: Iterable[PastEvent] = ()) -> None:
        # Events are packed back to back into these buffers. No buffer is ever empty.
        self._pieces: deque[bytearray] = deque()
        self._count = 0
        self.bytes = 0
        for one in told:
            self.append(one)

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[PastEvent]:
        for piece in self._pieces:
            at = 0
            while at < len(piece):
                seq, counts, size, length = _HEAD.unpack_from(piece, at)
                at += _HEAD.size + length
                yield PastEvent(seq, counts, bytes(piece[at - length : at]), size)

    def append(self, told: PastEvent) -> None:
        """Append an event."""
        seq, counts, tail, size = told
        if not self._pieces or len(self._pieces[-1]) >= PIECE_BYTES:
            self._pieces.append(bytearray())
        piece = self._pieces[-1]
        piece += _HEAD.pack(seq, counts, size, len(tail))
        piece += tail
        self._count += 1
        self.bytes += size

    def forget(self) -> int:
        """Drop the oldest event; return its size."""
        piece = self._pieces[0]
        _, _, size, length = _HEAD.unpack_from(piece)
        # This is cheap: deleting from the front of a bytearray usually just advances its start offset.
        del piece[: _HEAD.size + length]
        if not piece:
            self._pieces.popleft()
        self._count -= 1
        self.bytes -= size
        return int(size)
