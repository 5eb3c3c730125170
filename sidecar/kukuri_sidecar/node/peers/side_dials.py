"""Dials the connections of protocols that have an ALPN of their own."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from math import inf

import anyio

from kukuri_sidecar.errors import DialTimeout, NoAddresses
from kukuri_sidecar.net.connection import NOBODY
from kukuri_sidecar.net.quic import Connection, ConnectionUser, QuicEndpoint
from kukuri_sidecar.node.peers.absences import Absences
from kukuri_sidecar.node.peers.address_book import AddressBook
from kukuri_sidecar.node.peers.dial import Dial
from kukuri_sidecar.node.peers.dial_rate_limit import DialRateLimit
from kukuri_sidecar.node.peers.eviction import EvictionPolicy
from kukuri_sidecar.node.peers.guesses import RelayGuesses
from kukuri_sidecar.node.peers.protocols import AlpnHandler
from kukuri_sidecar.node.peers.records import PeerRecords, record_of
from kukuri_sidecar.node.peers.searches import PeerSearches
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.wire.addr import HostPort
from kukuri_sidecar.wire.gossip_messages import ALPN as GOSSIP_ALPN
from kukuri_sidecar.wire.ids import EndpointId


class SideDials:
    """Keeps one outbound connection per peer and ALPN. The protocol bounds how many it dials at once."""

    def __init__(
        self,
        *,
        context: NodeContext,
        endpoint: QuicEndpoint,
        records: PeerRecords,
        book: AddressBook,
        rate_limit: DialRateLimit,
        searches: PeerSearches,
        absences: Absences,
        eviction: EvictionPolicy,
        guesses: RelayGuesses,
    ) -> None:
        self._context = context
        self._endpoint = endpoint
        self._records = records
        self._book = book
        self._rate_limit = rate_limit
        self._searches = searches
        self._absences = absences
        self._eviction = eviction
        self._guesses = guesses
        self._own: set[Connection] = set()  # Those that are not for sharing.
        self._doubted: dict[Connection, float] = {}  # When each was asked for a sign of life.

    def find(self, endpoint_id: EndpointId, alpn: str) -> Connection | None:
        """Return the connection, if there is one."""
        for one in self._shared(endpoint_id):
            if one.alpn == alpn and one.heard_at >= self._doubted.get(one, -inf) and not one.is_overdue:
                return one
        return None

    def doubt(self, endpoint_id: EndpointId) -> None:
        """Ping the connections to a peer that may have restarted, and share each again once it answers."""
        self._doubted = {one: at for one, at in self._doubted.items() if not one.is_closed}
        for one in self._shared(endpoint_id):
            if one.alpn != GOSSIP_ALPN:
                self._doubted[one] = anyio.current_time()
                one.hasten_ack()

    def _shared(self, endpoint_id: EndpointId) -> Iterator[Connection]:
        for one in self._endpoint.connections_to(endpoint_id):
            if not (one.inbound or one.is_closed or one in self._own):
                yield one

    async def open(
        self, endpoint_id: EndpointId, alpn: str, handler: AlpnHandler, *, is_own: bool
    ) -> Connection:
        """Return the connection, dialling if there is none. Raises the errors of ``Dial.run``."""
        peer = record_of(self._records, endpoint_id)
        while running := peer.side_dials.get(alpn):
            await running.done.wait()
        if not is_own and (existing := self.find(endpoint_id, alpn)):
            return existing
        book, mode = self._book, self._context.config.relay.mode
        # The path of a gossip connection is known to work, even through a router that drops other packets.
        places = [(HostPort(*one.address), True) for one in peer.connections if one.address]
        # Without this, a protocol that dials for each stream would run into the limit for unproven addresses.
        places += [(peer.side_address, True)] if peer.side_address else []
        places += [(host, book.is_vouched_for(endpoint_id, host)) for host in book.hosts(endpoint_id)]
        relays = [*filter(None, (one.relay_url for one in peer.connections)), *book.relays(endpoint_id)]
        is_paused = self._absences.is_paused(endpoint_id)
        can_search = self._searches.may_begin(peer) and not is_paused
        self._eviction.require_place(endpoint_id, for_host=True)
        dial = Dial(endpoint_id, self._endpoint, self._rate_limit, prefers_relays=mode == "prefer")
        peer.side_dials[alpn] = dial

        def established(connection: Connection) -> ConnectionUser:
            if self._eviction.seat(connection, for_host=True):
                if is_own:
                    self._own = {connection, *(one for one in self._own if not one.is_closed)}
                return handler(connection)
            dial.has_no_place = True
            connection.close(0, "making room")
            return NOBODY

        try:
            connection = await dial.run(
                alpn,
                established,
                places if mode != "only" else (),
                partial(self._searches.run, endpoint_id) if can_search else None,
                relay_urls=relays if mode != "disabled" else (),
                guess=self._guesses.of(endpoint_id),
                timeout_s=self._context.config.connect.timeout_ms / 1000,
                is_here=lambda: False,
            )
        except (DialTimeout, NoAddresses) as exc:
            if not (peer.connections or is_paused):
                self._absences.failed(endpoint_id, peer, exc)
            raise
        finally:
            del peer.side_dials[alpn]
            dial.done.set()
        assert connection is not None  # noqa: S101 - only ``is_here`` ends a dial without one
        if dial.has_no_place:
            raise self._eviction.no_place()
        peer.side_address = HostPort(*connection.address) if connection.address else None
        self._absences.has_news(endpoint_id)
        return connection
