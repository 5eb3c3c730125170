"""Replay protection: remembers the newest address record of each endpoint and rejects older ones."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.wire.ids import EndpointId

MAX_REMEMBERED = 1_000
# We do not remember an address record's timestamp if it is more than this far ahead of our clock. Such a
# timestamp would make correctly dated records look stale. The record itself is still accepted.
MAX_AHEAD_US = 600_000_000
# An address record may lag behind the newest known version by this much before we reject it. Some lag is
# normal: endpoints update pkarr relays every five minutes, but the DHT only hourly. We allow two hours
# because DHT nodes keep a record that long.
MAX_LAG_US = 7_200_000_000


class Freshness:
    """Detects replayed address records by remembering each endpoint's newest timestamp.

    The LRU cache holds up to ``MAX_REMEMBERED`` endpoints. All discovery sources share one instance.
    """

    def __init__(self, wall_ms: WallMs) -> None:
        self._wall_ms = wall_ms
        # ``_newest[endpoint id][source name]`` is the newest record timestamp seen, in Unix microseconds.
        self._newest: BoundedMap[EndpointId, dict[str, int]] = BoundedMap(MAX_REMEMBERED)

    def restore(self, known: Iterable[tuple[EndpointId, int]]) -> None:
        """Load the saved timestamp of each endpoint's newest address record.

        ``known`` must list the least recently seen endpoint first.
        """
        for endpoint_id, timestamp_us in known:
            self.admit(endpoint_id, timestamp_us, "")

    def admit(self, endpoint_id: EndpointId, timestamp_us: int, source: str) -> bool:
        """Return whether an address record is fresh enough to accept.

        We remember the newest timestamp from each source, and reject older records from that source. We also
        reject a record that lags behind another source by more than ``MAX_LAG_US``.

        We accept a record dated far in the future, because our own clock may be wrong, but we do not remember
        its timestamp. The only risk is a failed dial: the handshake still authenticates the peer.
        """
        if self.is_future(timestamp_us):
            return True
        newest = self._newest.pop(endpoint_id, None)
        # A remembered timestamp lies in the future if our clock has been set back since.
        newest = {one: stamp_us for one, stamp_us in (newest or {}).items() if not self.is_future(stamp_us)}
        self._newest.add(endpoint_id, newest)
        of_source = newest.get(source, -1)
        least = max(of_source, max(newest.values(), default=-1) - MAX_LAG_US)
        newest[source] = max(of_source, timestamp_us)
        return timestamp_us >= least

    def is_future(self, timestamp_us: int) -> bool:
        """Return whether the timestamp is too far in the future to be trusted."""
        return timestamp_us > self._wall_ms() * 1000 + MAX_AHEAD_US

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the number of remembered endpoints and the limit on that number."""
        return {"newest_records": (len(self._newest), MAX_REMEMBERED)}

    def newest(self) -> Mapping[EndpointId, int]:
        """Return each endpoint's newest record timestamp (Unix microseconds), least recently seen first."""
        return {endpoint_id: max(by_source.values()) for endpoint_id, by_source in self._newest.items()}
