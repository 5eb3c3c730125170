"""Ends rings of Neighbor requests.

Members with one free place can ask each other in a ring: A asks B, B asks C, and C asks A. Each gives its
place to the one who asks, must refuse the yes to its own request, and is dropped for the same reason. If all
then ask again at once, this repeats for ever. It ends when one of them waits, because that one keeps its
place for whoever asks.
"""

from __future__ import annotations

from math import inf

from kukuri_sidecar.proto.core import Rng

# Ours: a turn takes three trips, and a neighbor that stayed longer than this was not part of one.
LONGEST_TURN_S = 10.0
# Ours: waits must differ by a trip to end a ring. With this spread they mostly do at the first try.
PAUSE_ROUND_TRIPS = 3.0


class Rings:
    """Recognizes the turns of a ring, and says how long to wait before the next request."""

    __slots__ = ("_refused_at", "_rng", "_turned_at")

    def __init__(self, rng: Rng) -> None:
        self._rng = rng
        self._refused_at = self._turned_at = -inf

    def refused_yes(self, now: float) -> None:
        """Note that a peer accepted our request after we had given its place to another."""
        self._refused_at = now

    def pause_s(self, accepted_at: float, now: float) -> float:
        """Return how long to ask nobody, now that the neighbor accepted at ``accepted_at`` has dropped us.

        A single turn is common while a swarm forms or heals, so only the second in a row causes a pause.
        """
        round_trip_s = now - accepted_at
        if self._refused_at < accepted_at or round_trip_s > LONGEST_TURN_S:
            return 0.0
        is_repeated = now < self._turned_at + LONGEST_TURN_S
        self._turned_at = now
        return self._rng.random() * PAUSE_ROUND_TRIPS * round_trip_s if is_repeated else 0.0
