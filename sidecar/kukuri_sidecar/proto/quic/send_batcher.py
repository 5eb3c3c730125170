"""Batches the sends of a busy endpoint for a few milliseconds, to save CPU time.

Sending to five peers takes 250 us, whether each gets one message or ten. Batching starts only when the
endpoint sends to several peers and does so again within a few milliseconds. An isolated message is therefore
never delayed.
"""

from __future__ import annotations

from math import inf

# We send a batch every 5 ms (timers round this value up). Shorter intervals are costly: at 4 ms, a busy node
# used one sixth more CPU time.
BATCH_INTERVAL_S = 0.0045
# We batch only when at least this many connections send at once. With fewer connections, batching saves too
# little CPU time to justify the added latency.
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
        """Schedule the next batch, and return whether batching continues.

        Batching stops if the batch just sent involved fewer than ``MIN_BATCHED_CONNECTIONS`` connections.
        ``now`` must be that batch's send time.
        """
        self.is_on, self.at = self._crowded_at >= now, now + BATCH_INTERVAL_S
        return self.is_on
