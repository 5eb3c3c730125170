"""A QUIC endpoint: assigns datagrams to connections, accepts and dials connections.

This module does no I/O. The caller feeds in datagrams with ``receive`` and timer expiries with
``on_deadline``. It then collects events with ``take_events`` and outgoing datagrams with ``transmit``.
Finally it sets its timer to ``deadline()``, which is up to date only after ``transmit``.
"""

from __future__ import annotations

import hmac
import logging
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from math import inf
from typing import TYPE_CHECKING

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.errors import LimitReached
from kukuri_sidecar.proto.core import Rng, Timers
from kukuri_sidecar.proto.demux import CID_BYTES
from kukuri_sidecar.proto.patience import patience_s
from kukuri_sidecar.proto.quic import congestion, rpk
from kukuri_sidecar.proto.quic.admission import MIN_RESET_BYTES, HandshakeAdmission, is_loopback
from kukuri_sidecar.proto.quic.bounded import TOKEN_BYTES
from kukuri_sidecar.proto.quic.connection import KEEP_ALIVE_JITTER, ConnectionCore, Phase
from kukuri_sidecar.proto.quic.counters import QuicCounters
from kukuri_sidecar.proto.quic.events import Closed, DialFailed, LossKind, QuicEvent
from kukuri_sidecar.proto.quic.fast_send import FastConnection
from kukuri_sidecar.proto.quic.headroom import LiveLine
from kukuri_sidecar.proto.quic.limits import QuicLimits
from kukuri_sidecar.proto.quic.min_rtt import Drains
from kukuri_sidecar.proto.quic.multipath import MultipathConnection
from kukuri_sidecar.proto.quic.paths import VIRTUAL, Address, Datagram, DialPaths
from kukuri_sidecar.proto.quic.table import ClosedConnection, Table, too_many_connections
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.keys import SecretKey

if TYPE_CHECKING:
    from aioquic.quic.configuration import QuicConfiguration

RESET_KEY_LABEL = b"kukuri-sidecar/quic-stateless-reset/1"
# We remember at most this many closed connections (1-2 KB each) to answer their late packets.
MAX_FAREWELLS = 64
# A closed connection is remembered for this long, about 3 PTO on a slow path (RFC 9000 section 10.2).
FAREWELL_S = 1.0
MAX_UNREACHED = 1_024  # Ours. A dial to a peer that has been forgotten here only costs more bytes.
CID_TABLE_START = 1  # offset of the connection id in a short header


