"""Cache of payloads that neighbors may request, with one byte limit for all topics.

Payloads expire in order of arrival. They are packed into large buffers ("pieces"), because under heavy load
tens of thousands stay cached for 30 s. Separate objects would slow the garbage collector and fragment the
heap, so that memory could not be returned to the system.
"""

from __future__ import annotations

from collections import deque
from itertools import islice
from struct import Struct

from kukuri_sidecar.wire.gossip_messages import Gossip

PIECE_BYTES = 1 << 14
ENTRY_BYTES = 220  # Measured memory overhead of one cached payload.
# Header stored before each payload: expiry time, message id, hop count, content size.
_HEAD = Struct("=d32sII")


class TopicPayloads:
    """The cached payloads of one topic, oldest first."""

    __slots__ = ("_gone", "_oldest_at", "_pieces", "_starts", "content_bytes")

    def __init__(self) -> None:
        # Payloads are packed into large buffers, called pieces. This dict maps a message id to its payload's
        # position: ``piece_number * PIECE_BYTES + offset``.
        self._starts: dict[bytes, int] = {}
        self._pieces: deque[bytearray] = deque()
        self._gone = 0  # Number of buffers removed from the front of ``_pieces`` so far.
        self._oldest_at = 0  # Offset of the oldest payload in ``_pieces[0]``.
        self.content_bytes = 0

    def __len__(self) -> int:
        return len(self._starts)

    def __contains__(self, message_id: object) -> bool:
        return message_id in self._starts

    def get(self, message_id: bytes) -> tuple[bytes, int] | None:
        """Return a payload's content and hop count, or None if it is not cached."""
        start = self._starts.get(message_id)
        if start is None:
            return None
        piece, at = self._find(start)
        _, _, hops, size = _HEAD.unpack_from(piece, at)
        at += _HEAD.size
        return bytes(piece[at : at + size]), hops

    def newest(self, most: int) -> list[tuple[bytes, int]]:
        """Return (message id, hop count) for up to ``most`` recent payloads, in order of arrival."""
        starts = list(islice(reversed(self._starts.values()), most))
        heads = [_HEAD.unpack_from(*self._find(start)) for start in reversed(starts)]
        return [(message_id, hops) for _, message_id, hops, _ in heads]

    @property
    def expires_at(self) -> float:
        """Time when the oldest payload expires."""
        return float(_HEAD.unpack_from(self._pieces[0], self._oldest_at)[0])

    def add(self, message: Gossip, expires_at: float) -> None:
        """Append a payload."""
        if not self._pieces or len(self._pieces[-1]) >= PIECE_BYTES:
            self._pieces.append(bytearray())
        piece, size = self._pieces[-1], len(message.content)
        self._starts[bytes(message.id)] = (self._gone + len(self._pieces) - 1) * PIECE_BYTES + len(piece)
        piece += _HEAD.pack(expires_at, message.id, message.round or 0, size)
        piece += message.content
        self.content_bytes += size

    def drop_oldest(self) -> int:
        """Remove the oldest payload; return the size of its content."""
        piece = self._pieces[0]
        _, message_id, _, size = _HEAD.unpack_from(piece, self._oldest_at)
        del self._starts[message_id]
        self.content_bytes -= size
        self._oldest_at += _HEAD.size + size
        if self._oldest_at == len(piece):
            self._pieces.popleft()
            self._gone += 1
            self._oldest_at = 0
        if not self._starts:
            self._starts.clear()  # Clearing the empty dict frees its hash table, which ``del`` does not.
        return int(size)

    def clear(self) -> None:
        """Remove all payloads."""
        self._starts.clear()
        self._gone += len(self._pieces)
        self._pieces.clear()
        self._oldest_at = self.content_bytes = 0

    def _find(self, start: int) -> tuple[bytearray, int]:
        number, at = divmod(start, PIECE_BYTES)
        return self._pieces[number - self._gone], at


class PayloadCache:
    """Payloads of all topics, with one ``TopicPayloads`` per topic.

    A payload is evicted when it expires. If the cache is full, the oldest payloads are evicted early.
    """

    __slots__ = ("_keep_s", "_max_bytes", "_order", "used_bytes")

    def __init__(self, *, keep_s: float, max_bytes: int) -> None:
        self._keep_s = keep_s
        self._max_bytes = max_bytes
        # The eviction queue has one entry per payload, oldest first. Each entry points to the topic cache
        # that holds the payload.
        self._order: deque[TopicPayloads] = deque()
        self.used_bytes = 0

    def put(self, shelf: TopicPayloads, message: Gossip, now: float) -> None:
        """Store ``message`` in ``shelf``, the cache of its topic.

        If all topics together then exceed ``max_bytes``, evict the oldest payloads.
        """
        if message.id in shelf:
            return
        shelf.add(message, now + self._keep_s)
        self._order.append(shelf)
        self.used_bytes += ENTRY_BYTES + len(message.content)
        while self.used_bytes > self._max_bytes:
            self._drop_oldest()

    def empty(self, shelf: TopicPayloads) -> None:
        """Remove all payloads of a topic."""
        self.used_bytes -= ENTRY_BYTES * len(shelf) + shelf.content_bytes
        shelf.clear()
        self._order = deque(where for where in self._order if where is not shelf)

    def expire(self, now: float) -> None:
        """Remove expired payloads."""
        while self._order and now >= self._order[0].expires_at:
            self._drop_oldest()

    def due(self) -> float | None:
        """Return when the oldest payload expires, None when there is none."""
        return self._order[0].expires_at if self._order else None

    def _drop_oldest(self) -> None:
        self.used_bytes -= ENTRY_BYTES + self._order.popleft().drop_oldest()
