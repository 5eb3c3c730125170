"""One connection of the endpoint: its phases, timers and bookkeeping around aioquic.

    HANDSHAKING --> LIVE --> CLOSED
         '--------------------^        (inbound: refused or timed out; dial: every candidate failed)

An inbound connection is LIVE when the client has proved its key. A dial is LIVE when HANDSHAKE_DONE arrives:
in TLS 1.3 the client finishes before the server has checked the client's key.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from enum import Enum, auto
from math import inf
from typing import cast

from aioquic.quic import events as library
from aioquic.quic.packet import QuicErrorCode

from kukuri_sidecar.errors import (
    DialTimeout,
    HandshakeFailed,
    IdentityMismatch,
    LimitReached,
    Offline,
    Refused,
    SidecarError,
)
from kukuri_sidecar.proto.core import Rng
from kukuri_sidecar.proto.quic.counters import QuicCounters
from kukuri_sidecar.proto.quic.events import (
    AddressesAnnounced,
    ConnectionLost,
    Established,
    LossKind,
    Moved,
    NoteReceived,
    Progressed,
    QuicEvent,
    StreamData,
    StreamReset,
    StreamStopped,
)
from kukuri_sidecar.proto.quic.fast_receive import StreamRun
from kukuri_sidecar.proto.quic.limits import QuicLimits
from kukuri_sidecar.proto.quic.migration import Migration
from kukuri_sidecar.proto.quic.multipath import AddressAdded, MultipathConnection
from kukuri_sidecar.proto.quic.paths import MAX_TRIALS, VIRTUAL, Address, Datagram, DialPaths
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.ids import EndpointId

TIMER_NUDGE_S = 1e-6  # at its exact deadline aioquic's loss timer has no effect and would fire for ever
MIN_TIMER_S = 1e-3  # prevents busy loops; the pacer's microseconds become bursts of up to 16 packets
KEEP_ALIVE_JITTER = 0.2  # The keep-alive interval varies randomly by up to this fraction, up or down.
# Send a PING after this many ACK-only packets: aioquic tracks each until a later packet is acknowledged.
PING_AT_PURE_ACKS = 64
# Close the connection above this many unacknowledged ACK-only packets (about 10 s, or 1.2 MB).
MAX_PURE_ACKS = 2_048
# How long ``ping`` waits for an answer: a connection that a network change broke is replaced within 3 s.
PROOF_S = 1.5
PROOF_RTTS = 5.0  # On a slow path ``ping`` waits this many round trips, which allows for a retransmission.
PLACES_PER_DIAL = 5  # One connection slot in five is reserved for our dials, as in node.peers.eviction.
MAX_REASON_BYTES = 200  # aioquic raises an error when the close frame does not fit into its packet
MAX_NOTE_BYTES = 256  # Largest payload of a QUIC DATAGRAM frame that we accept.


def too_many_connections(limits: QuicLimits) -> LimitReached:
    """Return the error of a dial for which there is no free connection slot."""
    return LimitReached(
        "too many connections", limit="quic.connections", max=limits.max_connections, retry_at_ms=None
    )


class Phase(Enum):
    """Phases of a connection."""

    HANDSHAKING = auto()
    LIVE = auto()
    CLOSED = auto()


@dataclass(slots=True)
class Table:
    """State that all connections of an endpoint share."""

    limits: QuicLimits
    rng: Rng
    counters: QuicCounters
    events: list[QuicEvent]
    by_cid: dict[bytes, ConnectionCore | ClosedConnection]
    dirty: dict[ConnectionCore, None]  # connections with something to send, or with a new deadline
    half_open: dict[ConnectionCore, Address] = field(default_factory=dict)  # inbound handshakes
    dials: dict[ConnectionCore, None] = field(default_factory=dict)
    live: int = 0

    def has_room(self, *, inbound: bool) -> bool:
        """Return whether one more connection is allowed.

        Slots are reserved for our dials in progress, at most one in five. Otherwise peers that keep
        connecting would take a slot that was freed for a dial before the dial is done.
        """
        most = self.limits.max_connections
        kept = min(len(self.dials), most // PLACES_PER_DIAL) if inbound else 0
        return self.live + kept < most


@dataclass(slots=True)
class ClosedConnection:
    """Remains of a closed connection for a while: repeats the close and absorbs late packets."""

    cids: list[bytes]
    datagrams: list[Datagram]
    until: float
    seen: int = 0


class ConnectionCore:
    """One connection, sans-IO. The endpoint calls the first group of methods, the owner the second."""

    __slots__ = (
        "_answered_at",
        "_calls",
        "_deadline",
        "_doubted_at",
        "_failure",
        "_held",
        "_is_broken",
        "_is_given_up",
        "_is_late",
        "_is_reset",
        "_keep_alive_s",
        "_local_close",
        "_migration",
        "_paths",
        "_pinged_at",
        "_quic",
        "_rekey_at",
        "_responder",
        "_rests_until",
        "_shown_address",
        "_table",
        "alpn",
        "cids",
        "dialled_at",
        "due",
        "established_at",
        "inbound",
        "peer",
        "phase",
    )

    def __init__(
        self,
        table: Table,
        quic: MultipathConnection,
        *,
        deadline: float,
        peer: EndpointId | None = None,
        alpn: str = "",
        paths: DialPaths | None = None,
    ) -> None:
        self.inbound = paths is None
        self.peer = peer
        self.alpn = alpn
        self.phase = Phase.HANDSHAKING
        self.dialled_at = -inf
        self.established_at = inf
        self.due = inf
        self.cids: dict[bytes, None] = {}
        self._table = table
        self._quic = quic
        self._deadline = deadline
        self._paths = paths
        # Created by the first ``probe``, and only on a connection that we dialled to an iroh node.
        self._migration: Migration | None = None
        self._responder: Address | None = None
        self._shown_address: Address | None = None
        self._answered_at = inf
        self._calls: list[Address] = []  # addresses to ping once, for a peer that dialled us
        self._failure: SidecarError | None = None
        self._held: list[QuicEvent] = []  # events from before LIVE; the stream windows limit them
        self._local_close: ConnectionLost | None = None
        self._is_broken = False
        self._is_given_up = False
        self._is_late = False
        self._is_reset = False
        self._keep_alive_s = inf
        self._pinged_at = self._doubted_at = -inf
        self._rests_until = -inf  # Neither a keep-alive nor the dead-peer timeout is due before this time.
        self._rekey_at = table.limits.key_update_packets

    # --- for the endpoint ----------------------------------------------------------------------------------

    def receive(self, run: Sequence[bytes], address: Address, now: float) -> None:
        """Handle successive datagrams from one address; never raises."""
        paths, migration = self._paths, self._migration
        sender = address
        if paths is not None:
            if not paths.accepts(address) and not (migration and migration.is_listening(now)):
                self._table.counters.foreign_address += len(run)
                return
            sender = VIRTUAL
        quic = self._quic
        may_move = self.phase is Phase.LIVE and paths is not None
        newest = quic.newest_packet if may_move else -1
        try:
            quic.receive_run(run, sender, now)
        except Exception:  # a datagram that breaks aioquic may cost one connection, but not the node
            self._responder = self._responder or address
            self._break()
            return
        if migration is not None:
            migration.received(address, now)
        elif may_move and paths is not None and quic.newest_packet > newest and paths.move(address):
            quic.path_changed()  # an authentic datagram came from the new address
        if self.phase is Phase.HANDSHAKING and paths is not None:
            if self._responder is None and quic.is_answered:
                self._responder, self._answered_at = address, now
            if paths.selected is None and quic.is_handshake_complete:
                paths.selected = address  # this datagram completed the authenticated handshake
            if self._responder is None and quic.close_event is not None:
                self._responder = address

    def collect(self, now: float) -> None:
        """Convert aioquic's events into events of the endpoint."""
        quic = self._quic
        out = self._table.events if self.phase is Phase.LIVE else self._held
        while quic.has_events:
            event = quic.next_event()
            if type(event) is StreamRun:
                if quic.delivered(event.stream_id, event.size, is_end=False):
                    out.append(StreamData(self, event.stream_id, event.data, False))
            elif isinstance(event, library.StreamDataReceived):
                if quic.delivered(event.stream_id, len(event.data), is_end=event.end_stream):
                    out.append(StreamData(self, event.stream_id, event.data, event.end_stream))
            elif isinstance(event, library.ConnectionIdIssued):
                self.add_cid(event.connection_id)
            elif isinstance(event, library.ConnectionIdRetired):
                self.cids.pop(event.connection_id, None)
                self._table.by_cid.pop(event.connection_id, None)
            elif isinstance(event, library.StreamReset):
                if quic.ended(event.stream_id):
                    out.append(StreamReset(self, event.stream_id, event.error_code))
            elif isinstance(event, library.StopSendingReceived):
                if quic.stopped(event.stream_id):
                    out.append(StreamStopped(self, event.stream_id, event.error_code))
            elif isinstance(event, library.DatagramFrameReceived):
                if len(event.data) <= MAX_NOTE_BYTES:
                    out.append(NoteReceived(self, event.data))
                else:
                    self._table.counters.datagram_frames += 1
            elif type(event) is AddressAdded and self.phase is Phase.LIVE:
                out.append(AddressesAnnounced(self))
        if self.phase is Phase.HANDSHAKING and quic.is_confirmed and quic.close_event is None:
            self._establish(now)
        if self.phase is Phase.LIVE and self.address != self._shown_address:
            self._shown_address = self.address
            self._table.events.append(Moved(self))
        if quic.acks_arrived:
            quic.acks_arrived = False
            if self.phase is Phase.LIVE:
                self._table.events.append(Progressed(self))

    def on_timer(self, now: float, ping_until: float) -> None:
        """Run everything that is due by ``now``; send a ping if one is due by ``ping_until``."""
        quic = self._quic
        if self.phase is Phase.HANDSHAKING:
            if now >= self._deadline:
                self._is_late = True
                self._close_transport(QuicErrorCode.INTERNAL_ERROR, "handshake timed out")
            elif now >= self._stalls_at:
                self._close_transport(QuicErrorCode.INTERNAL_ERROR, "no progress")
        elif now >= self._dead_at:
            # Earlier than the negotiated idle timeout: our keep-alives went unanswered, so the path or the
            # peer is gone.
            self._close(ConnectionLost(0, "silent", by_peer=False, kind=LossKind.IDLE))
        elif quic.pure_acks > MAX_PURE_ACKS:
            self._close_transport(QuicErrorCode.PROTOCOL_VIOLATION, "nothing is acknowledged")
        elif ping_until >= self.ping_at or (
            quic.pure_acks > PING_AT_PURE_ACKS and not quic.is_waiting_for_ack
        ):
            quic.send_ping(0)
            self._pinged_at = now
            self._keep_alive_s = self._jittered_keep_alive()
        try:
            deadline = quic.get_timer()
            if deadline is not None and now >= deadline:
                quic.handle_timer(max(now, deadline) + TIMER_NUDGE_S)
        except Exception:  # An exception in aioquic must end only this connection, not the node.
            self._break()

    def transmit(self, now: float) -> list[Datagram]:
        """Return the datagrams to send now, and set ``due``. Check ``is_over`` afterwards."""
        if self._is_broken:
            return []
        quic = self._quic
        if quic.packets_sent >= self._rekey_at:
            quic.request_key_update()
            self._rekey_at += self._table.limits.key_update_packets
        trials: list[Datagram] = []
        probes: Sequence[Datagram] = ()
        migration = self._migration
        try:
            if migration is not None and now >= migration.due and quic.close_event is None:
                probes = migration.transmit(now)
            flight = quic.datagrams_to_send(now)
            for address in self._untold() if quic.close_event is None else ():
                quic.send_ping(0)
                trials += [(data, address) for data, _ in quic.datagrams_to_send(now)]
            timer = quic.get_timer()
            if timer is not None and timer <= now:  # it came due while we were working
                quic.handle_timer(now + TIMER_NUDGE_S)
                flight += quic.datagrams_to_send(now)
                timer = quic.get_timer()
        except Exception:  # An exception in aioquic must end only this connection, not the node.
            self._break()
            return []
        if quic.close_event is not None and (self._is_unheard or not quic.may_say_more):
            # Anti-amplification: an unvalidated address gets no close beyond three times its bytes.
            flight = []
        if timer is None:
            timer = inf
        elif timer < now + MIN_TIMER_S and quic.close_event is None:
            self._table.counters.timer_spins += timer <= now
            timer = now + MIN_TIMER_S
        if self.phase is Phase.HANDSHAKING:
            self.due = min(timer, self._deadline, self._stalls_at)
        else:
            # Traffic only postpones the keep-alive and the dead-peer timeout, so their deadline is cached.
            if timer >= self._rests_until:
                self._rests_until = min(self.ping_at, self._dead_at)
            self.due = min(timer, self._rests_until)
        if migration is not None:
            self.due = min(self.due, migration.due)
        # Sending can cause events too: newly issued connection ids, or a reverted migration.
        if quic.has_events or probes:
            self.collect(now)
        return flight + trials if self._paths is None else [*probes, *self._paths.route(flight), *trials]

    @property
    def handshake_ends_at(self) -> float:
        """Latest possible end of the handshake."""
        return self._deadline

    @property
    def is_over(self) -> bool:
        """Return whether the connection has ended and its last datagrams were taken for sending."""
        return self._is_broken or (self._quic.close_event is not None and not self._quic.is_close_pending)

    def restart(self, quic: MultipathConnection) -> None:
        """Start another attempt of a failed dial, without the candidate that made the last one fail."""
        self._quic.release()
        self._quic = quic
        self._responder, self._answered_at = None, inf
        self._held.clear()
        self._is_broken = False

    def give_up_responder(self) -> bool:
        """Store the error of a failed attempt and drop its candidate; return whether others are left."""
        error = self._attempt_error()
        if self._failure is None or isinstance(error, IdentityMismatch):
            self._failure = error
        if self._paths is None or self._is_given_up or self._is_late or self._local_close is not None:
            return False
        self._paths.selected = None
        return self._responder is not None and self._paths.drop(self._responder)

    def dial_error(self) -> SidecarError:
        """Return the error for the caller of the dial."""
        return self._failure or HandshakeFailed("the handshake failed", reason="")

    def unreachable(self, address: Address) -> None:
        """Stop using ``address``, which has no route; the dial ends when no candidate is left."""
        if self.phase is Phase.HANDSHAKING and self._paths is not None and not self._paths.drop(address):
            self._is_given_up = True
            self._failure = self._failure or Offline("no route to any address of the peer")
            self._close_transport(QuicErrorCode.NO_ERROR, "")

    def follow_limits(self) -> None:
        """Apply changed limits to keep-alives and the dead-peer timeout."""
        if self.phase is Phase.LIVE:
            self._keep_alive_s = self._jittered_keep_alive()
            self._rests_until = -inf
            self._touch()

    def add_candidates(self, candidates: Iterable[Address]) -> list[Datagram]:
        """Add addresses to a dial in progress; return the datagrams to send to them at once."""
        if self.phase is not Phase.HANDSHAKING or self._paths is None:
            return []
        return self._paths.add(candidates)

    def give_way(self) -> None:
        """End an unfinished handshake without a close, because another one needs its slot."""
        self._is_broken = True
        self._touch()

    def peer_reset(self) -> None:
        """End without a close, because the peer has lost its state (RFC 9000 section 10.3)."""
        self._is_reset = True
        self._is_broken = True
        self._touch()

    def peer_reset_tokens(self) -> list[bytes]:
        """Return the stateless reset tokens that end this connection."""
        return self._quic.peer_reset_tokens()

    def add_cid(self, cid: bytes) -> None:
        """Register a connection id, so that datagrams with it reach this connection."""
        self.cids[cid] = None
        self._table.by_cid[cid] = self

    def end(self) -> None:
        """Free the connection's memory; call this after its close has been reported."""
        self.phase = Phase.CLOSED
        self._quic.release()

    def lost(self) -> ConnectionLost:
        """Return how the connection ended; valid once ``is_over``."""
        if self._local_close is not None:
            return self._local_close
        if self._is_reset:
            return ConnectionLost(0, "stateless reset", by_peer=True, kind=LossKind.RESET, is_transport=True)
        event = self._quic.close_event
        if event is None:
            code = int(QuicErrorCode.INTERNAL_ERROR)
            return ConnectionLost(
                code, "library error", by_peer=False, kind=LossKind.CLOSED, is_transport=True
            )
        by_peer = self._quic.is_closed_by_peer
        is_idle = self._quic.is_timed_out and not by_peer
        return ConnectionLost(
            int(event.error_code),
            event.reason_phrase,
            by_peer=by_peer,
            kind=LossKind.IDLE if is_idle else LossKind.CLOSED,
            is_transport=event.frame_type is not None,
        )

    # --- for the owner -------------------------------------------------------------------------------------

    @property
    def address(self) -> Address:
        """Current destination of our datagrams; for a dial in progress the first candidate."""
        if self._paths is None:
            return cast("Address", self._quic.get_peer_address())
        return self._paths.selected or (self._paths.candidates or self._paths.tried)[0]

    @property
    def is_answered(self) -> bool:
        """Return whether a candidate of this dial has answered and has not been dropped since."""
        return self._responder is not None

    @property
    def heard_at(self) -> float:
        """When the peer was last heard."""
        return max(self._quic.last_received, self.established_at)

    @property
    def rtt_s(self) -> float | None:
        """Smoothed round-trip time, None before the first sample."""
        return self._quic.rtt_s

    @property
    def is_closed(self) -> bool:
        """Return whether nothing can be sent any more."""
        return self.phase is Phase.CLOSED or self._is_broken or self._quic.close_event is not None

    def open_uni(self) -> int:
        """Open a unidirectional stream; LimitReached when the peer allows no more."""
        return self._quic.open_uni()

    def send(self, stream_id: int, data: bytes, *, is_end: bool) -> None:
        """Queue data for the next ``transmit``.

        Dropped and counted when the stream or connection has ended.
        """
        if self.is_closed or not self._quic.send(stream_id, data, is_end=is_end):
            self._table.counters.dropped_writes += 1
            return
        self._touch()

    def backlog(self, stream_id: int | None) -> int:
        """Return the bytes accepted and not yet acknowledged, of one stream or of all."""
        return 0 if self.is_closed else self._quic.backlog(stream_id)

    def acked(self, stream_id: int) -> int:
        """Return how many bytes from the stream's start are acknowledged without a gap."""
        return self._quic.acked(stream_id)

    @property
    def answer_delay_s(self) -> float:
        """How long the peer delayed its last acknowledgement, for the oldest packet in it."""
        return self._quic.answer_delay_s

    def acknowledge_late(self) -> None:
        """Delay ACKs of single packets so that they can travel with data, and expect the same of the peer."""
        self._quic.acknowledge_late()

    def hasten_ack(self) -> None:
        """Make the peer acknowledge at once what is sent next."""
        if self.phase is Phase.LIVE and not self.is_closed:
            self._quic.send_ping(0)
            self._touch()

    def consume(self, stream_id: int, count: int) -> None:
        """Give the flow control credit of ``count`` bytes back to the peer."""
        self._quic.consume(stream_id, count)
        self._touch()

    def stop_receiving(self, stream_id: int, code: int) -> None:
        """Ask the peer to stop sending on the stream; data that still arrives is dropped."""
        if not self.is_closed:
            self._quic.stop_receiving(stream_id, code)
            self._touch()

    def reset(self, stream_id: int, code: int) -> None:
        """Reset our sending side of the stream."""
        if not self.is_closed:
            self._quic.abandon(stream_id, code)
            self._touch()

    @property
    def is_waiting_for_ack(self) -> bool:
        """Return whether a packet is in flight that the peer must acknowledge."""
        return self._quic.is_waiting_for_ack

    def ping(self, now: float) -> None:
        """Ping the peer, so that it sees our current address.

        A server migrates to that address, or sends a stateless reset if it has lost the connection. A
        client cannot migrate to it: without an answer the connection closes soon.
        """
        if self.phase is Phase.LIVE and not self.is_closed:
            self._quic.send_ping(0)
            self._pinged_at = self._doubted_at = now
            self._rests_until = -inf
            self._touch()

    def try_paths(self, addresses: Iterable[Address], *, is_mutual: bool = False) -> None:
        """Move to the first of the addresses where the peer answers.

        Only the side that dialled can move: the other side would drop packets from a new address (RFC 9000
        section 9). ``is_mutual`` means that the peer probes at the same moment. Then the dialled side sends
        pings too, which open its NAT, but keeps its path.
        """
        if self.phase is not Phase.LIVE or self.is_closed:
            return
        if self._paths is not None:
            self._paths.try_out(addresses, is_open=is_mutual)
        elif is_mutual:
            self._calls = [one for one in dict.fromkeys(addresses) if one != self.address][:MAX_TRIALS]
        self._touch()

    @property
    def is_iroh(self) -> bool:
        """Return whether the peer's transport parameters are those of a plain iroh node."""
        return self._quic.is_iroh

    @property
    def announced(self) -> tuple[SocketAddr, ...]:
        """The addresses that an iroh node that we dialled has named as its own; unverified."""
        return tuple(self._quic.announced.values()) if self.is_iroh and not self.inbound else ()

    def probe(self, addresses: Iterable[Address], now: float, *, own: Sequence[SocketAddr] = ()) -> None:
        """Like ``try_paths``, for an iroh node that we dialled; it is asked to probe ``own`` meanwhile."""
        if self.phase is not Phase.LIVE or self.is_closed or self._paths is None or not self.is_iroh:
            return
        if self._migration is None:
            key = self._table.rng.getrandbits(128).to_bytes(16, "big")
            self._migration = Migration(self._quic, self._paths, self.address, key)
        self._migration.probe(addresses, now)
        if own:
            self._migration.invite(own, now)
        self._touch()

    def stop_probing(self) -> None:
        """Stop the path probing that ``probe`` started."""
        if self._migration is not None:
            self._migration.stop_probing()

    def send_note(self, data: bytes) -> None:
        """Send up to ``MAX_NOTE_BYTES`` in an unreliable DATAGRAM frame (RFC 9221)."""
        if self.phase is Phase.LIVE and not self.is_closed and self._quic.takes_note(len(data)):
            self._quic.send_datagram_frame(data)
            self._touch()

    def close(self, code: int, reason: str) -> None:
        """Close with an application code; the Closed event follows with the next ``transmit``."""
        self._close(ConnectionLost(code, reason, by_peer=False, kind=LossKind.LOCAL))

    def refuse(self, reason: str) -> None:
        """Refuse an inbound connection with CONNECTION_REFUSED."""
        code = int(QuicErrorCode.CONNECTION_REFUSED)
        self._close(ConnectionLost(code, reason, by_peer=False, kind=LossKind.LOCAL, is_transport=True))

    # --- internals -----------------------------------------------------------------------------------------

    def _untold(self) -> list[Address]:
        if self._paths is not None:
            return self._paths.untold()
        calls, self._calls = self._calls, []
        return calls

    def _close(self, lost: ConnectionLost) -> None:
        if self.is_closed:
            return
        self._local_close = lost
        self._quic.close(
            error_code=lost.code,
            frame_type=0 if lost.is_transport else None,
            reason_phrase=lost.reason.encode()[:MAX_REASON_BYTES].decode(errors="ignore"),
        )
        self._touch()

    def _close_transport(self, code: QuicErrorCode, reason: str) -> None:
        self._quic.close(code, frame_type=0, reason_phrase=reason)
        self._touch()

    def _establish(self, now: float) -> None:
        table = self._table
        proven = self._quic.proven_peer
        if proven is None or (self.peer is not None and proven != self.peer):
            # Cannot happen while rpk.py is correct. If it is not, the peer must still not get in.
            self._close(ConnectionLost(int(QuicErrorCode.INTERNAL_ERROR), "", False, LossKind.LOCAL, True))
            return
        if not table.has_room(inbound=self.inbound):  # the last slot was taken during the handshake
            table.counters.refused += 1
            self._is_given_up = True
            self._failure = too_many_connections(table.limits)
            self.refuse("too many connections")
            return
        self._quic.end_handshake()
        self.peer = proven
        self.alpn = self._quic.alpn
        self.phase = Phase.LIVE
        self._shown_address = self.address
        self.established_at = self._pinged_at = now
        self._keep_alive_s = self._jittered_keep_alive()
        table.live += 1
        table.half_open.pop(self, None)
        table.dials.pop(self, None)
        table.events.append(Established(self))
        table.events += self._held
        self._held = []
        if self.inbound:
            table.counters.accepted += 1
        else:
            table.counters.dialled += 1

    def _attempt_error(self) -> SidecarError:
        if self._is_late:
            tried = [SocketAddr(*address) for address in self._paths.tried] if self._paths else []
            return DialTimeout("no address of the peer answered in time", tried=tried)
        found = self._quic.found_peer
        if found is not None and self.peer is not None and found != self.peer:
            return IdentityMismatch(
                "the address belongs to another endpoint", expected=self.peer, found=found
            )
        lost = self.lost()
        code = f"{lost.code:#x}"
        if lost.by_peer and (not lost.is_transport or lost.code == QuicErrorCode.CONNECTION_REFUSED):
            return Refused("the peer refused the connection", code=lost.code, reason=lost.reason)
        who = "peer" if lost.by_peer else "we"
        return HandshakeFailed(
            f"{who} ended the handshake: {code} {lost.reason}", reason=lost.reason, code=lost.code
        )

    @property
    def _is_unheard(self) -> bool:
        """Return whether a dial timed out without any answer: then there is no peer to send a close to."""
        return self._is_late and self._paths is not None and self._responder is None

    @property
    def _stalls_at(self) -> float:
        """When a dial drops an address that answered but then stalled; inf if no other address is left."""
        if self._paths is None or len(self._paths.candidates) < 2:
            return inf
        return self._answered_at + self._table.limits.dial_stall_s

    @property
    def ping_at(self) -> float:
        """When the next keep-alive is due."""
        return max(self._quic.last_received, self._pinged_at) + self._keep_alive_s

    @property
    def _dead_at(self) -> float:
        heard_at = max(self._quic.last_received, self.established_at)
        dead_at = heard_at + self._table.limits.dead_after_s
        if heard_at > self._doubted_at:
            return dead_at
        return min(dead_at, self._doubted_at + max(PROOF_S, PROOF_RTTS * (self.rtt_s or 0.0)))

    def _jittered_keep_alive(self) -> float:
        spread = KEEP_ALIVE_JITTER * (2 * self._table.rng.random() - 1)
        return self._table.limits.keep_alive_s * (1 + spread)

    def _touch(self) -> None:
        self._table.dirty[self] = None

    def _break(self) -> None:
        self._table.counters.library_errors += 1
        self._is_broken = True
        self._touch()
