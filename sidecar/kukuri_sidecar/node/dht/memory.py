"""Saves our DHT node ids and good nodes in the profile, so that a restart needs no bootstrap.

The file also records the bootstrap list, and is ignored if the configured list differs. This keeps the nodes
of a private DHT and of the public DHT apart.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from typing import Literal, TypeAlias

import anyio
from msgspec import Struct

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.entries import Entries, Entry
from kukuri_sidecar.node.storage.state_files import VERSION, StateFiles
from kukuri_sidecar.proto.dht.saved import MAX_SAVED_NODES, SavedNode
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import DhtNodeId

DHT_FILE = "dht.json"
# The interval can be long, because a saved routing table stays useful for hours.
SAVE_INTERVAL_S = 600.0

Saved: TypeAlias = Mapping[bool, SavedNode]
"""Our saved DHT node id and known nodes per address family; the key is True for IPv6."""

_log = logging.getLogger(__name__)


class _Node(Entry, frozen=True):
    id: str
    address: str

    def key(self) -> NodeInfo:
        return NodeInfo(DhtNodeId.from_hex(self.id), SocketAddr.parse(self.address))


class _Family(Entry, frozen=True):
    own_id: str
    is_ipv6: bool
    nodes: Entries[_Node]

    def key(self) -> bool:
        DhtNodeId.from_hex(self.own_id)
        return self.is_ipv6


class _DhtFile(Struct):
    version: Literal[1]
    bootstrap: list[str]
    families: Entries[_Family]


class DhtMemory:
    """Loads and saves the file that keeps known DHT nodes across restarts.

    The methods ``nodes`` and ``save_nodes`` do blocking file I/O, so call them in a thread.
    """

    is_on = True  # While this is False, ``save`` writes nothing to disk.

    def __init__(self, memory: StateFiles, bootstrap: Sequence[str]) -> None:
        self._memory = memory
        self.moved(bootstrap)

    def moved(self, bootstrap: Sequence[str]) -> None:
        """Set the bootstrap list, which identifies the DHT network whose nodes are loaded and saved."""
        self._bootstrap = sorted(set(bootstrap))

    def nodes(self) -> dict[bool, SavedNode]:
        """Return the saved state of our DHT nodes as ``{is_ipv6: state}``.

        The dict is empty if the file is missing or was saved with a different bootstrap list.
        """
        file = self._memory.load(DHT_FILE, _DhtFile)
        if file is None or file.bootstrap != self._bootstrap:
            return {}
        return {family.is_ipv6: _saved(family) for family in file.families}

    def save_nodes(self, saved: Saved, bootstrap: list[str] | None = None) -> None:
        """Write the DHT nodes to disk, raising StorageError on failure.

        If ``saved`` contains no nodes, the previous file is kept. A thread gets the ``bootstrap`` list that
        the nodes belong to, as ours may change meanwhile.
        """
        if not any(one.nodes for one in saved.values()):
            return
        families = [
            _Family(
                one.node_id.hex(), is_ipv6, [_Node(node.node_id.hex(), str(node.addr)) for node in one.nodes]
            )
            for is_ipv6, one in saved.items()
        ]
        network = self._bootstrap if bootstrap is None else bootstrap
        self._memory.save(DHT_FILE, _DhtFile(VERSION, network, families))

    async def run(self, read: Callable[[], Saved]) -> None:
        """Periodically call ``read`` and save its result, until cancelled."""
        while True:
            await anyio.sleep(SAVE_INTERVAL_S)
            await self.save(read)

    async def save(self, read: Callable[[], Saved]) -> None:
        """Save the DHT nodes that ``read`` returns. Disk errors are logged instead of raised."""
        if not self.is_on:
            return
        # Take the snapshot on the event loop, where the routing table cannot change while it is read.
        saved = read()
        try:
            await anyio.to_thread.run_sync(self.save_nodes, saved, self._bootstrap)
        except StorageError as exc:
            _log.warning("%s", exc.message)


def _saved(family: _Family) -> SavedNode:
    nodes = (node.key() for node in family.nodes[:MAX_SAVED_NODES])
    ours = tuple(node for node in nodes if node.addr.is_ipv6 is family.is_ipv6)
    return SavedNode(DhtNodeId.from_hex(family.own_id), ours)
