"""Store of what the application set for single peers: blocked, pinned, a weight."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from msgspec import Struct

from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.wire.ids import EndpointId

MAX_BLOCKED = 1024  # Matches the gossip core's limit on blocked peers, ``GossipConfig.max_blocked``.
MAX_PINNED = 64  # Matches ``GossipConfig.max_pinned``, and exceeds the default of ``max_peers``.
MAX_OPINIONS = 2048  # Limit on peers with any setting: blocked, pinned or weighted.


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
    """Stores the settings of up to ``MAX_OPINIONS`` peers; default settings are not stored.

    Entries are never evicted to make room, because that could unblock a peer.
    """

    def __init__(self) -> None:
        self._opinions: dict[EndpointId, Opinion] = {}

    def of(self, endpoint_id: EndpointId) -> Opinion:
        """Return the settings for the peer."""
        return self._opinions.get(endpoint_id, NEUTRAL)

    def set(self, endpoint_id: EndpointId, opinion: Opinion) -> None:
        """Replace the settings for a peer; raises LimitReached, without a change, when there are too many."""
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
        """Take over the settings of the last run."""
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
        """Return all settings that are not neutral."""
        return dict(self._opinions)

    def __contains__(self, endpoint_id: object) -> bool:
        return endpoint_id in self._opinions
