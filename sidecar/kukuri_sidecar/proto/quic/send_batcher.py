"""Batching of sends: an endpoint that keeps sending to many peers does so every few milliseconds.

A pass over five neighbors takes 250 us, whether it forwards one message or ten. So messages that follow soon
after the last pass are collected. A single message is never delayed, nor are messages to few peers.
"""

from __future__ import annotations

from math import inf

# Interval of passes; becomes 5 ms, as timers use whole milliseconds; 4 ms cost a hub a sixth more CPU time.
BATCH_INTERVAL_S = 0.0045
MIN_BATCHED_CONNECTIONS = 3  # connections per pass; for fewer, waiting costs more time than it saves work


class SendBatcher:
    """Decides when an endpoint sends next: at ``at`` while ``is_on``, otherwise at once."""

    __slots__ = ("_crowded_at", "at", "is_on")

    def __init__(self) -> None:
        self.is_on = False
        self.at = self._crowded_at = -inf

    def sent(self, flights: int, now: float) -> bool:
        """Record to how many connections a pass has sent; return whether batching starts with it."""
        if flights < MIN_BATCHED_CONNECTIONS:
            return False
        begins = not self.is_on and now < self._crowded_at + BATCH_INTERVAL_S
        self._crowded_at = now
        if begins:
            self.is_on, self.at = True, now + BATCH_INTERVAL_S
        return begins

    def go_on(self, now: float) -> bool:
        """Return, after the pass that began at ``now``, whether batching continues."""
        self.is_on, self.at = self._crowded_at >= now, now + BATCH_INTERVAL_S
        return self.is_on
