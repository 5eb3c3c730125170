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
