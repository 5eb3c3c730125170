"""The state of a DHT node that is kept across restarts: its id, and nodes that answered."""

from __future__ import annotations

from dataclasses import dataclass

from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import DhtNodeId

# Maximum number of nodes saved across a restart, per address family.
MAX_SAVED_NODES = 200


@dataclass(frozen=True, slots=True)
class SavedNode:
    """Our node id and known good nodes, which are queried before any bootstrap host after a restart."""

    node_id: DhtNodeId
    nodes: tuple[NodeInfo, ...]
