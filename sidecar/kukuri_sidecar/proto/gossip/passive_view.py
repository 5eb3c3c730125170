"""HyParView's passive view, with the source of each entry and a reserve of evicted peers."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from kukuri_sidecar.proto.core import Rng, pick, sample
from kukuri_sidecar.proto.gossip.config import MembershipConfig
from kukuri_sidecar.proto.gossip.networks import network_of
from kukuri_sidecar.wire.ids import EndpointId


class PassiveView:
    """At most ``config.passive_view`` peers, and a reserve of those evicted from a full view.

    Limits per source and per network keep an attacker from filling the view. ``data`` maps peers to their
    encoded addresses and belongs to the caller.
    """

    __slots__ = ("_data", "_reserve", "_rng", "config", "leaving", "refused", "sources", "tips")

    def __init__(self, config: MembershipConfig, rng: Rng, data: Mapping[EndpointId, bytes]) -> None:
        self.config = config
        # Maps each peer to the peer that told us of it, or to None if we met it ourselves.
        self.sources: dict[EndpointId, EndpointId | None] = {}
        # These peers sent or were sent a Disconnect, so the close of their connection is not a failure.
        self.leaving: dict[EndpointId, None] = {}
        # These peers have refused our Neighbor request since the last shuffle.
        self.refused: dict[EndpointId, None] = {}
        # Peers that other members recommended as having a free neighbor slot.
        self.tips: dict[EndpointId, None] = {}
        # Entries evicted from ``sources``, oldest first, kept as a fallback.
        self._reserve: dict[EndpointId, EndpointId | None] = {}
        self._rng = rng
        self._data = data

    def __contains__(self, peer: object) -> bool:
        return peer in self.sources

    def __iter__(self) -> Iterator[EndpointId]:
        return iter(self.sources)

    def __len__(self) -> int:
        return len(self.sources)

    @property
    def reserve(self) -> int:
        """Number of evicted peers that are kept as a fallback."""
        return len(self._reserve)

    def add(self, peer: EndpointId, data: bytes | None, source: EndpointId | None) -> list[EndpointId]:
        """Add a peer that we learned of from ``source``; return the peers evicted to make room."""
        evicted: list[EndpointId | None] = []
        if source is not None:
            told = [p for p, teller in self.sources.items() if teller == source]
            if len(told) >= self.config.max_passive_per_source:
                evicted.append(self._evict(told))
        # Private addresses yield None, which exempts them from the per-network limit.
        network = network_of(data) if data else None
        if network is not None:
            near = [p for p in self.sources if (d := self._data.get(p)) and network_of(d) == network]
            if len(near) >= self.config.max_passive_per_network:
                evicted.append(self._evict(near))
        if len(self.sources) >= self.config.passive_view:
            evicted.append(self._evict(list(self.sources)))
        self.sources[peer] = source
        self._reserve.pop(peer, None)
        return [peer for peer in evicted if peer is not None]

    def remove(self, peer: EndpointId) -> None:
        """Remove a peer that is dead, blocked or a neighbor now."""
        self.sources.pop(peer, None)
        self.leaving.pop(peer, None)
        self.refused.pop(peer, None)
        self.tips.pop(peer, None)

    def promote(self, peer: EndpointId) -> None:
        """Remove a peer that became a neighbor from both the passive view and the reserve."""
        self.remove(peer)
        self._reserve.pop(peer, None)

    def take_reserve(self, is_welcome: Callable[[EndpointId], bool]) -> None:
        """Move previously evicted peers back into the view; call this when no other passive peer is left."""
        for peer in sample(self._rng, list(self._reserve), self.config.passive_view):
            source = self._reserve.pop(peer)
            if is_welcome(peer):
                self.sources[peer] = source

    def _evict(self, among: list[EndpointId]) -> EndpointId | None:
        victim = pick(self._rng, among)
        if victim is not None:
            source = self.sources[victim]
            self.remove(victim)
            self._reserve[victim] = source
            if len(self._reserve) > self.config.max_reserve:
                del self._reserve[next(iter(self._reserve))]
        return victim
