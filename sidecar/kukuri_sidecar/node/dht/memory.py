"""Saves our DHT node ids and good nodes in the profile, so that a restart needs no bootstrap.

Nodes are stored with their bootstrap list and ignored when the list has changed: a private DHT must not learn
nodes of the public one, or the reverse.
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
SAVE_INTERVAL_S = 600.0  # a routing table changes all the time, but stays useful for hours

Saved: TypeAlias = Mapping[bool, SavedNode]
"""The key says whether the address family is IPv6."""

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
    """The file of saved nodes. ``nodes`` and ``save_nodes`` block on the disk: call them in a thread."""

    is_on = True  # False: nothing is saved

    def __init__(self, memory: StateFiles, bootstrap: Sequence[str]) -> None:
        self._memory = memory
        self.moved(bootstrap)

    def moved(self, bootstrap: Sequence[str]) -> None:
        """Use another bootstrap list; nodes that were saved for the old one are replaced by the next save."""
        self._bootstrap = sorted(set(bootstrap))

    def nodes(self) -> dict[bool, SavedNode]:
        """Return the saved nodes of the current DHT."""
        file = self._memory.load(DHT_FILE, _DhtFile)
        if file is None or file.bootstrap != self._bootstrap:
            return {}
        return {family.is_ipv6: _saved(family) for family in file.families}

    def save_nodes(self, saved: Saved) -> None:
        """Replace the file, unless no node is known: the old ones are better then. Raises StorageError."""
        if not any(one.nodes for one in saved.values()):
            return
        families = [
            _Family(
                one.node_id.hex(), is_ipv6, [_Node(node.node_id.hex(), str(node.addr)) for node in one.nodes]
            )
            for is_ipv6, one in saved.items()
        ]
        self._memory.save(DHT_FILE, _DhtFile(VERSION, self._bootstrap, families))

    async def run(self, read: Callable[[], Saved]) -> None:
        """Save what ``read`` returns at intervals, until cancelled."""
        while True:
            await anyio.sleep(SAVE_INTERVAL_S)
            await self.save(read)

    async def save(self, read: Callable[[], Saved]) -> None:
        """Save now. An error of the disk is logged, not raised."""
        if not self.is_on:
            return
        saved = read()  # on the event loop, because nothing changes it meanwhile
        try:
            await anyio.to_thread.run_sync(self.save_nodes, saved)
        except StorageError as exc:
            _log.warning("%s", exc.message)


def _saved(family: _Family) -> SavedNode:
    nodes = (node.key() for node in family.nodes[:MAX_SAVED_NODES])
    ours = tuple(node for node in nodes if node.addr.is_ipv6 is family.is_ipv6)
    return SavedNode(DhtNodeId.from_hex(family.own_id), ours)