class EndpointCore:
    """A QUIC endpoint without I/O, which manages all inbound and outbound connections of one key pair."""

    def __init__(
        self,
        secret: SecretKey,
        *,
        alpns: Sequence[str],
        limits: QuicLimits,
        rng: Rng,
        counters: QuicCounters | None = None,
        line_rtt_s: Callable[[], float] = float,
        may_prompt: Callable[[EndpointId, Address], bool] = lambda *_: True,
    ) -> None:
        """Create an endpoint that accepts the protocols in ``alpns``; an empty list refuses all clients."""
        # aioquic logs several lines per packet, some with peer-controlled text.
        logging.getLogger("quic").disabled = True
        congestion.register()
        self.counters = QuicCounters() if counters is None else counters
        # Ordered set of all connections that are handshaking or established.
        self.connections: dict[ConnectionCore, None] = {}
        self.flights = 0  # Incremented by ``transmit`` once for each connection that had datagrams to send.
        self.is_lasting: Callable[[str], bool] = lambda _alpn: False
        self.woke_at = -inf  # When the last sleep ended that the clock has not counted.
        self._may_prompt = may_prompt
        self._secret = secret
        self._alpns = list(alpns)
        self._limits = limits
        fast = partial(FastConnection, drains=Drains(), line=LiveLine())
        self._connection_class: Callable[..., MultipathConnection] = (
            fast if limits.has_fast_paths else MultipathConnection
        )
        self._reset_key = hmac.digest(secret.seed, RESET_KEY_LABEL, "sha256")
        self._farewells: dict[int, ClosedConnection] = {}
        self._farewell_serial = 0
        # Peers whose last dial has failed get a short hello, as most dials go to friends who are away.
        self._unreached: BoundedMap[EndpointId | None, None] = BoundedMap(MAX_UNREACHED)
        # The timers go by ``id``, so that an outdated one keeps no closed connection in memory.
        self._timers: Timers[int] = Timers()
        self._timed: dict[int, ConnectionCore] = {}
        self._events: list[QuicEvent[ConnectionCore]] = []
        self._table = Table(limits, rng, self.counters, self._events, {}, {}, line_rtt_s=line_rtt_s)
        self._admission = HandshakeAdmission(limits, self._reset_key, rng, self.counters)
        self._server = rpk.configuration(secret, self._alpns, limits, is_client=False)
        # Cache of client configurations, keyed by ALPN. It stays small because we dial only a few protocols.
        self._clients: dict[str, QuicConfiguration] = {}

    # --- handling incoming datagrams, timers and dial requests ---------------------------------------------

    def receive(self, batch: Iterable[Datagram], now: float) -> None:
        """Handle datagrams with their source addresses; never raises."""
        touched: dict[ConnectionCore, None] = {}
        by_cid = self._table.by_cid
        counters = self.counters
        # Successive datagrams from one address to one connection are processed together.
        run: list[bytes] = []
        run_owner: ConnectionCore | None = None
        run_address: Address | None = None
        for data, address in batch:
            if len(data) < MIN_RESET_BYTES:
                counters.malformed += 1
                continue
            if data[0] & 0x80:
                owner = by_cid.get(data[6 : 6 + data[5]])
            else:
                owner = by_cid.get(data[CID_TABLE_START : CID_TABLE_START + CID_BYTES])
            if owner is run_owner and owner is not None and address == run_address:
                run.append(data)
                continue
            if isinstance(owner, ClosedConnection):
                if now < owner.until:
                    self._resend_close(owner)
                    continue
                self._forget_farewells(now)
                owner = None
            if owner is None:
                owner = self._on_unknown_cid(data, address, now)
                if owner is None:
                    continue
            if run_owner is not None and run_address is not None:
                run_owner.receive(run, run_address, now)
            run, run_owner, run_address = [data], owner, address
            touched[owner] = None
        if run_owner is not None and run_address is not None:
            run_owner.receive(run, run_address, now)
        dirty = self._table.dirty
        for connection in touched:
            connection.collect(now)
            dirty[connection] = None

    def on_deadline(self, now: float) -> None:
        """Handle every connection timer that has expired by ``now``.

        If any connection needs a keep-alive, other connections send theirs slightly early to save wake-ups.
        """
        due = [self._timed[key] for key in iter(partial(self._timers.pop_due, now), None)]
        ping_until = now
        if any(one.phase is Phase.LIVE and now >= one.ping_at for one in due):
            # Send other connections' keep-alives slightly early, so that they all share this wake-up.
            ping_until += 2 * KEEP_ALIVE_JITTER * self._table.limits.keep_alive_s
            due += [one for one in self.live if now < one.due and ping_until >= one.ping_at]
        for connection in due:
            connection.on_timer(now, ping_until)
            connection.collect(now)
            self._table.dirty[connection] = None
        self._forget_farewells(now)

    def configure(self, limits: QuicLimits) -> None:
        """Apply new limits without closing any connection.

        Transport parameters (idle timeout, windows, stream limits) change only for future connections.
        """
        self._limits = self._table.limits = limits
        self._admission.configure(limits)
        self._server = rpk.configuration(self._secret, self._alpns, limits, is_client=False)
        self._clients.clear()
        for connection in self.connections:
            connection.follow_limits()

    def accept_alpn(self, alpn: str) -> None:
        """Accept inbound connections with this protocol too."""
        self._alpns.append(alpn)
        self.configure(self._limits)

    def refuse_alpn(self, alpn: str) -> None:
        """Undo ``accept_alpn``."""
        self._alpns.remove(alpn)
        self.configure(self._limits)

    def refund_handshake(self, address: Address, now: float) -> None:
        """Give the network of ``address`` one handshake back."""
        self._admission.refund(address, now)

    @property
    def alpns(self) -> list[str]:
        """The protocols that we accept."""
        return list(self._alpns)

    def dial(
        self, peer: EndpointId | None, alpn: str, candidates: Sequence[Address], now: float, deadline: float
    ) -> ConnectionCore:
        """Start a handshake with all ``candidates`` addresses at once, and return the new connection.

        An Established or DialFailed event reports the result by ``deadline``, or on a slow line within
        ``longest_dial_s``. If ``peer`` is None, any authenticated endpoint is accepted. Raises LimitReached
        if too many dials or connections are open.
        """
        limits = self._limits
        if len(self._table.dials) >= limits.max_dials:
            raise LimitReached(
                "too many dials at once", limit="quic.dials", max=limits.max_dials, retry_at_ms=None
            )
        if not self._table.has_room(inbound=False):
            raise too_many_connections(limits)
        paths = DialPaths(candidates, limits.max_candidates)
        quic = self._client(peer, alpn, now)
        deadline = max(deadline, now + min(limits.longest_dial_s, patience_s(0.0, self._likely_rtt_s(peer))))
        connection = ConnectionCore(self._table, quic, deadline=deadline, peer=peer, alpn=alpn, paths=paths)
        connection.began_at = connection.dialled_at = now
        connection.add_cid(quic.host_cid)
        self.connections[connection] = None
        self._table.dials[connection] = None
        self._table.dirty[connection] = None
        return connection

    def add_candidates(self, connection: ConnectionCore, candidates: Sequence[Address]) -> None:
        """Add addresses to a dial in progress; the next ``transmit`` sends them the first flight."""
        self._admission.replies += connection.add_candidates(candidates)

    def unreachable(self, address: Address) -> None:
        """Report that the operating system has no route to ``address``, so that dials stop using it."""
        for connection in list(self._table.dials):
            connection.unreachable(address)

    # --- outgoing datagrams, events and status for the caller ----------------------------------------------

    @property
    def needs_transmit(self) -> bool:
        """Return whether ``transmit`` or ``take_events`` would return anything new."""
        return bool(self._table.dirty or self._events or self._admission.replies)

    @property
    def our_cids(self) -> dict[bytes, ConnectionCore | ClosedConnection]:
        """The map from our connection ids to connections, used to tell QUIC from other UDP traffic."""
        return self._table.by_cid

    @property
    def live(self) -> Iterator[ConnectionCore]:
        """The established connections."""
        return (c for c in self.connections if c.phase is Phase.LIVE)

    @property
    def half_open(self) -> int:
        """Number of inbound handshakes in progress."""
        return len(self._table.half_open)

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return the usage of each resource limit, as limit name -> (used, maximum)."""
        table, limits = self._table, self._limits
        return {
            "quic.connections": (table.live, limits.max_connections),
            "quic.dials": (len(table.dials), limits.max_dials),
            "quic.half_open": (len(table.half_open), limits.max_half_open),
            "quic.farewells": (len(self._farewells), MAX_FAREWELLS),
            **self._admission.fill(),
        }

    def take_events(self) -> list[QuicEvent[ConnectionCore]]:
        """Return the queued events in order, and clear the queue."""
        events = self._events[:]
        self._events.clear()
        return events

    def transmit(self, now: float) -> list[Datagram]:
        """Return all datagrams to send now, with their destinations."""
        out = self._admission.replies[:]
        self._admission.replies.clear()
        table = self._table
        while table.dirty:
            dirty = list(table.dirty)
            table.dirty.clear()
            for connection in dirty:
                if connection.phase is Phase.CLOSED:
                    continue
                before, key = connection.due, id(connection)
                flight = connection.transmit(now)
                if connection.due != before or key not in self._timers:
                    self._timed[key] = connection
                    self._timers.set(key, connection.due)
                if flight and (
                    permitted := connection.permitted(flight, now, self.woke_at, self._may_prompt)
                ):
                    self.flights += 1
                    out += permitted
                if connection.is_over:
                    self._finish(connection, flight, now)
        self.counters.datagrams_out += len(out)
        return out

    def deadline(self) -> float:
        """Return the earliest timer deadline of any connection."""
        return self._timers.deadline()

    # --- private helpers -----------------------------------------------------------------------------------

    def _on_unknown_cid(self, data: bytes, address: Address, now: float) -> ConnectionCore | None:
        """Handle a datagram with an unknown connection id; return the connection that it opens, if any."""
        admission = self._admission
        if not admission.stranger(now):
            self.counters.strangers_dropped += 1
            return None
        if not data[0] & 0x80:
            if admission.may_check_reset(now, len(self.connections)):
                token = data[-TOKEN_BYTES:]
                for connection in self.connections:
                    if (connection.address == address or connection.is_stalled) and any(
                        hmac.compare_digest(token, own) for own in connection.peer_reset_tokens()
                    ):
                        connection.peer_reset()
                        return None
            admission.answer_stray(data, address, now)
            return None
        may_begin, slow = self._handshake_slot(address[0], now)
        admitted = admission.initial(
            data,
            address,
            now,
            half_open=len(self._table.half_open),
            may_begin=may_begin,
            has_room=self._table.has_room(inbound=True) and bool(self._alpns),
        )
        if admitted is None:
            return None
        if slow is not None:
            self.counters.displaced += 1
            del self._table.half_open[slow]
            slow.abort_handshake()
        quic = self._connection_class(
            configuration=self._server,
            limits=self._limits,
            expected_peer=None,
            reset_key=self._reset_key,
            original_destination_connection_id=admitted.original_cid,
            retry_source_connection_id=admitted.destination_cid if admitted.is_retried else None,
        )
        connection = ConnectionCore(self._table, quic, deadline=now + self._limits.handshake_deadline_s)
        connection.began_at = now
        quic.expect_rtt(self._table.line_rtt_s())
        quic.lasts_with = self.is_lasting
        connection.add_cid(quic.host_cid)
        # Also register the connection id that the client chose, because retransmitted Initials still use it.
        connection.add_cid(admitted.destination_cid)
        self.connections[connection] = None
        self._table.half_open[connection] = address
        return connection

    def _handshake_slot(self, host: str, now: float) -> tuple[bool, ConnectionCore | None]:
        """Return (whether the IP address ``host`` may start a handshake, the handshake to evict or None).

        At the limit on unfinished handshakes we evict one, so that attackers cannot occupy every slot. We
        pick a handshake older than ``handshake_grace_s``, from the IP address with the most unfinished
        handshakes. An address with two more of them than ``host`` gets no grace.
        """
        half_open, limits = self._table.half_open, self._limits
        hosts = [address[0] for address in half_open.values()]
        is_crowded = hosts.count(host) >= limits.max_half_open_per_ip and not is_loopback(host)
        if len(half_open) < limits.max_half_open and not is_crowded:
            return True, None
        began_by = now - limits.handshake_grace_s
        fair = inf if is_crowded else hosts.count(host) + 2
        slow = [
            connection
            for connection, address in half_open.items()
            if hosts.count(address[0]) >= fair
            or (connection.began_at <= began_by and (address[0] == host or not is_crowded))
        ]
        if not slow:
            return False, None
        return True, max(slow, key=lambda connection: hosts.count(half_open[connection][0]))

    def _client(self, peer: EndpointId | None, alpn: str, now: float) -> MultipathConnection:
        configuration = self._clients.get(alpn)
        if configuration is None:
            configuration = self._clients[alpn] = rpk.configuration(
                self._secret, [alpn], self._limits, is_client=True
            )
        quic = self._connection_class(
            configuration=configuration, limits=self._limits, expected_peer=peer, reset_key=self._reset_key
        )
        quic.expect_rtt(self._likely_rtt_s(peer))
        if self.is_lasting(alpn):
            quic.make_lasting()
        quic.has_short_hello = peer in self._unreached and all(one.peer != peer for one in self.live)
        quic.connect(VIRTUAL, now)
        return quic

    def _likely_rtt_s(self, peer: EndpointId | None) -> float:
        known = (one.rtt_s for one in self.live if one.peer == peer and one.rtt_s)
        return min(known, default=self._table.line_rtt_s())

    def _finish(self, connection: ConnectionCore, flight: list[Datagram], now: float) -> None:
        self._say_farewell(connection, flight, now)
        if connection in self._table.dials:
            if connection.give_up_responder():
                quic = self._client(connection.peer, connection.alpn, now)
                connection.restart(quic)
                connection.add_cid(quic.host_cid)
                self._table.dirty[connection] = None
                return
            self._unreached.renew(connection.peer, None)
            self._events.append(DialFailed(connection, connection.dial_error()))
        elif connection.phase is Phase.LIVE:
            self._unreached.pop(connection.peer, None)
            lost = connection.lost()
            self._table.live -= 1
            self.counters.idle_timeouts += lost.kind is LossKind.IDLE
            self._events.append(Closed(connection, lost))
        else:
            self.counters.handshakes_failed += 1
        connection.end()
        self._timers.cancel(id(connection))
        del self._timed[id(connection)]
        self.connections.pop(connection, None)
        self._table.dials.pop(connection, None)
        self._table.half_open.pop(connection, None)

    def _say_farewell(self, connection: ConnectionCore, flight: list[Datagram], now: float) -> None:
        farewell = ClosedConnection(list(connection.cids), flight, now + FAREWELL_S)
        connection.cids.clear()
        for cid in farewell.cids:
            self._table.by_cid[cid] = farewell
        self._farewell_serial += 1
        self._farewells[self._farewell_serial] = farewell
        if len(self._farewells) > MAX_FAREWELLS:
            self._drop_farewell(next(iter(self._farewells)))

    def _resend_close(self, farewell: ClosedConnection) -> None:
        """Resend our CONNECTION_CLOSE on the 1st, 2nd, 4th, 8th, ... late packet (RFC 9000 10.2.1)."""
        farewell.seen += 1
        if farewell.seen & (farewell.seen - 1) == 0:
            self._admission.replies += farewell.datagrams

    def _forget_farewells(self, now: float) -> None:
        while self._farewells:
            serial = next(iter(self._farewells))
            if now < self._farewells[serial].until:
                return
            self._drop_farewell(serial)

    def _drop_farewell(self, serial: int) -> None:
        farewell = self._farewells.pop(serial)
        for cid in farewell.cids:
            if self._table.by_cid.get(cid) is farewell:
                del self._table.by_cid[cid]
