"""Asks a newly registered admission provider about the peers that have called already."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

import anyio

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.net.quic import Connection
from kukuri_sidecar.node.peers.address_book import AddressBook
from kukuri_sidecar.node.peers.admission import PeerAdmission
from kukuri_sidecar.node.peers.opinions import Opinions
from kukuri_sidecar.node.peers.records import PeerRecords
from kukuri_sidecar.wire.gossip_messages import ALPN as GOSSIP_ALPN
from kukuri_sidecar.wire.ids import EndpointId

# Ours: each question has one second, so a host that answers them in turn may take 60 ms for each.
ASKED_AT_ONCE = 16
_OWN_WORD = {"inbound", "gossip"}  # The origins of addresses that a caller brings along.


class EarlierCallers:
    """A caller stays connected while the host decides, so that a friend notices nothing."""

    def __init__(
        self,
        *,
        admission: PeerAdmission,
        records: PeerRecords,
        opinions: Opinions,
        book: AddressBook,
        connections: Callable[[], Iterable[Connection]],
    ) -> None:
        self._admission, self._records, self._opinions = admission, records, opinions
        self._book, self._connections = book, connections
        # Frames that are read after the hang-up can bring an address back, so these are not dialled.
        self.refused: BoundedMap[EndpointId, None] = BoundedMap(book.capacity)

    async def run(self) -> None:
        """Check all callers after each registration, until cancelled."""
        while True:
            await self._admission.registry.admission_registered.wait()
            peers = iter(dict.fromkeys(one.peer for one in self._connections()))
            async with anyio.create_task_group() as tasks:
                for _ in range(ASKED_AT_ONCE):
                    tasks.start_soon(self._check, peers)

    async def _check(self, peers: Iterator[EndpointId]) -> None:
        for peer in peers:
            if (calls := self._calls_of(peer)) and not await self._admission.admits(calls[0]):
                self._send_away(peer)

    def _send_away(self, peer: EndpointId) -> None:
        calls = self._calls_of(peer)  # Meanwhile it may have called again, or the host may have chosen it.
        for connection in calls:
            connection.close(0, "not wanted")
        # A topic dials a lost neighbour, and nobody is asked about a dial.
        if calls and set(self._book.origins(peer)) <= _OWN_WORD:
            self._book.forget(peer)
            self.refused.renew(peer, None)

    def _calls_of(self, peer: EndpointId) -> list[Connection]:
        """Return the connections that the peer has begun, unless it needs no admission."""
        record = self._records.get(peer)
        is_sought = record and (record.is_for_host or (record.connections and record.is_ours))
        if is_sought or self._opinions.of(peer).pinned:
            return []
        # A gossip connection that we have dialled here only replaces the peer's own, as a dial back does.
        theirs = (one for one in self._connections() if one.peer == peer and not one.is_closed)
        return [one for one in theirs if one.inbound or one.alpn == GOSSIP_ALPN]
