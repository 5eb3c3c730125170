"""HyParView's passive view: the backup peers that can replace a lost neighbor."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping

from kukuri_sidecar.proto.core import Rng, pick, sample
from kukuri_sidecar.proto.gossip.config import MembershipConfig
from kukuri_sidecar.proto.gossip.networks import network_of
from kukuri_sidecar.wire.ids import EndpointId


class PassiveView:
    """HyParView's passive view: up to ``config.passive_view`` peers that can replace a lost neighbor.

    Evicted peers move to a reserve, which refills the view if it runs empty.

    To keep an attacker from filling the view, we limit the peers per subnet and the peers learned from one
    sender. ``data`` is the caller's dict of each peer's encoded addresses.
    """

    __slots__ = ("_data", "_reserve", "_rng", "config", "leaving", "refused", "sources", "tips")

    def __init__(self, config: MembershipConfig, rng: Rng, data: Mapping[EndpointId, bytes]) -> None:
        self.config = config
        # Key: a passive peer. Value: the peer that told us about it, or None if we know it first-hand.
        self.sources: dict[EndpointId, EndpointId | None] = {}
        # We exchanged a Disconnect with these peers, so a closed connection does not mean that they failed.
        self.leaving: dict[EndpointId, None] = {}
        # These peers have refused our Neighbor request since the last shuffle.
        self.refused: dict[EndpointId, None] = {}
        # Peers that were recommended to us as having a free neighbor slot.
        self.tips: dict[EndpointId, None] = {}
        # Evicted peers, oldest first, which refill the passive view if it runs empty. Key: an evicted peer.
        # Value: who told us about it, or None if we know it first-hand.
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
        """Number of evicted peers that we remember in case the passive view runs empty."""
        return len(self._reserve)

    def add(self, peer: EndpointId, data: bytes | None, source: EndpointId | None) -> list[EndpointId]:
        """Add a peer that we learned of from ``source``; return the peers evicted to make room."""
        evicted: list[EndpointId | None] = []
        if source is not None:
            told = [p for p, teller in self.sources.items() if teller == source]
            if len(told) >= self.config.max_passive_per_source:
                evicted.append(self._evict(told))
        # ``network_of`` returns None for private addresses, so the per-network limit does not apply.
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
        """Remove a peer that has failed, been blocked or become a neighbor."""
        self.sources.pop(peer, None)
        self.leaving.pop(peer, None)
        self.refused.pop(peer, None)
        self.tips.pop(peer, None)

    def promote(self, peer: EndpointId) -> None:
        """Stop tracking ``peer``, because it has moved to the active view."""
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
