"""Batching of sends: an endpoint that keeps sending to many peers does so every few milliseconds.

Transmitting to five neighbors takes 250 us, whether for one message or ten. So messages that follow soon
after a transmit are collected. A single message is never delayed, nor are messages to few peers.
"""

from __future__ import annotations

from math import inf

# Time between batches; timers round it up to 5 ms. With 4 ms a hub node used a sixth more CPU time.
BATCH_INTERVAL_S = 0.0045
# Batching is worth its delay only if a transmit serves at least this many connections.
MIN_BATCHED_CONNECTIONS = 3


class SendBatcher:
    """Decides when an endpoint sends next: at ``at`` while ``is_on``, otherwise at once."""

    __slots__ = ("_crowded_at", "at", "is_on")

    def __init__(self) -> None:
        self.is_on = False
        self.at = self._crowded_at = -inf

    def sent(self, flights: int, now: float) -> bool:
        """Record a transmit that served ``flights`` connections; return whether batching starts now."""
        if flights < MIN_BATCHED_CONNECTIONS:
            return False
        begins = not self.is_on and now < self._crowded_at + BATCH_INTERVAL_S
        self._crowded_at = now
        if begins:
            self.is_on, self.at = True, now + BATCH_INTERVAL_S
        return begins

    def go_on(self, now: float) -> bool:
        """Return, after the transmit that began at ``now``, whether batching continues."""
        self.is_on, self.at = self._crowded_at >= now, now + BATCH_INTERVAL_S
        return self.is_on
