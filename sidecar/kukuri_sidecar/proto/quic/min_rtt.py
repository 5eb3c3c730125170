"""The round-trip time of a path without the queue that we cause ourselves.

The minimum has to be renewed, because routes and other people's traffic change. Renewed behind our own queue,
it would raise the window and so the queue, until the buffer is full. A sender that sees a standing queue
therefore drains its part first, like BBR's ProbeRTT.
"""

from __future__ import annotations

from math import inf

# Renewals fall on multiples of this period on the clock. So all our connections drain together, and none
# takes the queue of the others for distance.
PERIOD_S = 10.0
PERIOD_RTTS = 12  # A drain takes up to three round trips, so the period doubles until it holds this many.
RTT_FLOOR_S = 0.001  # aioquic's timer granularity
# A queue is standing if every sample for STANDING_S was QUEUE_S above the lowest. A busy CPU causes less.
QUEUE_S, STANDING_S = 0.05, 1.0


class MinRtt:
    """The minimum RTT of one path. The sender keeps its window small while ``is_draining``."""

    __slots__ = ("_drained_at", "_lowest_s", "_no_queue_at", "_renew_at", "is_draining", "value_s")

    def __init__(self) -> None:
        self.value_s: float | None = None
        self.is_draining = False
        self._lowest_s = self._drained_at = inf
        self._renew_at = self._no_queue_at = -inf

    def sample(self, rtt_s: float, now: float, *, is_window_full: bool) -> None:
        """Take one measurement, which may start or end a drain."""
        if self.value_s is None or rtt_s < self.value_s:
            self.value_s = max(rtt_s, RTT_FLOOR_S)
            self._lowest_s = min(self._lowest_s, rtt_s)
        if rtt_s < self._lowest_s + QUEUE_S:
            self._no_queue_at, self.is_draining = now, False
            if now >= self._renew_at:
                self._renew(rtt_s, now)
        elif self.is_draining:
            # The drain ends with the ACK of a packet that was sent after it took effect.
            self.is_draining = now - rtt_s <= self._drained_at
            self._schedule(now)
        elif is_window_full and now >= max(self._renew_at, self._no_queue_at + STANDING_S):
            self.is_draining, self._drained_at = True, inf
            self._renew(rtt_s, now)

    def drained(self, now: float) -> None:
        """Note that the bytes in flight fit the small window."""
        self._drained_at = min(self._drained_at, now)

    def _renew(self, rtt_s: float, now: float) -> None:
        self.value_s = max(rtt_s, RTT_FLOOR_S)
        self._schedule(now)

    def _schedule(self, now: float) -> None:
        period_s = PERIOD_S
        while period_s < PERIOD_RTTS * self._lowest_s:
            period_s *= 2
        self._renew_at = (now // period_s + 1) * period_s
