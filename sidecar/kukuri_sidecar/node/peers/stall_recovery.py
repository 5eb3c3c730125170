"""Finds a way to the peer again for a connection that has to outlast an outage or a move."""

from __future__ import annotations

import anyio
from anyio.abc import TaskGroup

from kukuri_sidecar.net.quic import Connection
from kukuri_sidecar.node.peers.address_book import AddressBook
from kukuri_sidecar.node.peers.searches import PeerSearches
from kukuri_sidecar.node.transport import Transport
from kukuri_sidecar.wire.addr import SocketAddr, is_ip_literal
from kukuri_sidecar.wire.ids import EndpointId

SEARCH_PAUSE_S = 4.0  # Ours: a peer that has moved to another relay is then found within ten seconds.


class StallRecovery:
    """Acts each time that such a connection's probe goes unanswered."""

    def __init__(self, transport: Transport, book: AddressBook, searches: PeerSearches) -> None:
        self.tasks: TaskGroup | None = None
        self._transport, self._book, self._searches = transport, book, searches
        self._sought: set[EndpointId] = set()

    def stalled(self, connection: Connection) -> None:
        """Try every path. A peer that has restarted answers on one of them with a stateless reset."""
        peer, book, endpoint = connection.peer, self._book, self._transport.endpoint
        self._transport.relays.check_quickly()  # A new public address cuts them without a sign.
        others = [one for one in endpoint.connections_to(peer) if not one.is_stalled]
        urls = [one.relay_url for one in others if one.relay_url]
        direct = [one.address for one in others if one.address]
        if not connection.inbound:
            # The users of one app often have the same relay, so ours is the best guess.
            urls += book.relays(peer) or self._transport.relays.kept[:1]
            hosts = filter(is_ip_literal, book.hosts(peer))
            direct += [SocketAddr(*host) for host in hosts if book.is_vouched_for(peer, host)]
            if self.tasks and peer not in self._sought and self._searches.is_possible:
                self._sought.add(peer)
                self.tasks.start_soon(self._search, peer)
        relayed = filter(None, (endpoint.relay_address(peer, url) for url in urls))
        connection.try_addresses([*relayed, *direct], is_mutual=connection.inbound)

    async def _search(self, peer: EndpointId) -> None:
        await self._searches.run(peer)
        await anyio.sleep(SEARCH_PAUSE_S)
        self._sought.remove(peer)
