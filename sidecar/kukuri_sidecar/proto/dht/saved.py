"""The state of a DHT node that is kept across restarts: its id, and nodes that answered."""

from __future__ import annotations

from dataclasses import dataclass

from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import DhtNodeId

MAX_SAVED_NODES = 200  # per address family


@dataclass(frozen=True, slots=True)
class SavedNode:
    """State for the next core, which queries these nodes before any bootstrap host."""

    node_id: DhtNodeId
    nodes: tuple[NodeInfo, ...]
