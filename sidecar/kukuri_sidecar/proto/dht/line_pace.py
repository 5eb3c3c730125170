"""Slows our queries down while they queue up on our own line.

The nodes are all over the world, so if many answers in a row are late, the delay is on our side.
"""

from __future__ import annotations

from collections import deque
from math import inf

# All of these are ours.
QUEUE_S = 0.15  # An answer is late if it takes this much longer than the quickest one,
FAR_S = 0.4  # and longer than one from the other side of the world.
LATE_ANSWERS = 10
SHARE = 0.3  # We then send at this share of the rate at which answers came, and leave the rest to peers.
LEAST_PER_S = 3.0  # about a sixth of 64 kbit/s
FREE_PER_S = 100.0
GROWTH = 1.01  # with each prompt answer
MEMORY = 256  # The quickest answer counts for at least this many others, so a longer route is learned.


class LinePace:
    """``next_at`` is the earliest time for the next query of a look-up."""

    def __init__(self) -> None:
        self.next_at = -inf
        self._per_s = inf
        self._answers = 0
        self._least_s = self._earlier_least_s = inf
        self._arrivals: deque[float] = deque(maxlen=LATE_ANSWERS)
        self._clear_at = -inf  # Queries up to this time met no queue, or one that we have acted on.
        self._late: list[float] = []  # When the later ones were sent whose answers were late.

    @property
    def least_rtt_s(self) -> float | None:
        """The round trip of the quickest recent answer."""
        return min(self._least_s, self._earlier_least_s) if self._answers else None

    def sent(self, now: float) -> None:
        """Count a query."""
        self.next_at = now + 1 / self._per_s

    def answered(self, sent_at: float, now: float) -> None:
        """Adapt the pace to an answer."""
        self._answers += 1
        if self._answers % MEMORY == 0:
            self._earlier_least_s, self._least_s = self._least_s, inf
        self._least_s = min(self._least_s, now - sent_at)
        self._arrivals.append(now)
        if now - sent_at <= max(FAR_S, (self.least_rtt_s or 0.0) + QUEUE_S):
            self._clear_at = max(self._clear_at, sent_at)
            self._late = [at for at in self._late if at > sent_at]
            self._per_s = self._per_s * GROWTH if self._per_s < FREE_PER_S else inf
        elif sent_at > self._clear_at:
            self._late.append(sent_at)
            if len(self._late) == LATE_ANSWERS:
                came_per_s = LATE_ANSWERS / max(now - self._arrivals[0], LATE_ANSWERS / FREE_PER_S)
                self._per_s = max(LEAST_PER_S, SHARE * min(came_per_s, self._per_s))
                self._clear_at, self._late = now, []
