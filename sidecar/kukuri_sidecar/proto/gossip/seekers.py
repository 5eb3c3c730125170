"""Remembers the peers that we refused as neighbors, so that we can introduce them to each other.

When nearly all active views are full, the few peers with free slots rarely find each other by chance.
"""

from __future__ import annotations

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.wire.ids import EndpointId


class Seekers:
    """The peers that we recently refused as neighbors. ``limit`` caps their number, ``keep_s`` their age."""

    __slots__ = ("_keep_s", "_seekers")

    def __init__(self, *, limit: int, keep_s: float) -> None:
        self._keep_s = keep_s
        # Key: a refused peer. Value: (time of the refusal, its encoded addresses). The oldest comes first.
        self._seekers: BoundedMap[EndpointId, tuple[float, bytes | None]] = BoundedMap(limit)

    def __len__(self) -> int:
        return len(self._seekers)

    def note(self, peer: EndpointId, data: bytes | None, now: float) -> None:
        """Remember a peer that we refused as a neighbor, with its encoded addresses."""
        self._seekers.renew(peer, (now, data))

    def fresh(self, now: float) -> list[EndpointId]:
        """Return the peers that we refused within the last ``keep_s`` seconds, newest first."""
        return [peer for peer, (at, _) in reversed(self._seekers.items()) if now < at + self._keep_s]

    def take(self, peer: EndpointId) -> bytes | None:
        """Remove ``peer``; return its encoded addresses, if known."""
        return self._seekers.pop(peer, (0.0, None))[1]
