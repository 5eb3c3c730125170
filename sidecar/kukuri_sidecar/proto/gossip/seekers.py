"""Peers that we refused because all our slots were taken. They have free slots, so two of them can pair up.

When nearly all views are full, the few peers with free slots do not find each other by chance.
"""

from __future__ import annotations

from kukuri_sidecar.wire.ids import EndpointId


class Seekers:
    """The latest ``limit`` refused peers, each for ``keep_s`` seconds and for one use."""

    __slots__ = ("_keep_s", "_limit", "_seekers")

    def __init__(self, *, limit: int, keep_s: float) -> None:
        self._limit = limit
        self._keep_s = keep_s
        self._seekers: dict[
            EndpointId, tuple[float, bytes | None]
        ] = {}  # time of the refusal and peer data, the latest last

    def __len__(self) -> int:
        return len(self._seekers)

    def note(self, peer: EndpointId, data: bytes | None, now: float) -> None:
        """Remember a refused peer with its peer data."""
        self._seekers.pop(peer, None)
        self._seekers[peer] = (now, data)
        if len(self._seekers) > self._limit:
            del self._seekers[next(iter(self._seekers))]

    def fresh(self, now: float) -> list[EndpointId]:
        """Return the peers that may still have a free slot, the latest first."""
        return [peer for peer, (at, _) in reversed(self._seekers.items()) if now < at + self._keep_s]

    def take(self, peer: EndpointId) -> bytes | None:
        """Remove ``peer``; return its peer data."""
        return self._seekers.pop(peer, (0.0, None))[1]
