"""The rules by which a wait for the network, and the pauses in it, grow on a slow line."""

from __future__ import annotations

# Ours: a line of 2.5 s with a full buffer. A peer controls its own round trip, so more does not count.
MOST_RTT_S = 6.0
ANSWER_ROUND_TRIPS = 4.0  # One for the answer, and three to notice and repair a lost packet.
EXCHANGE_ROUND_TRIPS = 8.0  # For several steps in a row, such as a handshake, a proof and a question.


class Fixed(float):
    """Seconds that the host has chosen as a limit, which therefore never grows."""


def patience_s(least_s: float, rtt_s: float | None, round_trips: float = ANSWER_ROUND_TRIPS) -> float:
    """Return ``least_s``, or so many round trips if they take longer. ``rtt_s`` is None until measured."""
    if isinstance(least_s, Fixed):
        return least_s
    return max(least_s, round_trips * min(rtt_s or 0.0, MOST_RTT_S))


def poll_pause_s(stalled_s: float, least_s: float, most_s: float) -> float:
    """Return when to look again at what has not moved for ``stalled_s``. That adds a sixteenth to a wait."""
    return min(most_s, max(least_s, stalled_s / 16))
