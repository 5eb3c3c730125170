"""Storage for other nodes: items (BEP 44) for two hours, announced peers (BEP 5) for half an hour.

A full store evicts the entry whose key is farthest from our node id, because nodes closer to that key also
hold a copy.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import inf
from typing import NamedTuple

from kukuri_sidecar.proto.core import Rng, sample
from kukuri_sidecar.proto.dht.config import DhtCoreConfig
from kukuri_sidecar.proto.dht.distance import key_of
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.bencode import Encoded
from kukuri_sidecar.wire.ids import DhtNodeId, Target
from kukuri_sidecar.wire.krpc import ErrorCode
from kukuri_sidecar.wire.mutable_item import MutableItem

ITEM_S = 7_200.0  # BEP 44: items may expire after two hours
# Lifetime of an announced peer, as in other implementations; clients announce every 15 to 30 minutes.
PEER_S = 1_800.0
SWEEP_S = 60.0


class StoredItem(NamedTuple):
    """A stored BEP 44 value. ``item`` is the signed item for a mutable value, None for an immutable one."""

    value: Encoded
    item: MutableItem | None
    expires_at: float


class ItemStore:
    """Stores BEP 44 items for other nodes, keyed by DHT target."""

    __slots__ = ("_items", "limit")

    def __init__(self, limit: int) -> None:
        self.limit = limit
        self._items: dict[Target, StoredItem] = {}

    def __len__(self) -> int:
        return len(self._items)

    def get(self, target: Target, now: float) -> StoredItem | None:
        """Return the item stored at ``target``."""
        stored = self._items.get(target)
        return stored if stored is not None and now < stored.expires_at else None

    def put_mutable(
        self, item: MutableItem, cas: int | None, own_id: DhtNodeId, now: float
    ) -> ErrorCode | None:
        """Store a verified item, or return an error code. Storing the same item again renews its expiry.

        Like other implementations, we check ``cas`` before ``seq``. We ignore ``cas`` if the target has no
        stored item yet.
        """
        target = item.target
        stored = self.get(target, now)
        old = None if stored is None else stored.item
        if old is not None:
            if cas is not None and cas != old.seq:
                return ErrorCode.CAS_MISMATCH
            if item.seq < old.seq or (item.seq == old.seq and item.value != old.value):
                return ErrorCode.SEQ_TOO_OLD
        return self._keep(target, StoredItem(item.value, item, now + ITEM_S), own_id)

    def put_immutable(
        self, target: Target, value: Encoded, own_id: DhtNodeId, now: float
    ) -> ErrorCode | None:
        """Store a value under its hash. Returns None on success, or an error code if the store is full."""
        return self._keep(target, StoredItem(value, None, now + ITEM_S), own_id)

    def sweep(self, now: float) -> None:
        """Remove expired items."""
        self._items = {target: stored for target, stored in self._items.items() if now < stored.expires_at}

    def shrink(self, limit: int, own_id: DhtNodeId) -> None:
        """Set a new item limit and evict any excess items, starting with those farthest from our node id."""
        self.limit = limit
        while len(self._items) > limit:
            del self._items[_farthest(self._items, own_id)]

    def _keep(self, target: Target, stored: StoredItem, own_id: DhtNodeId) -> ErrorCode | None:
        if target not in self._items and len(self._items) >= self.limit:
            if not self._items:
                return ErrorCode.SERVER
            farthest = _farthest(self._items, own_id)
            if not _is_nearer(target, farthest, own_id):
                return ErrorCode.SERVER
            del self._items[farthest]
        self._items[target] = stored
        return None


class PeerStore:
    """Stores the peers that other nodes have announced to us, keyed by infohash."""

    __slots__ = ("_peers", "_total", "max_infohashes", "max_peers", "max_peers_per_infohash")

    def __init__(self, max_infohashes: int, max_peers_per_infohash: int, max_peers: int) -> None:
        self.max_infohashes = max_infohashes
        self.max_peers_per_infohash = max_peers_per_infohash
        self.max_peers = max_peers
        self._peers: dict[Target, dict[SocketAddr, float]] = {}
        self._total = 0

    def __len__(self) -> int:
        """Number of infohashes."""
        return len(self._peers)

    @property
    def total(self) -> int:
        """Total number of stored peers, summed over all infohashes."""
        return self._total

    def announce(
        self, info_hash: Target, peer: SocketAddr, own_id: DhtNodeId, now: float
    ) -> ErrorCode | None:
        """Store ``peer`` under ``info_hash``; return an error code if there is no room for a new infohash.

        If a limit on the number of peers is reached, the oldest peer of this infohash is evicted.
        """
        if info_hash not in self._peers:
            while len(self._peers) >= self.max_infohashes or self._total >= self.max_peers:
                if not self._peers or not self._lose_farthest(info_hash, own_id):
                    return ErrorCode.SERVER
        peers = self._peers.setdefault(info_hash, {})
        self._total -= len(peers)
        peers.pop(peer, None)
        if len(peers) >= self.max_peers_per_infohash or (
            peers and self._total + len(peers) >= self.max_peers
        ):
            del peers[next(iter(peers))]
        peers[peer] = now + PEER_S
        self._total += len(peers)
        return None

    def peers(self, info_hash: Target, count: int, rng: Rng, now: float) -> list[SocketAddr]:
        """Return a random sample of up to ``count`` unexpired peers of ``info_hash``."""
        peers = self._peers.get(info_hash)
        if not peers:
            return []
        return sample(rng, [peer for peer, expires_at in peers.items() if now < expires_at], count)

    def infohashes(self, count: int, rng: Rng) -> list[Target]:
        """Return up to ``count`` random infohashes (BEP 51)."""
        return sample(rng, list(self._peers), count) if self._peers else []

    def sweep(self, now: float) -> None:
        """Remove expired peers."""
        for info_hash, peers in list(self._peers.items()):
            alive = {peer: expires_at for peer, expires_at in peers.items() if now < expires_at}
            if alive:
                self._peers[info_hash] = alive
            else:
                del self._peers[info_hash]
        self._total = sum(map(len, self._peers.values()))

    def shrink(
        self, max_infohashes: int, max_peers_per_infohash: int, max_peers: int, own_id: DhtNodeId
    ) -> None:
        """Apply new limits. If needed, evict the oldest peers and the infohashes farthest from our id."""
        self.max_infohashes = max_infohashes
        self.max_peers_per_infohash = max_peers_per_infohash
        self.max_peers = max_peers
        for peers in self._peers.values():
            while len(peers) > max_peers_per_infohash:
                del peers[next(iter(peers))]
        self._total = sum(map(len, self._peers.values()))
        while len(self._peers) > max_infohashes or self._total > max_peers:
            self._total -= len(self._peers.pop(_farthest(self._peers, own_id)))

    def _lose_farthest(self, newcomer: Target, own_id: DhtNodeId) -> bool:
        farthest = _farthest(self._peers, own_id)
        if not _is_nearer(newcomer, farthest, own_id):
            return False
        self._total -= len(self._peers.pop(farthest))
        return True


class Storage:
    """Holds the items and peers that we store for others. Our IPv4 and IPv6 nodes may share one instance."""

    __slots__ = ("_sweep_at", "items", "peers")

    def __init__(self, config: DhtCoreConfig) -> None:
        self.items = ItemStore(config.max_items)
        self.peers = PeerStore(config.max_infohashes, config.max_peers_per_infohash, config.max_peers)
        self._sweep_at = inf

    def touched(self, now: float) -> None:
        """Schedule the removal of expired entries. Call this whenever an item or peer is stored."""
        self._sweep_at = min(self._sweep_at, now + SWEEP_S)

    def configure(self, config: DhtCoreConfig, own_id: DhtNodeId) -> None:
        """Apply the storage limits in ``config``, evicting entries that no longer fit."""
        self.items.shrink(config.max_items, own_id)
        self.peers.shrink(config.max_infohashes, config.max_peers_per_infohash, config.max_peers, own_id)

    def deadline(self) -> float:
        """Return when ``sweep`` must run."""
        return self._sweep_at

    def sweep(self, now: float) -> None:
        """Remove everything that has expired."""
        self.items.sweep(now)
        self.peers.sweep(now)
        self._sweep_at = now + SWEEP_S if self.items or self.peers else inf


def _farthest(entries: Iterable[Target], own_id: DhtNodeId) -> Target:
    own_key = key_of(own_id)
    return max(entries, key=lambda target: key_of(target) ^ own_key)


def _is_nearer(a: Target, b: Target, own_id: DhtNodeId) -> bool:
    own_key = key_of(own_id)
    return key_of(a) ^ own_key < key_of(b) ^ own_key
