"""Tells the host how fetching a topic's history goes, and when it has ended."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

from kukuri_sidecar.events import Emit, TopicSyncedEvent, TopicSyncingEvent
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.proto.history.exchange import Synced

PROGRESS_S = 0.25


class CatchUp:
    """Reports the end after each time alone, after each fetch that brought news, and when it changes."""

    def __init__(self, topic_hex: str, emit: Emit, on_end: Callable[[Synced], None]) -> None:
        self.synced: Synced | None = None
        self.has_ended = False  # at least once, with a neighbour
        self._topic_hex = topic_hex
        self._emit = emit
        self._on_end = on_end
        self._reported: Synced | None = None
        self._fetched = 0
        self._progress_at = -inf
        self._ended = Bell()

    def fetched(self, count: int, expected: int, now: float) -> None:
        """Count new entries; ``expected`` more are to come."""
        self._fetched += count
        if now >= self._progress_at + PROGRESS_S:
            self._progress_at = now
            self._emit(TopicSyncingEvent(self._topic_hex, self._fetched, self._fetched + expected))

    def update(self, synced: Synced | None, *, is_alone: bool) -> None:
        """Take the exchange's present state."""
        self.synced = synced
        if is_alone:
            self._reported = None
        if synced is None:
            return
        self.has_ended |= not is_alone
        if synced != self._reported or self._fetched:
            self._reported, self._fetched = synced, 0
            self._emit(TopicSyncedEvent(self._topic_hex, *synced))
            self._on_end(synced)
        self.release()

    def report_again(self) -> None:
        """Have the next end reported, even if it is like the last one."""
        self._reported = None

    def release(self) -> None:
        """End the calls of ``changed``."""
        self._ended.ring()

    async def changed(self) -> None:
        """Wait until catching up may have ended."""
        await self._ended.next()
