"""Cache of the closest nodes of recent look-ups. The next look-up of the same target starts from them.

So a record that is published every hour, or a topic that is polled, costs one round trip instead of four.
"""

from __future__ import annotations

from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import Target

MAX_TARGETS = 64
# Maximum number of nodes cached for one target.
MAX_NODES = 20
KEEP_S = 4_000.0  # slightly longer than the hour after which records are published again


class ClosestCache:
    """Targets and the nodes that answered near them. The least recently updated target is evicted first."""

    __slots__ = ("_entries",)

    def __init__(self) -> None:
        self._entries: dict[Target, tuple[float, tuple[NodeInfo, ...]]] = {}

    def __len__(self) -> int:
        return len(self._entries)

    def put(self, target: Target, nodes: tuple[NodeInfo, ...], now: float) -> None:
        """Store the nodes that answered near ``target``."""
        self._entries.pop(target, None)
        if nodes:
            self._entries[target] = now + KEEP_S, nodes[:MAX_NODES]
        if len(self._entries) > MAX_TARGETS:
            del self._entries[next(iter(self._entries))]

    def get(self, target: Target, now: float) -> tuple[NodeInfo, ...]:
        """Return the nodes that recently answered near ``target``."""
        expires_at, nodes = self._entries.get(target, (now, ()))
        return nodes if now < expires_at else ()

    def clear(self) -> None:
        """Remove everything, because the network has changed."""
        self._entries.clear()
