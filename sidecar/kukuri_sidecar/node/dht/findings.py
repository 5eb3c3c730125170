"""Bounded queue that carries the results of DHT lookups to their consumer."""

from __future__ import annotations

from collections import deque
from typing import TypeAlias

from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.proto.dht.events import ItemFound, LookupFinished, PeersFound, ValueFound

# Maximum number of unread lookup results per queue. A full queue drops its oldest result, because most
# lookups report a mutable item again only when they find a newer version.
MAX_FINDS_WAITING = 256

Find: TypeAlias = ItemFound | ValueFound | PeersFound
Finding: TypeAlias = Find | LookupFinished


class Findings:
    """An async iterator that merges the results of a fixed number of DHT lookups.

    Results are queued in arrival order, and a full queue drops its oldest result. Each lookup ends with a
    LookupFinished marker, which is yielded after all queued results. Iteration ends after the last marker.
    """

    def __init__(self, lookups: int) -> None:
        self._left = lookups
        self._finds: deque[Find] = deque(maxlen=MAX_FINDS_WAITING)
        self._ends: deque[LookupFinished] = deque()
        self._news = Bell()

    def add(self, finding: Finding) -> None:
        """Queue a lookup result or a LookupFinished. Never blocks."""
        if isinstance(finding, LookupFinished):
            self._ends.append(finding)
        else:
            self._finds.append(finding)
        self._news.ring()

    def __aiter__(self) -> Findings:
        return self

    async def __anext__(self) -> Finding:
        while True:
            if self._finds:
                return self._finds.popleft()
            if self._ends:
                self._left -= 1
                return self._ends.popleft()
            if not self._left:
                raise StopAsyncIteration
            await self._news.next()
