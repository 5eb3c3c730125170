"""The state of a DHT node that is kept across restarts: its id, and nodes that answered."""

from __future__ import annotations

from msgspec import Struct

from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import DhtNodeId

# Maximum number of nodes saved across a restart, per address family.
MAX_SAVED_NODES = 200


class SavedNode(Struct, frozen=True):
    """Our node id and good contacts. After a restart we query these contacts before any bootstrap node."""

    node_id: DhtNodeId
    nodes: tuple[NodeInfo, ...]
