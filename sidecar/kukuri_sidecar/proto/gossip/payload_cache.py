"""Cache of payloads that neighbors may request, with one byte limit for all topics.

Payloads expire in order of arrival. Their content is not copied, so that of a signed message is shared with
the log of ``proto.delivery``. Under heavy load tens of thousands stay cached for 30 s, so none of their
objects is of a kind that the garbage collector follows.
"""

from __future__ import annotations

from collections import deque
from itertools import islice

from msgspec import Struct

from kukuri_sidecar.wire.gossip_messages import Gossip

ENTRY_BYTES = 220  # Measured memory overhead of one cached payload.


class _Cached(Struct, gc=False):
    content: bytes
    hops: int
    expires_at: float


class TopicPayloads:
    """The cached payloads of one topic, oldest first."""

    __slots__ = ("_by_id", "_ids", "content_bytes")

    def __init__(self) -> None:
        self._by_id: dict[bytes, _Cached] = {}
        # A dict is slow to find its first key after many have been removed from its front.
        self._ids: deque[bytes] = deque()
        self.content_bytes = 0

    def __len__(self) -> int:
        return len(self._by_id)

    def __contains__(self, message_id: object) -> bool:
        return message_id in self._by_id

    def get(self, message_id: bytes) -> tuple[bytes, int] | None:
        """Return a payload's content and hop count, or None if it is not cached."""
        cached = self._by_id.get(message_id)
        return None if cached is None else (cached.content, cached.hops)

    def newest(self, most: int) -> list[tuple[bytes, int]]:
        """Return (message id, hop count) for up to ``most`` recent payloads, in order of arrival."""
        return [(one, self._by_id[one].hops) for one in islice(reversed(self._ids), most)][::-1]

    @property
    def expires_at(self) -> float:
        """Time when the oldest payload expires."""
        return self._by_id[self._ids[0]].expires_at

    def add(self, message: Gossip, expires_at: float) -> None:
        """Append a payload."""
        message_id = bytes(message.id)
        self._by_id[message_id] = _Cached(message.content, message.round or 0, expires_at)
        self._ids.append(message_id)
        self.content_bytes += len(message.content)

    def drop_oldest(self) -> int:
        """Remove the oldest payload; return the size of its content."""
        size = len(self._by_id.pop(self._ids.popleft()).content)
        self.content_bytes -= size
        if not self._by_id:
            self._by_id.clear()  # Clearing the empty dict frees its hash table, which ``pop`` does not.
        return size

    def clear(self) -> None:
        """Remove all payloads."""
        self._by_id.clear()
        self._ids.clear()
        self.content_bytes = 0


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
