"""Replay protection: remembers the newest record of each endpoint and rejects older ones."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.wire.ids import EndpointId

MAX_REMEMBERED = 1_000
# Records dated further into the future than this are used but not remembered: their timestamps would make
# correctly dated records look stale.
MAX_AHEAD_US = 600_000_000
# A record may be this much older than the newest record from another source, because endpoints update pkarr
# relays every five minutes but the DHT only hourly. Two hours is how long DHT nodes keep a record.
MAX_LAG_US = 7_200_000_000


class Freshness:
    """Remembers the newest record timestamps of up to ``MAX_REMEMBERED`` endpoints (LRU), to detect replays.

    All discovery sources share one instance.
    """

    def __init__(self, wall_ms: WallMs) -> None:
        self._wall_ms = wall_ms
        # Maps endpoint id -> name of the discovery source -> newest record timestamp in Unix microseconds.
        self._newest: dict[EndpointId, dict[str, int]] = {}

    def restore(self, known: Iterable[tuple[EndpointId, int]]) -> None:
        """Load the previous run's timestamps. ``known`` must list the least recently seen endpoint first."""
        for endpoint_id, timestamp_us in known:
            self.admit(endpoint_id, timestamp_us, "")

    def admit(self, endpoint_id: EndpointId, timestamp_us: int, source: str) -> bool:
        """Return whether to accept a record, and remember its timestamp.

        A record is rejected if it is older than an earlier one from the same source, or more than
        ``MAX_LAG_US`` older than the newest one from any source. A record from the future is accepted as a
        hint, because either clock may be wrong and the handshake verifies who is at an address.
        """
        if self.is_future(timestamp_us):
            return True
        newest = self._newest.pop(endpoint_id, None)
        if newest is None and len(self._newest) >= MAX_REMEMBERED:
            del self._newest[next(iter(self._newest))]
        self._newest[endpoint_id] = newest = newest or {}
        of_source = newest.get(source, -1)
        least = max(of_source, max(newest.values(), default=-1) - MAX_LAG_US)
        newest[source] = max(of_source, timestamp_us)
        return timestamp_us >= least

    def is_future(self, timestamp_us: int) -> bool:
        """Return whether a timestamp is too far ahead of our clock to tell which record is the newest."""
        return timestamp_us > self._wall_ms() * 1000 + MAX_AHEAD_US

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return how many endpoints are remembered, as name -> (used, limit)."""
        return {"newest_records": (len(self._newest), MAX_REMEMBERED)}

    def newest(self) -> Mapping[EndpointId, int]:
        """Return each endpoint's newest record timestamp (Unix microseconds), least recently seen first."""
        return {endpoint_id: max(by_source.values()) for endpoint_id, by_source in self._newest.items()}
