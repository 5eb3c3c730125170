"""The one pace that look-ups, publishing and rosters keep at each pkarr relay.

iroh-dns-server limits no GET, and pkarr-relay allows two requests a second. So we begin fast, and slow down
when a relay refuses a GET, or when the loss of our home relay is about to cause many look-ups.
"""

from __future__ import annotations

from math import inf

from anyio.lowlevel import RunVar

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.proto.buckets import TokenBucket

REQUESTS_PER_S, REQUESTS_BURST = 20.0, 32.0  # Ours.
SLOW_PER_S, SLOW_BURST = 2.0, 2.0  # These are the defaults of pkarr-relay 2.1.0, for GET and PUT together.
# The rest is ours. Others may share our IP address, so each further refusal halves the rate.
SLOWEST_PER_S = 0.25
TOGETHER_S = 2.0  # Refusals within this time belong to one burst.
SLOW_FOR_S = 600.0
RUSH_S = 60.0  # The look-ups of peers that have lost their relay with us are over by then.
MAX_PACED_RELAYS = 64  # More than a configuration can name.


class RelayPace:
    """A token bucket whose rate follows the relay's refusals."""

    def __init__(self) -> None:
        self._fast = TokenBucket(REQUESTS_PER_S, REQUESTS_BURST)
        self._slow = TokenBucket(SLOW_PER_S, SLOW_BURST)
        self._slow_per_s = SLOW_PER_S
        self._slowed_at = self._slow_until = -inf

    def wait_s(self, now: float, *, gives_way: bool = False) -> float:
        """Return the wait for a turn. Whoever ``gives_way`` also leaves one for the next in line."""
        return self._bucket(now).wait_s(now, 1 + gives_way)

    def charge(self, now: float) -> float:
        """Take the next turn, and return the wait for it."""
        return self._bucket(now).charge(now, 1)

    def refused(self, now: float) -> None:
        """Slow down after status 429."""
        if now >= self._slowed_at + TOGETHER_S:
            is_slow = self._bucket(now) is self._slow
            self._slow_down(now, max(SLOWEST_PER_S, self._slow_per_s / 2) if is_slow else SLOW_PER_S)
            self._slowed_at, self._slow_until = now, now + SLOW_FOR_S

    def expect_rush(self, now: float) -> None:
        """Keep pkarr-relay's rate for a while, without waiting for a refusal."""
        if self._bucket(now) is self._fast:
            self._slow_down(now, SLOW_PER_S)
        self._slow_until = max(self._slow_until, now + RUSH_S)

    def _slow_down(self, now: float, per_s: float) -> None:
        """Begin with an empty bucket, as our latest requests may have emptied the relay's."""
        self._slow, self._slow_per_s = TokenBucket(per_s, SLOW_BURST), per_s
        self._slow.charge(now, SLOW_BURST)

    def _bucket(self, now: float) -> TokenBucket:
        return self._slow if now < self._slow_until else self._fast


_PACES = RunVar[BoundedMap[str, RelayPace]]("pkarr paces")


def pace_of(url: str) -> RelayPace:
    """Return the relay's pace, which the whole process shares and which outlasts a new configuration."""
    if (paces := _PACES.get(None)) is None:
        _PACES.set(paces := BoundedMap(MAX_PACED_RELAYS))
    key = url.rstrip("/")
    return paces.renew(key, paces.get(key) or RelayPace())
