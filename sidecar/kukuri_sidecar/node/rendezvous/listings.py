"""Remembers what stays readable under a topic's name after its search has ended or changed its way."""

from __future__ import annotations

from collections.abc import Iterator
from math import ceil

from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.proto.dht.storage import ITEM_S, PEER_S

# What a way of meeting leaves behind, and for how many seconds. Other members carry our id along in the
# DHT's roster while its key is in use, hence the ten hours.
ADDRESS = "our IP address in the DHT", PEER_S
ROSTER_ID = "our id in the DHT", 10 * 3_600.0
TRACKER_IDS = "our id and those of neighbours in the DHT", ITEM_S
STILL_LISTED = "whoever knows the name (and secret) of a topic still finds {what}, for up to {time}"


class Listings:
    """Counts from the end of a search, which is no earlier than its last write."""

    def __init__(self, wall_ms: WallMs) -> None:
        self._wall_ms = wall_ms
        self._until_ms: dict[str, int] = {}

    def ended(self, what: str, kept_s: float) -> None:
        """Note that a listing is no longer renewed."""
        self._until_ms[what] = self._wall_ms() + round(1000 * kept_s)

    def observable(self) -> Iterator[str]:
        """Yield a sentence for each kind of listing that has not expired."""
        now_ms = self._wall_ms()
        for what, until_ms in self._until_ms.items():
            if (minutes := ceil((until_ms - now_ms) / 60_000)) > 0:
                time = f"{minutes} min" if minutes < 120 else f"{ceil(minutes / 60)} h"
                yield STILL_LISTED.format(what=what, time=time)
