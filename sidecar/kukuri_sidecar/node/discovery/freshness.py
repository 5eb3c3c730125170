"""Replay protection: remembers the newest record of each endpoint and rejects older ones."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.wire.ids import EndpointId

MAX_REMEMBERED = 1_000
MAX_AHEAD_US = 600_000_000  # a record dated further ahead would block all later ones
# An endpoint updates pkarr relays every five minutes and the DHT every hour: its DHT record may lag behind.
MAX_LAG_US = 7_200_000_000  # DHT nodes keep a record this long


class Freshness:
    """Newest timestamps of at most ``MAX_REMEMBERED`` endpoints (LRU eviction), shared by all sources."""

    def __init__(self, wall_ms: WallMs) -> None:
        self._wall_ms = wall_ms
        self._newest: dict[EndpointId, dict[str, int]] = {}  # by source

    def restore(self, known: Iterable[tuple[EndpointId, int]]) -> None:
        """Restore the timestamps of the last run, the most recently seen last."""
        for endpoint_id, timestamp_us in known:
            self.admit(endpoint_id, timestamp_us, "")

    def admit(self, endpoint_id: EndpointId, timestamp_us: int, source: str) -> bool:
        """Return whether to accept a record, and remember its timestamp.

        A record is rejected if it is dated in the future, older than an earlier one from the same source, or
        more than ``MAX_LAG_US`` older than the newest one from any source.
        """
        if timestamp_us > self._wall_ms() * 1000 + MAX_AHEAD_US:
            return False
        newest = self._newest.pop(endpoint_id, None)
        if newest is None and len(self._newest) >= MAX_REMEMBERED:
            del self._newest[next(iter(self._newest))]
        self._newest[endpoint_id] = newest = newest or {}
        of_source = newest.get(source, -1)
        least = max(of_source, max(newest.values(), default=-1) - MAX_LAG_US)
        newest[source] = max(of_source, timestamp_us)
        return timestamp_us >= least

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the usage of the bound: name -> (used, limit)."""
        return {"newest_records": (len(self._newest), MAX_REMEMBERED)}

    def newest(self) -> Mapping[EndpointId, int]:
        """Return the newest timestamps (Unix microseconds), the most recently seen endpoint last."""
        return {endpoint_id: max(by_source.values()) for endpoint_id, by_source in self._newest.items()}
