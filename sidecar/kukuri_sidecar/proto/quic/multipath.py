"""Minimal client support for multipath QUIC and iroh's NAT traversal extension, using only path 0.

As a client we offer both extensions, because iroh needs them to announce its addresses and punch holes. As a
server we offer neither. We support only one path, and an iroh client would keep requesting another, three
times a second.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Any

from aioquic.buffer import Buffer
from aioquic.quic.connection import QuicConnectionError, QuicReceiveContext
from aioquic.quic.events import QuicEvent
from aioquic.quic.packet import QuicErrorCode, QuicFrameType, QuicPacketType, QuicTransportParameters
from aioquic.quic.packet_builder import QuicDeliveryState, QuicPacketBuilder
from aioquic.tls import Epoch, Extension, ExtensionType

from kukuri_sidecar.proto.quic.bounded import TOKEN_BYTES, BoundedConnection
from kukuri_sidecar.wire.addr import SocketAddr

if TYPE_CHECKING:
    from aioquic.quic.recovery import QuicPacketSpace

MAX_ANNOUNCED = 32  # Like iroh, we store at most this many addresses from a server's ADD_ADDRESS frames.
CHALLENGE_BYTES = 8  # Length of the data in a PATH_CHALLENGE frame (RFC 9000 section 19.17).
# Maximum size of REACH_OUT, iroh's extension frame that asks the server to probe one of our addresses. It
# holds the frame type, the number of the hole punching attempt, an IP address and a port.
REACH_OUT_BYTES = 30

# These transport parameter ids and frame types match noq-proto 1.6.0, iroh's QUIC implementation.
INITIAL_MAX_PATH_ID, NAT_TRAVERSAL = 0x3E, 0x3D7F91120401
OFFER = bytes.fromhex("3e0100 c0003d7f9112040101") + bytes([MAX_ANNOUNCED])
PATH_ACK, PATH_ACK_ECN = 0x3E, 0x3F
PATH_NEW_CONNECTION_ID, PATH_RETIRE_CONNECTION_ID = 0x3E78, 0x3E79
ADD_ADDRESS_V4, ADD_ADDRESS_V6, REACH_OUT_V4, REACH_OUT_V6, REMOVE_ADDRESS = range(0x3D7F90, 0x3D7F95)
# We ignore these multipath frames because we use only one path. The table maps each frame type to the number
# of varint fields that the parser must skip.
IGNORED = {
    0x3E75: 2,  # PATH_ABANDON
    0x3E76: 2,  # PATH_STATUS_BACKUP
    0x3E77: 2,  # PATH_STATUS_AVAILABLE
    0x3E7A: 1,  # MAX_PATH_ID
    0x3E7B: 1,  # PATHS_BLOCKED
    0x3E7C: 2,  # PATH_CIDS_BLOCKED
}
PATH_0_ACK = bytes([PATH_ACK, 0])
_PLAIN_ACKS = {PATH_0_ACK: b"\2", bytes([PATH_ACK_ECN, 0]): b"\3"}
_ONE_RTT = frozenset([Epoch.ONE_RTT])


class AddressAdded(QuicEvent):
    """Event: the server announced a new address of its own in an ADD_ADDRESS frame."""


class MultipathConnection(BoundedConnection):
    """BoundedConnection that offers the multipath and NAT traversal extensions when it dials."""

    # True if the peer runs iroh, which we infer when it offers both NAT traversal and multiple paths.
    is_iroh = False
    # The latest PATH_RESPONSE from an iroh server; ``Migration`` clears it after reading.
    path_response: bytes | None = None
    announced: dict[int, SocketAddr]  # The addresses that an iroh server announced, by sequence number.
    _is_multipath = False
    _reach_out_limit = 0  # How many of our addresses the server accepts per hole punching round.
    _round = 0
    _reach_outs: tuple[SocketAddr, ...] = ()  # Our addresses that still have to be sent in REACH_OUT frames.

    def reach_out(self, addresses: Sequence[SocketAddr]) -> None:
        """Start a new hole punching round, in which REACH_OUT frames ask the server to probe ``addresses``.

        Nothing is sent unless the server supports NAT traversal.
        """
        self._round += 1
        self._reach_outs = ()
        for address in addresses[: self._reach_out_limit]:
            self._queue_reach_out(address)

    def take_challenges(self) -> list[bytes]:
        """Remove and return the received PATH_CHALLENGE payloads, so that aioquic does not answer them."""
        waiting = self._network_paths[0].remote_challenges
        taken = list(waiting)
        waiting.clear()
        return taken

    @property
    def newest_acked(self) -> int:
        """Largest 1-RTT packet number that the peer has acknowledged."""
        return self._space.largest_acked_packet

    def untracked_packet(self, frames: bytes, *, is_padded: bool) -> bytes:
        """Build a datagram that carries ``frames``. Congestion control and loss detection do not track it."""
        builder = QuicPacketBuilder(
            host_cid=self.host_cid,
            peer_cid=self._peer_cid.cid,
            version=self.configuration.supported_versions[0],
            is_client=True,
            max_datagram_size=self._limits.max_datagram_bytes,
            packet_number=self._packet_number,
        )
        builder.start_packet(QuicPacketType.ONE_RTT, self._cryptos[Epoch.ONE_RTT])
        # ``frames`` may hold a PATH_CHALLENGE, and aioquic expands such packets to full size. To control the
        # size ourselves, we declare a dummy frame (one PADDING byte) and append ``frames`` as raw bytes.
        buf = builder.start_frame(QuicFrameType.PADDING)
        buf.push_bytes(frames.ljust(builder.remaining_buffer_space, b"\0") if is_padded else frames)
        (datagram,), _ = builder.flush()
        self._space.largest_sent_packet = self._packet_number
        self._packet_number += 1
        return datagram

    # --- overrides of aioquic ------------------------------------------------------------------------------

    def _serialize_transport_parameters(self) -> bytes:
        return super()._serialize_transport_parameters() + (OFFER if self._is_client else b"")

    def _parse_transport_parameters(
        self, extensions: Iterable[Extension], from_session_ticket: bool = False
    ) -> QuicTransportParameters:
        known = super()._parse_transport_parameters(extensions, from_session_ticket)
        max_path_id, max_addresses = _read_offer(dict(extensions)[ExtensionType.QUIC_TRANSPORT_PARAMETERS])
        self.is_iroh = bool(max_path_id and max_addresses)
        if self._is_client and max_path_id is not None:
            self._negotiate(max_addresses)
        return known

    # Rewrite a leading PATH_ACK frame as a plain ACK, because aioquic would treat PATH_ACK as ack-eliciting.
    def _payload_received(self, context: QuicReceiveContext, plain: bytes) -> tuple[bool, bool]:
        if self._is_multipath and context.epoch is Epoch.ONE_RTT and plain[:2] in _PLAIN_ACKS:
            plain = _PLAIN_ACKS[plain[:2]] + plain[2:]
        return super()._payload_received(context, plain)

    def _write_connection_limits(self, builder: QuicPacketBuilder, space: QuicPacketSpace) -> None:
        super()._write_connection_limits(builder, space)
        for address in self._reach_outs:
            buf = builder.start_frame(
                REACH_OUT_V6 if address.is_ipv6 else REACH_OUT_V4,
                capacity=REACH_OUT_BYTES,
                handler=self._on_reach_out_delivery,
                handler_args=(self._round, address),
            )
            buf.push_uint_var(self._round)
            buf.push_bytes(address.packed)
            buf.push_uint16(address.port)
            self._reach_outs = self._reach_outs[1:]

    # --- handlers of the extension frames -------------------------------------------------------------------

    def _negotiate(self, max_addresses: int) -> None:
        self._is_multipath = True
        self._reach_out_limit = max_addresses
        self.announced = {}
        library: Any = self  # Typed Any so that we can extend aioquic's private table of frame handlers.
        table = library._QuicConnection__frame_handlers
        table |= dict.fromkeys(IGNORED, (_skip_frame, _ONE_RTT))
        of_a_path = (PATH_ACK, PATH_ACK_ECN, PATH_NEW_CONNECTION_ID, PATH_RETIRE_CONNECTION_ID)
        table |= dict.fromkeys(of_a_path, (self._read_path_frame, _ONE_RTT))
        if max_addresses:
            of_an_address = (ADD_ADDRESS_V4, ADD_ADDRESS_V6, REMOVE_ADDRESS)
            table |= dict.fromkeys(of_an_address, (self._read_address_frame, _ONE_RTT))
            table[QuicFrameType.PATH_RESPONSE] = (self._read_path_response, _ONE_RTT)

    def _read_path_frame(self, context: QuicReceiveContext, frame_type: int, buf: Buffer) -> None:
        path_id = buf.pull_uint_var()
        if path_id and frame_type == PATH_NEW_CONNECTION_ID:
            buf.pull_uint_var()
            buf.pull_uint_var()
            buf.pull_bytes(buf.pull_uint8() + TOKEN_BYTES)
        elif path_id:
            raise QuicConnectionError(QuicErrorCode.PROTOCOL_VIOLATION, frame_type, "only path 0 exists")
        elif frame_type == PATH_NEW_CONNECTION_ID:
            self._handle_new_connection_id_frame(context, frame_type, buf)
        elif frame_type == PATH_RETIRE_CONNECTION_ID:
            self._handle_retire_connection_id_frame(context, frame_type, buf)
        else:
            plain_type = QuicFrameType.ACK if frame_type == PATH_ACK else QuicFrameType.ACK_ECN
            self._handle_ack_frame(context, plain_type, buf)

    def _read_address_frame(self, _context: QuicReceiveContext, frame_type: int, buf: Buffer) -> None:
        sequence = buf.pull_uint_var()
        before = self.announced.pop(sequence, None)
        if frame_type == REMOVE_ADDRESS:
            return
        ip = buf.pull_bytes(4 if frame_type == ADD_ADDRESS_V4 else 16)
        address = SocketAddr.from_packed(ip, buf.pull_uint16())
        if len(self.announced) < MAX_ANNOUNCED:
            self.announced[sequence] = address
            if address != before and not (self._events and type(self._events[-1]) is AddressAdded):
                self._events.append(AddressAdded())

    def _read_path_response(self, _context: QuicReceiveContext, _frame_type: int, buf: Buffer) -> None:
        self.path_response = buf.pull_bytes(CHALLENGE_BYTES)

    def _on_reach_out_delivery(self, delivery: QuicDeliveryState, of_round: int, address: SocketAddr) -> None:
        if delivery is not QuicDeliveryState.ACKED and of_round == self._round:
            self._queue_reach_out(address)

    def _queue_reach_out(self, address: SocketAddr) -> None:
        self._reach_outs += (address,)
        # Queue a PING to bypass our optimised sender (fast_send.py). Only the regular sender can write
        # REACH_OUT frames, and it takes over whenever a PING is pending.
        if not self._ping_pending:
            self.send_ping(0)


def _skip_frame(_context: QuicReceiveContext, frame_type: int, buf: Buffer) -> None:
    for _ in range(IGNORED[frame_type]):
        buf.pull_uint_var()


def _read_offer(parameters: bytes) -> tuple[int | None, int]:
    """Parse the peer's transport parameters into (maximum path id, NAT traversal address limit).

    A missing or malformed path id yields (None, 0), and a missing or malformed address limit yields 0.
    """
    buf, values = Buffer(data=parameters), {}
    while not buf.eof():
        name = buf.pull_uint_var()
        values[name] = buf.pull_bytes(buf.pull_uint_var())
    path_id, addresses = values.get(INITIAL_MAX_PATH_ID, b""), values.get(NAT_TRAVERSAL, b"")
    if not path_id or len(path_id) != 1 << (path_id[0] >> 6):
        return None, 0
    return Buffer(data=path_id).pull_uint_var(), addresses[0] if len(addresses) == 1 else 0
