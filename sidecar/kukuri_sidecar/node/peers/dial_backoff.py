"""When a peer or an address that has not answered may be dialled again. Does no I/O."""

from __future__ import annotations

from collections.abc import Hashable, Iterable
from math import inf

from msgspec import Struct, field

from kukuri_sidecar.node.config.fields import ConnectConfig
from kukuri_sidecar.proto.backoff import MAX_DOUBLINGS, backoff
from kukuri_sidecar.proto.core import Rng

# All of these are ours. A peer is away after this many silent dials over at least this time; the time matters
# where dials fail at once, as while the peer's record is not yet published.
QUICK_DIALS, QUICK_S = 4, 30.0
REFUSED_PAUSE_S = 60.0  # A peer that has refused us is not away, so it will not call when it has room.
MAX_TRIED = 64
PAUSE_PER_ABSENCE, LONGEST_PAUSE_S = 1 / 8, 6 * 3_600.0


class DialBackoff(Struct):
    """The failed dials since the last news."""

    failures: int = 0
    first_at: float = inf
    last_at: float = inf
    retry_at: float = -inf
    _tried: dict[Hashable, None] = field(default_factory=dict)

    def unanswered(
        self, now: float, config: ConnectConfig, rng: Rng, *, will_call: bool = True, away_s: float = 0.0
    ) -> None:
        """Pause after a silent dial. For a peer that ``will_call`` on its return, the pause is soon long.

        It then grows with ``away_s``, the length of the absence.
        """
        self._count(now)
        is_away = will_call and self.failures >= QUICK_DIALS and now >= self.first_at + QUICK_S
        least_s, most_s = config.backoff_min_ms / 1000, config.backoff_max_ms / 1000
        if is_away:
            most_s = max(most_s, min(away_s * PAUSE_PER_ABSENCE, LONGEST_PAUSE_S))
        doublings = MAX_DOUBLINGS if is_away else self.failures
        self.retry_at = now + backoff(doublings, rng, least_s=least_s, most_s=most_s)

    def refused(self, now: float, config: ConnectConfig, rng: Rng) -> None:
        """Pause after a dial for which one side had no room."""
        self._count(now)
        most_s = min(config.backoff_max_ms / 1000, REFUSED_PAUSE_S)
        self.retry_at = now + backoff(self.failures, rng, least_s=config.backoff_min_ms / 1000, most_s=most_s)

    @property
    def is_routine(self) -> bool:
        """Whether the next dial is only a check on a peer that has long been silent, without any news."""
        return self.failures > QUICK_DIALS and self.retry_at > -inf

    def end(self) -> None:
        """Begin again with quick dials."""
        self.failures, self.first_at, self.last_at, self.retry_at = 0, inf, inf, -inf

    def note_tried(self, places: Iterable[Hashable]) -> None:
        """Remember addresses and relays that have had their dial, as hearing of them again is no news."""
        self._tried |= dict.fromkeys(places)
        while len(self._tried) > MAX_TRIED:
            del self._tried[next(iter(self._tried))]

    def has_tried(self, places: Iterable[Hashable]) -> bool:
        """Return whether all of them have had their dial."""
        return all(place in self._tried for place in places)

    def _count(self, now: float) -> None:
        self.failures += 1
        self.first_at, self.last_at = min(self.first_at, now), now
