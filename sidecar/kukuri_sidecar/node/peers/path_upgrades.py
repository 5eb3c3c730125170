"""Migrates open connections to a direct path, or to a relay if the configuration prefers relays."""

from __future__ import annotations

from collections.abc import Callable

import anyio

from kukuri_sidecar.net.quic import Connection, QuicEndpoint
from kukuri_sidecar.node.config.fields import Config
from kukuri_sidecar.node.config.lower_layers import keep_alive_s
from kukuri_sidecar.node.peers.address_book import AddressBook
from kukuri_sidecar.node.peers.dial_rate_limit import DialRateLimit
from kukuri_sidecar.node.peers.hole_puncher import HolePuncher
from kukuri_sidecar.node.peers.records import SIMULTANEOUS_S, PeerRecord, PeerRecords
from kukuri_sidecar.proto.backoff import backoff
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.proto.quic.connection import KEEP_ALIVE_JITTER
from kukuri_sidecar.wire.addr import SocketAddr, is_ip_literal
from kukuri_sidecar.wire.ids import EndpointId

# Minimum and maximum backoff between attempts to find a better path to a peer.
LOOK_S, LOOK_MOST_S = 2.5, 30.0
# A connection must be this old before we dial a replacement. Otherwise the tie-break for simultaneous dials
# might pick the old connection. We add 0.5 s because the two sides finish the handshake at different times.
REPLACE_AFTER_S = SIMULTANEOUS_S + 0.5
REPLACE_MOST_S = 300.0  # Maximum backoff between direct dials to a peer that reached us through a relay.
ANSWER_S = 1.0  # If a peer has not answered our keep-alive within this time, we try other paths.


class PathUpgrades:
    """Probes for better paths to connected peers.

    Periodic probing runs only while at least one connected peer is reachable through a relay.
    """

    def __init__(
        self,
        *,
        config: Config,
        records: PeerRecords,
        book: AddressBook,
        rate_limit: DialRateLimit,
        punches: HolePuncher,
        rng: Rng,
        dial_directly: Callable[[EndpointId, PeerRecord], object],
    ) -> None:
        self.endpoint: QuicEndpoint | None = None
        self._config = config
        self._records = records
        self._book = book
        self._rate_limit = rate_limit
        self._punches = punches
        self._dial_directly = dial_directly
        self._rng = rng
        self._has_relayed = anyio.Event()

    def configure(self, config: Config) -> None:
        """Store the new configuration and re-evaluate the path of every open connection."""
        self._config = config
        self.upgrade_all()

    def upgrade_all(self) -> None:
        """Look for a better path to every connected peer."""
        for endpoint_id, peer in self._records.items():
            if peer.connections:
                self.look(endpoint_id, peer, at_once=True)

    def established(self, connection: Connection) -> None:
        """Start the periodic search for a better path if the peer is reachable through a relay."""
        if self._book.relays(connection.peer) or connection.path == "relay":
            self._has_relayed.set()
        if connection.path == "relay" and not connection.inbound:
            self.look(connection.peer, self._records[connection.peer], at_once=True)

    async def run(self) -> None:
        """Periodically probe for better paths until cancelled.

        For a relayed peer, we try its direct addresses. For an unresponsive direct peer, we try its relays.
        """
        while True:
            await self._has_relayed.wait()
            connected = [(peer_id, peer) for peer_id, peer in self._records.items() if peer.connections]
            for endpoint_id, peer in connected:
                self.look(endpoint_id, peer)
            if not any(self._book.relays(peer_id) or peer.path == "relay" for peer_id, peer in connected):
                self._has_relayed = anyio.Event()
            await anyio.sleep(LOOK_S)

    async def tend(self, connection: Connection) -> None:
        """Do the same for a connection that we have dialled for another protocol, until it closes."""
        alone = PeerRecord([connection])  # It has a backoff of its own.
        await anyio.sleep(LOOK_S)
        while not connection.is_closed:
            if not connection.is_stalled:  # ``StallRecovery`` has it meanwhile.
                self.look(connection.peer, alone)
            await anyio.sleep(LOOK_S)

    def look(self, endpoint_id: EndpointId, peer: PeerRecord, *, at_once: bool = False) -> None:
        """Try to move the peer's connection from a relay to a direct path, or the reverse.

        A move is needed when the peer stops responding, or when ``relay.mode`` prefers the other kind of
        path. Attempts back off while the current path still works; ``at_once`` resets the backoff.
        """
        mode, connection, now = self._config.relay.mode, peer.connections[-1], anyio.current_time()
        if mode in ("disabled", "only") or self.endpoint is None:
            return
        if connection.inbound:  # only the side that dialled can migrate (RFC 9000 section 9)
            self._replace(endpoint_id, peer, connection, now)
            return
        wanted = "relay" if mode == "prefer" else "direct"
        quiet_s = keep_alive_s(self._config) * (1 + KEEP_ALIVE_JITTER) + patience_s(
            ANSWER_S, connection.rtt_s, 2
        )
        if now < connection.heard_at + quiet_s and not connection.is_narrow:
            if connection.path == wanted:
                peer.looks = 0
                return
            if now < peer.look_at and not at_once:
                return
            peer.looks = 1 if at_once else peer.looks + 1
            peer.look_at = now + backoff(peer.looks, self._rng, least_s=LOOK_S, most_s=LOOK_MOST_S)
        if connection.path == "relay":
            self.leave_relay(connection)
        else:
            relays = (self.endpoint.relay_address(endpoint_id, url) for url in self._book.relays(endpoint_id))
            connection.try_addresses(address for address in relays if address)

    def leave_relay(self, connection: Connection) -> None:
        """Try the direct addresses of a peer that we have dialled through a relay, and punch holes."""
        endpoint_id, now = connection.peer, anyio.current_time()
        connection.try_addresses(
            SocketAddr(*host)
            for host in self._book.hosts(endpoint_id)
            if is_ip_literal(host)
            and (self._book.is_vouched_for(endpoint_id, host) or self._rate_limit.may(host.host, now))
        )
        self._punches.begin(connection)

    def _replace(self, endpoint_id: EndpointId, peer: PeerRecord, connection: Connection, now: float) -> None:
        """Dial a peer directly if it reached us through a relay and does not take part in hole punching.

        We wait until the relayed connection is ``REPLACE_AFTER_S`` old. Otherwise the two connections would
        count as simultaneous dials, and the relayed one could win the tie-break (``PeerRecord.add``).
        """
        is_stuck = connection.path == "relay" and not self._punches.is_mutual(connection)
        if self._config.relay.mode != "fallback" or not is_stuck or peer.dial or now < peer.look_at:
            return
        if now >= connection.established_at + REPLACE_AFTER_S and self._book.hosts(endpoint_id):
            peer.looks += 1
            peer.look_at = now + backoff(peer.looks, self._rng, least_s=LOOK_S, most_s=REPLACE_MOST_S)
            self._dial_directly(endpoint_id, peer)
