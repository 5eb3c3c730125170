"""Caches the closest nodes that each look-up found, as the starting point for the same target next time.

A repeated look-up, such as an hourly republish, then takes one round trip instead of four.
"""

from __future__ import annotations

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import Target

MAX_TARGETS = 64
# Maximum number of nodes cached for one target.
MAX_NODES = 20
# We cache a target's closest nodes for just over an hour, so that hourly republishing can reuse them.
KEEP_S = 4_000.0


class ClosestCache:
    """Caches the closest nodes found for each look-up target, evicting the least recently updated target."""

    __slots__ = ("_entries",)

    def __init__(self) -> None:
        self._entries: BoundedMap[Target, tuple[float, tuple[NodeInfo, ...]]] = BoundedMap(MAX_TARGETS)

    def __len__(self) -> int:
        return len(self._entries)

    def put(self, target: Target, nodes: tuple[NodeInfo, ...], now: float) -> None:
        """Cache ``nodes`` as the closest responsive nodes to ``target``."""
        self._entries.pop(target, None)
        if nodes:
            self._entries.add(target, (now + KEEP_S, nodes[:MAX_NODES]))

    def get(self, target: Target, now: float) -> tuple[NodeInfo, ...]:
        """Return the cached closest nodes to ``target``, or an empty tuple if there is no unexpired entry."""
        expires_at, nodes = self._entries.get(target, (now, ()))
        return nodes if now < expires_at else ()

    def clear(self) -> None:
        """Empty the cache. Call this when this machine has moved to another network."""
        self._entries.clear()
