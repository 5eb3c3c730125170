"""Stores the application's block, pin and weight settings for individual peers."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec import Struct

from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.wire.ids import EndpointId

MAX_BLOCKED = 1024  # Matches the gossip layer's limit on blocked peers, ``GossipCoreConfig.max_blocked``.
# The application may pin this many peers to protect them from eviction. The limit matches the gossip layer's
# ``GossipCoreConfig.max_pinned``.
MAX_PINNED = 64
MAX_OPINIONS = 2048  # The application can store settings (an ``Opinion``) for at most this many peers.


class Opinion(Struct, frozen=True):
    """The application's settings for a peer.

    A ``blocked`` peer may not connect, and a ``pinned`` peer is never evicted. ``weight`` (-100 to 100) is
    added to the peer's score.
    """

    blocked: bool = False
    pinned: bool = False
    weight: int = 0


NEUTRAL = Opinion()


class Opinions:
    """Stores the block, pin and weight settings of up to ``MAX_OPINIONS`` peers.

    Peers with default settings take no space. A full store evicts nothing, because that could unblock a peer.
    """

    def __init__(self) -> None:
        self._opinions: dict[EndpointId, Opinion] = {}

    def of(self, endpoint_id: EndpointId) -> Opinion:
        """Return the peer's block, pin and weight settings, or the defaults if none are stored."""
        return self._opinions.get(endpoint_id, NEUTRAL)

    def set(self, endpoint_id: EndpointId, opinion: Opinion) -> None:
        """Replace the peer's block, pin and weight settings.

        Raises LimitReached and changes nothing if too many peers would be blocked, pinned or weighted.
        """
        before = self.of(endpoint_id)
        is_more = {
            "blocked_peers": opinion.blocked > before.blocked,
            "pinned_peers": opinion.pinned > before.pinned,
            "peer_opinions": endpoint_id not in self._opinions and opinion != NEUTRAL,
        }
        for limit, (used, most) in self.fill().items():
            if is_more[limit] and used >= most:
                raise LimitReached(f"{most} {limit} at most", limit=limit, max=most, retry_at_ms=None)
        if opinion == NEUTRAL:
            self._opinions.pop(endpoint_id, None)
        else:
            self._opinions[endpoint_id] = opinion

    def restore(self, opinions: Iterable[tuple[EndpointId, Opinion]]) -> None:
        """Load the block, pin and weight settings that were saved before the restart."""
        self._opinions |= dict(opinions)

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the usage of each resource limit, as limit name -> (used, maximum)."""
        return {
            "blocked_peers": (len(self.blocked), MAX_BLOCKED),
            "pinned_peers": (len(self.pinned), MAX_PINNED),
            "peer_opinions": (len(self._opinions), MAX_OPINIONS),
        }

    @property
    def blocked(self) -> tuple[EndpointId, ...]:
        """Peers whose connections are refused."""
        return tuple(peer for peer, one in self._opinions.items() if one.blocked)

    @property
    def pinned(self) -> tuple[EndpointId, ...]:
        """Peers that are never evicted."""
        return tuple(peer for peer, one in self._opinions.items() if one.pinned)

    def all(self) -> Mapping[EndpointId, Opinion]:
        """Return the ``Opinion`` of every peer that is blocked, pinned or weighted."""
        return dict(self._opinions)

    def __contains__(self, endpoint_id: object) -> bool:
        return endpoint_id in self._opinions
