"""The one model of a line, for the QUIC simulations, the town and the lab. Standard library only."""

from dataclasses import dataclass
from math import inf
from random import Random


@dataclass
class Way:
    """One direction: a bottleneck with a tail-drop buffer, and then the distance. Any field may change."""

    rng: Random
    delay_s: float = 0.0
    bits_per_s: float = inf
    buffer_s: float = 0.1
    loss: float = 0.0
    burst: float = 1.0  # Losses come in runs of this mean length.
    jitter_s: float = 0.0  # Each packet takes up to this much longer, but none overtakes.
    late_share: float = 0.0  # So many packets take ``late_s`` longer, and are overtaken.
    late_s: float = 0.0
    mtu_bytes: float = inf  # Larger packets vanish without an error.

    overflows: int = 0
    offered_bytes: int = 0
    _is_losing: bool = False
    _free_at: float = -inf
    _last_arrival: float = -inf

    def queued_s(self, now: float) -> float:
        """Return how long a packet would wait in the buffer."""
        return max(0.0, self._free_at - now)

    def carry(self, size_bytes: int, now: float) -> float | None:
        """Return when a packet arrives, or None if it is lost."""
        self.offered_bytes += size_bytes
        if (self.loss and self._loses()) or size_bytes > self.mtu_bytes:
            return None
        if self.queued_s(now) > self.buffer_s:
            self.overflows += 1
            return None
        self._free_at = max(now, self._free_at) + 8 * size_bytes / self.bits_per_s
        arrival = self._free_at + self.delay_s
        if self.jitter_s:
            arrival += self.rng.uniform(0, self.jitter_s)
            arrival = self._last_arrival = max(arrival, self._last_arrival)
        if self.late_share and self.rng.random() < self.late_share:
            arrival += self.late_s
        return arrival

    def _loses(self) -> bool:
        chance = self.loss
        if self.burst > 1:  # Gilbert's model with two states
            chance = 1 - 1 / self.burst if self._is_losing else self.loss / (1 - self.loss) / self.burst
        self._is_losing = self.rng.random() < chance
        return self._is_losing
