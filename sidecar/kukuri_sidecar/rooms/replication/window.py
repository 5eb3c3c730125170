"""Decides how many Gets to keep in flight to one peer, from the rate at which its answers arrive."""

from __future__ import annotations

from math import exp

from kukuri_sidecar.proto.history.limits import ANSWER_BYTES

MOST_GETS = 10  # These carry the default receive limit of 4 MiB/s over a round trip of 250 ms.
SHARED_GETS = 16  # All pulls together keep this many in flight besides the first of each.
MEMORY_S = 0.3  # The rate is an average over about this long.
WORK_S = 0.03  # What both sides add to the round trip of a Get.
GAIN = 3  # Asking for more than arrives lets the rate grow.


class GetWindow:
    """A slow path has one Get in flight, so that a pull that changes neighbours wastes little."""

    def __init__(self) -> None:
        self._size_bytes = self._at = 0.0

    def arrived(self, size_bytes: int, now: float) -> None:
        """Count a page."""
        self._size_bytes, self._at = self._recent_bytes(now) + min(size_bytes, ANSWER_BYTES), now

    @property
    def arrived_at(self) -> float:
        """When the last page came."""
        return self._at

    def gets(self, rtt_s: float, now: float) -> int:
        """Return the size of the window. A very long round trip is a full queue, and does not count."""
        flight_bytes = self._recent_bytes(now) * min(1, (rtt_s + WORK_S) / MEMORY_S)
        return min(MOST_GETS, 1 + int(GAIN * flight_bytes / ANSWER_BYTES))

    def _recent_bytes(self, now: float) -> float:
        return self._size_bytes * exp(min(0, self._at - now) / MEMORY_S)
