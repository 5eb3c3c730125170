"""Finds a way to the peer again for a connection whose relay has gone, or that must outlast an outage."""

from __future__ import annotations

from math import inf

import anyio
from anyio.abc import TaskGroup

from kukuri_sidecar.net.quic import Connection
from kukuri_sidecar.node.peers.address_book import AddressBook
from kukuri_sidecar.node.peers.searches import PeerSearches
from kukuri_sidecar.node.transport import Transport
from kukuri_sidecar.wire.addr import SocketAddr, is_ip_literal
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.relay_url import relay_key

SEARCH_PAUSE_S = 4.0  # Ours: a peer that has moved to another relay is then found within ten seconds.
# A peer needs about this long to leave a dead relay and publish its new one, so an earlier search is in vain.
MOVED_S = 6.0
# A relay cuts us off from many peers at once. This pace leaves half of pkarr-relay's rate for our own record.
SEARCH_GAP_S = 1.0
TICK_S = 0.001  # The event loop may end a shorter sleep at once.


class StallRecovery:
    """Acts each time that such a connection's probe goes unanswered."""

    def __init__(self, transport: Transport, book: AddressBook, searches: PeerSearches) -> None:
        self.tasks: TaskGroup | None = None
        self._transport, self._book, self._searches = transport, book, searches
        self._sought: set[tuple[EndpointId, bool]] = set()  # Each with whether the connection is lasting.
        self._next_search_at = -inf
        self._served: frozenset[str] = frozenset()
        transport.relay_changed.connect(self._relays_changed)

    def stalled(self, connection: Connection) -> None:
        """Try every path. A peer that has restarted answers on one of them with a stateless reset."""
        peer, book, endpoint = connection.peer, self._book, self._transport.endpoint
        self._transport.relays.check_quickly()  # A new public address cuts them without a sign.
        others = [one for one in endpoint.connections_to(peer) if not one.is_stalled]
        urls = [one.relay_url for one in others if one.relay_url]
        direct = [one.address for one in others if one.address]
        if connection.relay_url:
            self._transport.relays.miss(connection.relay_url)
        if not connection.inbound:
            urls += book.relays(peer)
            if self._served.isdisjoint(map(relay_key, book.relays(peer))):
                # The users of one app often have the same relays, so ours are the best guess.
                urls += [url for url in self._transport.relays.kept if relay_key(url) in self._served]
            hosts = filter(is_ip_literal, book.hosts(peer))
            direct += [SocketAddr(*host) for host in hosts if book.is_vouched_for(peer, host)]
            sought = peer, connection.is_lasting
            if self.tasks and sought not in self._sought and self._searches.is_possible:
                self._sought.add(sought)
                self.tasks.start_soon(self._search, *sought)
        relayed = filter(None, (endpoint.relay_address(peer, url) for url in urls))
        connection.try_addresses([*relayed, *direct], is_mutual=connection.inbound)

    def _relays_changed(self) -> None:
        """Probe the connections whose relay has gone or is back, as QUIC would wait for ever longer."""
        before, self._served = self._served, self._transport.relays.served
        if changed := before ^ self._served:
            for connection in self._transport.endpoint.connections:
                if (url := connection.relay_url) and relay_key(url) in changed:
                    connection.stall()

    async def _search(self, peer: EndpointId, is_lasting: bool) -> None:
        if not is_lasting:
            await anyio.sleep(MOVED_S)
        while self._is_cut_off(peer, is_lasting):
            now = anyio.current_time()
            if is_lasting or now >= self._next_search_at:
                self._next_search_at = now + SEARCH_GAP_S
                await self._searches.run(peer)
                await anyio.sleep(SEARCH_PAUSE_S)
            else:
                await anyio.sleep(self._next_search_at - now + TICK_S)
        self._sought.remove((peer, is_lasting))

    def _is_cut_off(self, peer: EndpointId, is_lasting: bool) -> bool:
        return self._searches.is_possible and any(
            one.is_stalled and one.is_lasting == is_lasting and not (one.inbound or one.is_closed)
            for one in self._transport.endpoint.connections_to(peer)
        )
