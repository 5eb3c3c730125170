"""Batches the sends of a busy endpoint for a few milliseconds, to save CPU time.

Batching pays because the cost is per peer: sending to five peers takes 0.25 ms, whether each gets one message
or ten.

An endpoint counts as busy once it sends to several peers twice in quick succession. Until then, nothing is
delayed.
"""

from __future__ import annotations

from math import inf

# Time between batches. Timers round 4.5 ms up to 5 ms. A shorter interval is costly: at 4 ms, a busy node
# used one sixth more CPU time.
BATCH_INTERVAL_S = 0.0045
# We batch only when at least this many connections send at once. With fewer connections, batching saves too
# little CPU time to justify the added latency.
MIN_BATCHED_CONNECTIONS = 3


class SendBatcher:
    """Decides when to batch sends. While ``is_on`` is true, the endpoint delays sending until time ``at``."""

    __slots__ = ("_last_fanout_at", "at", "is_on")

    def __init__(self) -> None:
        self.is_on = False
        self.at = self._last_fanout_at = -inf

    def sent(self, flights: int, now: float) -> bool:
        """Record that the endpoint has just sent datagrams; return True if this starts batching.

        ``flights`` is the number of connections that sent datagrams.
        """
        if flights < MIN_BATCHED_CONNECTIONS:
            return False
        begins = not self.is_on and now < self._last_fanout_at + BATCH_INTERVAL_S
        self._last_fanout_at = now
        if begins:
            self.is_on, self.at = True, now + BATCH_INTERVAL_S
        return begins

    def go_on(self, now: float) -> bool:
        """Schedule the next batch, and return whether batching continues.

        Call this after each batch, with the same ``now`` that you passed to ``sent()``. Batching stops if too
        few connections had data in that batch.
        """
        self.is_on, self.at = self._last_fanout_at >= now, now + BATCH_INTERVAL_S
        return self.is_on
