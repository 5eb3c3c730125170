"""Builds HyParView's Shuffle and ShuffleReply messages: random samples of peers that fit into one frame."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from kukuri_sidecar.proto.core import Rng, sample
from kukuri_sidecar.proto.gossip.config import MembershipConfig
from kukuri_sidecar.wire.gossip_messages import PeerWithData, Shuffle, ShuffleReply
from kukuri_sidecar.wire.ids import EndpointId


class ShuffleBuilder:
    """Samples peers from the active and passive view. The caller owns the views and keeps them up to date."""

    __slots__ = ("_active", "_max_body", "_passive", "_peer_data", "_rng")

    def __init__(
        self,
        rng: Rng,
        active: Iterable[EndpointId],
        passive: Iterable[EndpointId],
        peer_data: Mapping[EndpointId, bytes],
        max_message_bytes: int,
    ) -> None:
        self._rng = rng
        self._active = active
        self._passive = passive
        self._peer_data = peer_data
        # Subtract one, because iroh-gossip requires a body to be strictly smaller than the limit.
        self._max_body = max_message_bytes - 1

    def shuffle(self, me: PeerWithData, target: EndpointId, config: MembershipConfig) -> Shuffle:
        """Return a Shuffle for the neighbor ``target``. It lists a sample of both views, and ourselves."""
        peers = sample(self._rng, [p for p in self._active if p != target], config.shuffle_active)
        peers += sample(self._rng, list(self._passive), config.shuffle_passive)
        # Reserve bytes for the type tags (2), origin id (32), peer count (1), TTL (1) and our own entry.
        nodes = self._fit(peers, 2 + 32 + 1 + 1 + _size(me))
        return Shuffle(me.endpoint_id, (*nodes, me), config.shuffle_walk_hops)

    def reply(self, to: EndpointId, count: int, *, first: PeerWithData | None = None) -> ShuffleReply:
        """Return a ShuffleReply with up to ``count`` known peers.

        To recommend a peer, pass it as ``first``. Receivers that run this program always prefer the head of
        the list when they need a neighbor.
        """
        nodes = [] if first is None or 2 + 1 + _size(first) > self._max_body else [first]
        named = [to, *(node.endpoint_id for node in nodes)]
        peers = sample(self._rng, [p for p in self._passive if p not in named], count - len(nodes))
        left = count - len(nodes) - len(peers)
        peers += sample(self._rng, [p for p in self._active if p not in named], left)
        # A ShuffleReply needs 2 bytes for its type tags and 1 byte for the peer count.
        nodes += self._fit(peers, 2 + 1 + sum(map(_size, nodes)))
        return ShuffleReply(tuple(nodes))

    def _fit(self, peers: list[EndpointId], used: int) -> tuple[PeerWithData, ...]:
        """Pair each peer with its addresses, and return as many pairs as fit into the frame.

        ``used`` is the number of bytes already in the frame. iroh-gossip lacks this size check, and stops
        sending when one of its frames is too large.
        """
        nodes = []
        for peer in peers:
            node = PeerWithData(peer, self._peer_data.get(peer))
            used += _size(node)
            if used > self._max_body:
                break
            nodes.append(node)
        return tuple(nodes)


def _size(node: PeerWithData) -> int:
    """Return the encoded size of ``node``: 32-byte id, 1-byte "has data" flag, length-prefixed data."""
    if node.data is None:
        return 33
    return 33 + (1 if len(node.data) < 1 << 7 else 2) + len(node.data)
