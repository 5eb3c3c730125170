"""Decides when a dial tries our own home relay, which the users of one app often share.

The relay learns each id that we try, so we guess only for peers that a call or the configuration has named,
and for those that our own relay has just cut off by failing.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from functools import partial

import anyio

from kukuri_sidecar.net.own_line import REQUEST_ROUND_TRIPS, own_line
from kukuri_sidecar.net.quic import QuicEndpoint
from kukuri_sidecar.node.config.public_servers import home_relays
from kukuri_sidecar.node.peers.address_book import AddressBook
from kukuri_sidecar.node.peers.configured import configured_ids
from kukuri_sidecar.node.peers.dial import Guess
from kukuri_sidecar.node.peers.records import PeerRecords
from kukuri_sidecar.node.service import NodeContext
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.relay_url import is_among

CHOOSING_S = 2.0  # Ours: just after the start, a guess waits this long for us to have a home relay.
CUT_OFF_S = 120.0  # Ours: this covers the quick dials after both sides have left a relay that hangs.


class RelayGuesses:
    """Gives a dial its guess."""

    def __init__(
        self,
        *,
        context: NodeContext,
        endpoint: QuicEndpoint,
        records: PeerRecords,
        book: AddressBook,
        home_relay: Callable[[], str | None],
        home_chosen: Callable[[], Awaitable[None]],
    ) -> None:
        self._context = context
        self._endpoint = endpoint
        self._records = records
        self._book = book
        self._home_relay = home_relay
        self._home_chosen = home_chosen

    def of(self, endpoint_id: EndpointId) -> Guess | None:
        """Return the guess for a peer that is named or cut off, and not connected, if we use relays."""
        config, peer = self._context.config, self._records.get(endpoint_id)
        if (peer and peer.connections) or not home_relays(config):
            return None
        is_named = (
            (peer and peer.is_for_host)
            or self._book.is_named(endpoint_id)
            or endpoint_id in configured_ids(config)
        )
        if is_named:
            return partial(self._guess, endpoint_id)
        url = peer.lost_relay if peer and anyio.current_time() < peer.vanished_at + CUT_OFF_S else None
        if url and is_among(url, home_relays(config)):
            return partial(self._guess_if_failed, endpoint_id, url)
        return None

    async def _guess_if_failed(self, endpoint_id: EndpointId, url: str) -> str | None:
        """A connection can time out before we notice that its relay hangs, so this is judged late."""
        return await self._guess(endpoint_id) if self._endpoint.has_relay_failed(url) else None

    async def _guess(self, endpoint_id: EndpointId) -> str | None:
        if self._has_no_relay(endpoint_id):
            with own_line().move_on_after(CHOOSING_S, REQUEST_ROUND_TRIPS):
                await self._home_chosen()
        home = self._home_relay()
        is_new = home and not is_among(home, self._book.relays(endpoint_id))
        return home if is_new and self._has_no_relay(endpoint_id) else None

    def _has_no_relay(self, endpoint_id: EndpointId) -> bool:
        return all(map(self._endpoint.has_relay_failed, self._book.relays(endpoint_id)))
