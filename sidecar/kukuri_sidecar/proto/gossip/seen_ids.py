"""Ids of recent messages, to detect duplicates.

All ids are kept for the same time, so they expire in the order of their arrival and need no heap. Expiry runs
on a coarse tick: an id may live up to one tick longer, as in iroh-gossip.
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections import Counter
from typing import Any

# Other peers may remember a message id this much longer than we do, because the message reached them later.
LAG_S = 5.0


class SeenIds:
    """Ids of one topic's messages in order of arrival, kept for ``keep_s`` seconds.

    Under heavy load there are tens of thousands of ids. Separate objects would fragment the heap, so we pack
    the ids into a few arrays. An entry takes 18 bytes, including its arrival time.

    We keep only 74 bits of each id. That is enough to stop an attacker from crafting a message that matches a
    given id.
    """

    __slots__ = ("_buckets", "_came_at", "_expired", "_keep_s", "_prefixes")

    def __init__(self, keep_s: float) -> None:
        self._keep_s = keep_s
        # A hash table of truncated ids. ``id[:2]`` selects one of 1,024 buckets, and we append ``id[2:10]``
        # to that bucket.
        self._buckets: dict[int, bytearray] = {}
        self._prefixes = array("H")  # The hash bucket of each id, oldest id first.
        self._came_at = array("d")  # the arrival time of each id, oldest first
        # Batches of expired ids, which we keep for another ``LAG_S`` seconds. Each batch is (deletion time,
        # ids by hash bucket).
        self._expired: list[tuple[float, dict[int, bytearray]]] = []

    def __len__(self) -> int:
        return len(self._prefixes)

    # The parameter is ``Any`` because the ``Container`` protocol must accept every type.
    def __contains__(self, message_id: Any) -> bool:
        bucket = self._buckets.get(message_id[0] << 2 | message_id[1] >> 6)
        return bucket is not None and message_id[2:10] in bucket

    def is_recent(self, message_id: bytes, now: float) -> bool:
        """Return whether the id is known, or expired so recently that other peers may still know it."""
        prefix, part = message_id[0] << 2 | message_id[1] >> 6, message_id[2:10]
        for until, buckets in self._expired:
            if now < until and part in buckets.get(prefix, b""):
                return True
        return part in self._buckets.get(prefix, b"")

    def add(self, message_id: bytes, now: float) -> None:
        """Add an id that is not known yet."""
        prefix = message_id[0] << 2 | message_id[1] >> 6
        bucket = self._buckets.get(prefix)
        if bucket is None:
            bucket = self._buckets[prefix] = bytearray()
        bucket += message_id[2:10]
        self._prefixes.append(prefix)
        self._came_at.append(now)

    def expire(self, now: float) -> None:
        """Remove expired ids."""
        if count := bisect_right(self._came_at, now, key=lambda came_at: came_at + self._keep_s):
            until = self._came_at[count - 1] + self._keep_s + LAG_S
            self._expired.append((until, self.forget_oldest(count)))
        self._expired = [entry for entry in self._expired if now < entry[0]]

    def forget_oldest(self, count: int) -> dict[int, bytearray]:
        """Remove up to ``count`` of the oldest ids, and return them grouped by hash bucket."""
        removed = {}
        for prefix, gone in Counter(self._prefixes[:count]).items():
            bucket = self._buckets[prefix]
            removed[prefix] = bucket[: 8 * gone]
            del bucket[: 8 * gone]
            if not bucket:
                del self._buckets[prefix]
        del self._prefixes[:count]
        del self._came_at[:count]
        return removed

    def due(self) -> float | None:
        """Return when to call ``expire`` next, None when nothing is stored."""
        if self._came_at:
            return self._came_at[0] + self._keep_s
        return self._expired[-1][0] if self._expired else None
