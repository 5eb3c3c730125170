"""Ids of recent messages, to detect duplicates.

All ids are kept for the same time, so they expire in the order of their arrival and need no heap. Expiry runs
on a coarse tick: an id may live up to one tick longer, as in iroh-gossip.
"""

from __future__ import annotations

from array import array
from bisect import bisect_right
from collections import Counter
from typing import Any


class SeenIds:
    """Ids of one topic's messages in order of arrival, kept for ``keep_s`` seconds.

    Under heavy load there are tens of thousands of ids. Separate objects would fragment the heap, so the ids
    are packed into a few arrays, at 18 bytes each. Only 74 bits of an id are compared, which is still too
    many for an attacker to craft a message that matches a given id.
    """

    __slots__ = ("_came_at", "_keep_s", "_shelves", "_where")

    def __init__(self, keep_s: float) -> None:
        self._keep_s = keep_s
        # Hash table: the key is an id's first 10 bits; the value concatenates ``id[2:10]`` of all ids with
        # that prefix, oldest first.
        self._shelves: dict[int, bytearray] = {}
        self._where = array("H")  # The ``_shelves`` key of each id, oldest first.
        self._came_at = array("d")  # the arrival time of each id, oldest first

    def __len__(self) -> int:
        return len(self._where)

    # The parameter is ``Any`` because the ``Container`` protocol must accept every type.
    def __contains__(self, message_id: Any) -> bool:
        shelf = self._shelves.get(message_id[0] << 2 | message_id[1] >> 6)
        return shelf is not None and message_id[2:10] in shelf

    def add(self, message_id: bytes, now: float) -> None:
        """Add an id that is not known yet."""
        where = message_id[0] << 2 | message_id[1] >> 6
        shelf = self._shelves.get(where)
        if shelf is None:
            shelf = self._shelves[where] = bytearray()
        shelf += message_id[2:10]
        self._where.append(where)
        self._came_at.append(now)

    def expire(self, now: float) -> None:
        """Remove expired ids."""
        self.forget_oldest(bisect_right(self._came_at, now, key=lambda came_at: came_at + self._keep_s))

    def forget_oldest(self, count: int) -> None:
        """Remove up to ``count`` ids, oldest first."""
        for where, gone in Counter(self._where[:count]).items():
            shelf = self._shelves[where]
            del shelf[: 8 * gone]
            if not shelf:
                del self._shelves[where]
        del self._where[:count]
        del self._came_at[:count]

    def due(self) -> float | None:
        """Return when the oldest id expires, None when there is none."""
        return self._came_at[0] + self._keep_s if self._came_at else None
