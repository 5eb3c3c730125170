"""Reads and writes the boxes of knocks in the DHT. A poll asks one node for each address family."""

from __future__ import annotations

from collections import deque
from functools import cached_property, partial
from math import inf

import anyio

from kukuri_sidecar.node.dht.dht import Dht
from kukuri_sidecar.node.rendezvous.announce_scheme import POLLED_NODES
from kukuri_sidecar.proto.dht.distance import key_of
from kukuri_sidecar.proto.dht.events import GetMutable, ItemFound, LookupFinished, LookupReport, PutMutable
from kukuri_sidecar.wire.compact import NodeInfo
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.knock import box_key
from kukuri_sidecar.wire.mutable_item import MutableItem

CHOSEN_FOR_S = 6 * 3_600.0  # Ours: by then, many nodes may have come that are closer to our box.


class Boxes:
    """The look-ups of one node."""

    def __init__(self, dht: Dht, own_id: EndpointId) -> None:
        self._dht, self._own_id = dht, own_id
        self._polled: dict[bool, deque[NodeInfo]] = {}  # The key is True for IPv6.
        self._chosen_until = -inf

    @cached_property
    def _own_key(self) -> EndpointId:
        return box_key(self._own_id).endpoint_id

    def choose_anew(self) -> None:
        """Have the next poll look our box up, as the nodes that we know may be out of reach."""
        self._chosen_until = -inf

    async def poll(self, newer_than: int | None) -> list[MutableItem]:
        """Return the versions of our own box that have been found."""
        if anyio.current_time() >= self._chosen_until or any(len(one) < 2 for one in self._polled.values()):
            return await self._choose()
        found = []
        for nodes in self._polled.values():
            while nodes:
                box, reports = await self._get(self._own_key, newer_than, node := nodes.popleft())
                if any(one.answers for one in reports):
                    nodes.append(node)
                    found += [box] if box else []
                    break
        return found

    async def read(self, owner: EndpointId) -> MutableItem | None:
        """Return another device's box."""
        return (await self._get(box_key(owner).endpoint_id))[0]

    async def write(self, box: MutableItem) -> None:
        """Store a box. Whoever could aim Sybil nodes at it could as well overwrite it."""
        async with self._dht.lookup(partial(PutMutable, item=box, resists_sybils=False)) as findings:
            async for _ in findings:
                pass

    async def _choose(self) -> list[MutableItem]:
        self._chosen_until = anyio.current_time() + CHOSEN_FOR_S
        box, reports = await self._get(self._own_key)
        self._polled = {one.closest[0].addr.is_ipv6: _nearest(one) for one in reports if one.closest}
        if not self._polled:
            self.choose_anew()
        return [box] if box else []

    async def _get(
        self, key: EndpointId, newer_than: int | None = None, only: NodeInfo | None = None
    ) -> tuple[MutableItem | None, list[LookupReport]]:
        newest, reports = None, []
        get = partial(GetMutable, public_key=key, newer_than=newer_than, only=only)
        async with self._dht.lookup(get, ipv6=only.addr.is_ipv6 if only else None) as findings:
            async for finding in findings:
                if isinstance(finding, LookupFinished):
                    reports.append(finding.report)
                elif isinstance(finding, ItemFound) and (not newest or finding.item.is_newer_than(newest)):
                    newest = finding.item
        return newest, reports


def _nearest(report: LookupReport) -> deque[NodeInfo]:
    nodes = sorted(report.closest, key=lambda one: key_of(one.node_id) ^ key_of(report.target))
    return deque(nodes[:POLLED_NODES])
