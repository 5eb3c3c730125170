"""Limits a busy endpoint to one transmit every few milliseconds, to save CPU time.

Transmitting to five peers takes 250 us, whether for one message or ten, so collecting messages pays off.
Batching starts only after two transmits to several peers in quick succession, so an isolated message is never
delayed.
"""

from __future__ import annotations

from math import inf

# Interval between batched sends; our timers round it up to 5 ms. A 4 ms interval cost a busy node one sixth
# more CPU time.
BATCH_INTERVAL_S = 0.0045
# Batching is worth its delay only if we send on at least this many connections at once.
MIN_BATCHED_CONNECTIONS = 3


class SendBatcher:
    """Decides when to batch sends. While ``is_on`` is true, the endpoint delays sending until time ``at``."""

    __slots__ = ("_crowded_at", "at", "is_on")

    def __init__(self) -> None:
        self.is_on = False
        self.at = self._crowded_at = -inf

    def sent(self, flights: int, now: float) -> bool:
        """Record that the endpoint has just sent datagrams; return True if this starts batching.

        ``flights`` is the number of connections that sent datagrams.
        """
        if flights < MIN_BATCHED_CONNECTIONS:
            return False
        begins = not self.is_on and now < self._crowded_at + BATCH_INTERVAL_S
        self._crowded_at = now
        if begins:
            self.is_on, self.at = True, now + BATCH_INTERVAL_S
        return begins

    def go_on(self, now: float) -> bool:
        """Schedule the next batched send, and return whether batching continues.

        Batching stops if fewer than ``MIN_BATCHED_CONNECTIONS`` connections sent data at ``now``.
        """
        self.is_on, self.at = self._crowded_at >= now, now + BATCH_INTERVAL_S
        return self.is_on
