"""Compact history of sent events that the host application may request again.

Events are packed into a few large buffers. Thousands of small long-lived objects would fragment the heap and
keep the process from releasing memory after a burst.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator
from struct import Struct
from typing import NamedTuple

PIECE_BYTES = 1 << 16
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


class EventHistory:
    """A queue of sent events; ``bytes`` is the sum of their sizes."""

    __slots__ = ("_count", "_ends", "_oldest_at", "_pieces", "bytes")

    def __init__(self, told: Iterable[PastEvent] = ()) -> None:
        # Events are packed back to back into these buffers. No buffer is ever empty.
        self._pieces: deque[bytearray] = deque()
        self._ends: deque[int] = deque()  # So much of each buffer is used.
        self._oldest_at = 0
        self._count = 0
        self.bytes = 0
        for one in told:
            self.append(one)

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[PastEvent]:
        at = self._oldest_at
        for piece, end in zip(self._pieces, self._ends, strict=True):
            while at < end:
                seq, counts, size, length = _HEAD.unpack_from(piece, at)
                at += _HEAD.size + length
                yield PastEvent(seq, counts, bytes(piece[at - length : at]), size)
            at = 0

    def append(self, told: PastEvent) -> None:
        """Append an event."""
        seq, counts, tail, size = told
        packed = _HEAD.pack(seq, counts, size, len(tail)) + tail
        if not self._pieces or self._ends[-1] + len(packed) > len(self._pieces[-1]):
            # Buffers that grew and shrank would leave holes of all sizes in the heap.
            self._pieces.append(bytearray(max(PIECE_BYTES, len(packed))))
            self._ends.append(0)
        at = self._ends[-1]
        self._ends[-1] = end = at + len(packed)
        self._pieces[-1][at:end] = packed
        self._count += 1
        self.bytes += size

    def forget(self) -> int:
        """Drop the oldest event; return its size."""
        _, _, size, length = _HEAD.unpack_from(self._pieces[0], self._oldest_at)
        self._oldest_at += _HEAD.size + length
        if self._oldest_at == self._ends[0]:
            self._pieces.popleft()
            self._ends.popleft()
            self._oldest_at = 0
        self._count -= 1
        self.bytes -= size
        return int(size)
