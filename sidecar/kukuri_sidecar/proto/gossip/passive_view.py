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

    __slots__ = ("_data", "_networks", "_reserve", "_rng", "config", "leaving", "refused", "sources", "tips")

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
        # Value: who told us about it (None if we know it first-hand), and its network.
        self._reserve: dict[EndpointId, tuple[EndpointId | None, str | None]] = {}
        # The networks of passive peers that came back from the reserve, for which ``data`` has nothing.
        self._networks: dict[EndpointId, str | None] = {}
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
        if told := self._crowd_from(source):
            evicted.append(self._evict(told))
        if near := self._crowd_in(network_of(data) if data else None):
            evicted.append(self._evict(near))
        if len(self.sources) >= self.config.passive_view:
            evicted.append(self._evict(list(self.sources)))
        self.sources[peer] = source
        self._reserve.pop(peer, None)
        return [peer for peer in evicted if peer is not None]

    def remove(self, peer: EndpointId) -> None:
        """Remove a peer that has failed, been blocked or become a neighbor."""
        self.sources.pop(peer, None)
        self._networks.pop(peer, None)
        self.leaving.pop(peer, None)
        self.tips.pop(peer, None)

    def promote(self, peer: EndpointId) -> None:
        """Stop tracking ``peer``, because it has moved to the active view."""
        self.remove(peer)
        self._reserve.pop(peer, None)
        self.refused.pop(peer, None)

    def note_refusal(self, peer: EndpointId) -> None:
        """Remember a refusal even if the peer is not in the view, as the next one may name it again."""
        self.refused[peer] = None
        if len(self.refused) > self.config.max_reserve:
            del self.refused[next(iter(self.refused))]

    def take_reserve(self, is_welcome: Callable[[EndpointId], bool]) -> None:
        """Move previously evicted peers back into the view; call this when no other passive peer is left."""
        for peer in sample(self._rng, list(self._reserve), len(self._reserve)):
            source, network = self._reserve[peer]
            if len(self.sources) >= self.config.passive_view:
                return
            if not is_welcome(peer):
                del self._reserve[peer]
            elif not (self._crowd_from(source) or self._crowd_in(network)):
                self.sources[peer], self._networks[peer] = self._reserve.pop(peer)

    def _crowd_from(self, source: EndpointId | None) -> list[EndpointId]:
        """Return the peers that ``source`` told us about, if they have reached their limit."""
        told = [peer for peer, teller in self.sources.items() if teller == source] if source else []
        return told if len(told) >= self.config.max_passive_per_source else []

    def _crowd_in(self, network: str | None) -> list[EndpointId]:
        """Return the peers in ``network``, if they have reached their limit. Private addresses have none."""
        near = [peer for peer in self.sources if self._network(peer) == network] if network else []
        return near if len(near) >= self.config.max_passive_per_network else []

    def _network(self, peer: EndpointId) -> str | None:
        data = self._data.get(peer)
        return network_of(data) if data else self._networks.get(peer)

    def _evict(self, among: list[EndpointId]) -> EndpointId | None:
        victim = pick(self._rng, among)
        if victim is not None:
            self._reserve[victim] = self.sources[victim], self._network(victim)
            self.remove(victim)
            if len(self._reserve) > self.config.max_reserve:
                del self._reserve[next(iter(self._reserve))]
        return victim
