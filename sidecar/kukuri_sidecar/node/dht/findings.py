"""Bounded queue between DHT lookups and the reader of their findings."""

from __future__ import annotations

from collections import deque
from typing import TypeAlias

import anyio

from kukuri_sidecar.proto.dht.events import ItemFound, LookupFinished, PeersFound, ValueFound

MAX_FINDS_WAITING = 256  # per reader; a slow one loses the oldest, because later items are newer

Find: TypeAlias = ItemFound | ValueFound | PeersFound
Finding: TypeAlias = Find | LookupFinished


class Findings:
    """An async iterator over the findings of ``lookups`` lookups; it ends when all of them have ended.

    Findings are returned in order and before the ends of lookups, which are never dropped.
    """

    def __init__(self, lookups: int) -> None:
        self._left = lookups
        self._finds: deque[Find] = deque(maxlen=MAX_FINDS_WAITING)
        self._ends: deque[LookupFinished] = deque()
        self._news = anyio.Event()

    def add(self, finding: Finding) -> None:
        """Add one finding without waiting."""
        if isinstance(finding, LookupFinished):
            self._ends.append(finding)
        else:
            self._finds.append(finding)
        self._news.set()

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
            self._news = anyio.Event()
            await self._news.wait()
