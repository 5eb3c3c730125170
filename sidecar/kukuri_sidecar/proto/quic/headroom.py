"""Slows stream data down while the endpoint sends signals, so that those meet a short queue and are not lost.

A smaller congestion window alone cannot do that. The least windows of five connections overflow the buffer of
a line of 1 Mbit/s, and smaller ones would wait for delayed ACKs. So each connection has a second window,
which follows the queue as in FAST TCP, may be less than a packet, and only sets the pace. A connection whose
path has no queue is not held back.
"""

from __future__ import annotations

from math import inf

# All are ours, chosen with `make sim-live`.
LIVE_S = 2.0  # Streams yield for this long after a signal.
LIVE_QUEUE_S = 0.04
STEP = 0.5  # The window goes this part of the way in one round, as the queue shows a round late.
MOST_GAIN = 1.25
# The same addition for every connection evens out their shares, and keeps each of them going.
ADDED_BYTES = 100


class LiveLine:
    """Tells all connections of an endpoint that one carries signals, which any queue of ours would delay."""

    until = -inf

    def signalled(self, now: float) -> None:
        """Note that a signal is being sent."""
        self.until = now + LIVE_S


def live_window(
    window_bytes: float, most_bytes: int, *, rtt_s: float, allowed_s: float, is_busy: bool
) -> float:
    """Return the window for the next round, or ``inf`` if the congestion window is small enough.

    ``most_bytes`` is the congestion window, and ``rtt_s`` the lowest RTT of the round that has ended.
    """
    if rtt_s <= allowed_s and window_bytes >= most_bytes:
        return inf
    if rtt_s > allowed_s and not is_busy:  # The queue is not this connection's.
        return window_bytes
    gain = min(1 + STEP * (allowed_s / rtt_s - 1), MOST_GAIN)
    return gain * min(window_bytes, most_bytes) + ADDED_BYTES
