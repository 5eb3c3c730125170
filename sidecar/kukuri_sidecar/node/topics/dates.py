"""Dates our messages so that an answer stands after its question, although clocks differ."""

from __future__ import annotations

from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.node.topics.recorder import Recorder

# Receivers allow a date 30 s ahead of its author's clock, and know that clock only to within a delay.
MAX_LEAD_MS = 25_000


class Dates:
    """One topic's dates. Topics share none, as a date would then show what we have heard in another."""

    def __init__(self, wall_ms: WallMs) -> None:
        self._wall_ms = wall_ms
        self._other_ms = 0
        self._early_ms = 0  # The last date that was too far ahead. Our clock may get there before we answer.
        self._own_ms = 0
        self._taken_at_ms = 0  # Our clock at the last ``take``.
        self._has_read_history = False

    def note(self, date_ms: int) -> None:
        """Take the date of a verified message. Whether we can read it must not matter, or ours would tell."""
        limit_ms = self._wall_ms() + MAX_LEAD_MS
        if date_ms > limit_ms:
            self._early_ms = date_ms
        elif not date_ms <= self._other_ms <= limit_ms:  # It is beyond the limit if our clock was set back.
            self._other_ms = date_ms

    def take(self, history: Recorder | None) -> int:
        """Return the date for our next message, in Unix milliseconds."""
        now_ms = self._wall_ms()
        limit_ms = now_ms + MAX_LEAD_MS
        if history and not self._has_read_history:
            self._has_read_history = True
            self.note(history.newest_ms(limit_ms))
        # Without this condition, a burst of over 1,000 messages a second would outrun the clock.
        date_ms = max(now_ms, self._own_ms + (now_ms > self._taken_at_ms))
        for other_ms in (self._other_ms, self._early_ms):
            if date_ms <= other_ms <= limit_ms:
                date_ms = other_ms + 1
        self._own_ms, self._taken_at_ms = min(date_ms, limit_ms), now_ms
        return self._own_ms
