"""Spreads the DHT work of many topics over time, so that all fit into the DHT's limits on look-ups."""

from __future__ import annotations

from collections.abc import Callable
from math import inf

import anyio

UNPACED_TOPICS = 64  # The DHT runs this many look-ups at once, and refuses further ones.
ROUNDS_PER_S = 2.0  # Ours: at about 30 queries a look-up, this leaves room within the DHT's 100 a second.
LONGEST_PAUSE_S = 300.0  # Ours: a topic must notice in time that its infohash changes.


class Pace:
    """Shared by the searches of all topics. It has no effect up to ``UNPACED_TOPICS``."""

    def __init__(self, topics: Callable[[], int] = lambda: 0) -> None:
        self._topics = topics
        self._free_at = -inf

    @property
    def is_crowded(self) -> bool:
        """Whether the searches must take turns."""
        return self._topics() > UNPACED_TOPICS

    def stretched(self, pause_s: float) -> float:
        """Return a pause between polls, so lengthened that more topics do not poll more in all."""
        return min(pause_s * max(1.0, self._topics() / UNPACED_TOPICS), LONGEST_PAUSE_S)

    async def turn(self) -> None:
        """Wait until a topic may run a round of full look-ups."""
        if self.is_crowded:
            start = max(anyio.current_time(), self._free_at)
            self._free_at = start + 1 / ROUNDS_PER_S
            await anyio.sleep_until(start)
