"""Fast path for sending: flights of stream data and acknowledgements, when nothing else is pending.

A packet is a plain join of its frames, and one AES call computes the header protection of a whole flight.
Anything else (limits, pings, resets, FINs without data, new connection ids, key updates, the close) is left
to aioquic, and so is everything before the handshake is confirmed. Congestion control, pacing, flow control
and the meaning of every frame stay with aioquic and ``bounded.py``.
"""

from __future__ import annotations

from collections import deque
from math import inf
from typing import TYPE_CHECKING, Any, cast

from aioquic._buffer import Buffer
from aioquic.quic.packet import QuicPacketType, push_ack_frame
from aioquic.quic.packet_builder import QuicDeliveryState, QuicSentPacket
from aioquic.tls import Epoch

from kukuri_sidecar.proto.quic.congestion import BandwidthModel
from kukuri_sidecar.proto.quic.fast_acks import FastRecovery, Piece, SentPacket
from kukuri_sidecar.proto.quic.fast_receive import CONNECTED, MASK_BYTES, FastReceive, header_masks
from kukuri_sidecar.proto.quic.pacing import Pacer
from kukuri_sidecar.proto.quic.path_mtu import PathMtu

if TYPE_CHECKING:
    from aioquic.quic.connection import QuicConnectionId, QuicNetworkPath
    from aioquic.quic.recovery import QuicPacketSpace

NUMBER_BYTES = 2  # length of each packet number, as aioquic
TAG_BYTES = 16
FRAME_OVERHEAD_BYTES = 24  # the largest header of a STREAM frame, and at least one byte of data
ACK_ROOM_BYTES = 512  # 64 ranges usually fit; otherwise push_ack_frame leaves out the oldest
ACK_OF_ACK_EVERY = 8  # as aioquic: while there are gaps, every eighth packet asks to be acknowledged


def _varint(value: int) -> bytes:
    if value < 0x40:
        return value.to_bytes(1, "big")
    if value < 0x4000:
        return (value | 0x4000).to_bytes(2, "big")
    if value < 0x4000_0000:
        return (value | 0x8000_0000).to_bytes(4, "big")
    return (value | 0xC000_0000_0000_0000).to_bytes(8, "big")


class FastConnection(FastReceive):
    """BoundedConnection with the fast paths both ways; overrides ``datagrams_to_send`` and ``get_timer``."""

    _sending: Any = None  # Any: aioquic's keys, packet space and CRYPTO sender of 1-RTT
    # Two overrides below maintain this flag, so that not every flight has to check eight connection ids.
    _has_new_cids = True  # there may be ids that the peer does not know yet

    def __init__(self, **arguments: Any) -> None:
        # The keyword arguments are typed Any because they go to the base class unchanged.
        super().__init__(**arguments)
        self._loss = FastRecovery(
            congestion_control_algorithm=self.configuration.congestion_control_algorithm,
            initial_rtt=self.configuration.initial_rtt,
            max_datagram_size=self._max_datagram_size,
            peer_completed_address_validation=not self._is_client,
            send_probe=self._send_probe,
        )
        self._pacer = Pacer(self._loss._cc, max_datagram_size=self._max_datagram_size)
        # Typed Any because our replacement has the interface of aioquic's class but is no subclass.
        self._loss._pacer = cast("Any", self._pacer)
        self._mtu = PathMtu(self._max_datagram_size, self._limits.probed_datagram_bytes)

    def _arm_sending(self) -> Any:
        if self._handshake_confirmed and self._quic_logger is None:
            crypto = self._crypto_streams[Epoch.ONE_RTT].sender
            self._sending = self._cryptos[Epoch.ONE_RTT], self._space, crypto
        return self._sending

    def _streams_to_serve(self) -> deque[Any] | None:
        """Return the streams with data, in order of service; None when anything else may be pending."""
        path = self._network_paths[0]
        if (
            self._ping_pending
            or self._probe_pending
            or self._datagrams_pending
            or self._retire_connection_ids
            or self._handshake_done_pending
            or self._streams_blocked_pending
            or len(self._network_paths) > 1
            or path.remote_challenges
            or not path.is_validated
            or self._local_max_data.sent != self._local_max_data.value
        ):
            return None
        for limit in (self._local_max_streams_uni, self._local_max_streams_bidi):
            # aioquic holds MAX_STREAMS back until it grants more streams than the peer has left.
            if limit.sent != limit.value and limit.value - limit.sent > limit.sent - limit.used:
                return None
        if self._has_new_cids:
            if not all(cid.was_sent for cid in self._host_cids):
                return None
            self._has_new_cids = False
        serve: deque[Any] = deque()  # Any: aioquic's streams, whose private parts we read
        for stream in self._streams_queue:
            sender: Any = stream.sender  # Any: its ranges are private
            receiver = stream.receiver
            if (
                receiver.stop_pending
                or sender.reset_pending
                or (
                    stream.max_stream_data_local_sent != stream.max_stream_data_local
                    and receiver.final_size is None
                )
                or (receiver.is_finished and sender.is_finished)
            ):
                return None
            if not sender.buffer_is_empty and not stream.is_blocked:
                if sender._pending._RangeSet__ranges:
                    serve.append(stream)
                elif sender._pending_eof:  # a FIN without data
                    return None
                else:
                    sender.buffer_is_empty = True
        return serve

    def datagrams_to_send(self, now: float) -> list[tuple[bytes, Any]]:
        """Return the datagrams to send now, as aioquic does."""
        armed = self._sending or self._arm_sending()
        if self._loss._pto_count >= self._mtu.black_hole_at or len(self._network_paths) > 1:
            self._mtu.doubt()
            self._use_mtu()
        if (
            armed is None
            or self._close_pending
            or self._state is not CONNECTED
            or not armed[2].buffer_is_empty
            or armed[0]._update_key_requested
        ):
            return super().datagrams_to_send(now)
        serve = self._streams_to_serve()
        if serve is None:
            return super().datagrams_to_send(now)
        pair, space, _ = armed
        ack_at = space.ack_at
        is_ack_due = ack_at is not None and (now >= ack_at or (bool(serve) and now >= self._rides_at))
        self._pacing_at = None
        if not serve and not is_ack_due:
            return []
        flight = self._fly(serve, pair, space, now, is_ack_due=is_ack_due)
        # Probe for a larger MTU only when there is more data than fits into one datagram.
        if len(flight) > 1 and (size := self._mtu.next_probe()):
            flight += self._probe(size, pair, space, now)
        return flight

    # Faster than aioquic's version: after the handshake there is one packet space, and usually one path.
    def get_timer(self) -> float | None:
        """Return when to call ``handle_timer``, as aioquic does."""
        armed = self._sending
        if armed is None or self._state is not CONNECTED or not self._network_paths[0].is_validated:
            return super().get_timer()
        space, loss = armed[1], self._loss
        loss_at = space.loss_time
        if loss_at is None and space.ack_eliciting_in_flight:
            timeout = loss.get_probe_timeout() * 2**loss._pto_count
            loss_at = loss._time_of_last_sent_ack_eliciting_packet + timeout
        self._loss_at = loss_at
        timer = self._close_at or inf
        for at in (space.ack_at, loss_at, self._pacing_at):
            if at is not None and at < timer:
                timer = at
        return timer

    def path_changed(self) -> None:
        """Return to small datagrams: the new path may carry less than the old one."""
        self._mtu.doubt()
        self._use_mtu()

    def _replenish_connection_ids(self) -> None:
        super()._replenish_connection_ids()
        self._has_new_cids = True

    def _on_new_connection_id_delivery(
        self, delivery: QuicDeliveryState, connection_id: QuicConnectionId
    ) -> None:
        super()._on_new_connection_id_delivery(delivery, connection_id)
        self._has_new_cids = True  # If the NEW_CONNECTION_ID frame was lost, the id has to be sent again.

    def _probe(self, size: int, pair: Any, space: QuicPacketSpace, now: float) -> list[tuple[bytes, Any]]:
        """Return a PING of ``size`` bytes; its loss is no sign of congestion (RFC 9000 section 14.4)."""
        number = self._packet_number
        self._packet_number += 1
        prefix = self._header_start(pair)
        header = prefix + (number & 0xFFFF).to_bytes(NUMBER_BYTES, "big")
        frames = b"\1".ljust(size - len(header) - TAG_BYTES, b"\0")
        aead = pair.send.aead
        body = aead._aead.encrypt((aead._iv ^ number).to_bytes(12, "big"), frames, header)
        record = QuicSentPacket(Epoch.ONE_RTT, False, False, False, number, QuicPacketType.ONE_RTT, now, size)
        record.delivery_handlers.append((self._probed, (size,)))
        self._loss.on_packet_sent(packet=record, space=space)
        return _protect(prefix, number, [body], pair.send.hp, self._network_paths[0])

    def _probed(self, delivery: QuicDeliveryState, size: int) -> None:
        self._mtu.probed(size, arrived=delivery is QuicDeliveryState.ACKED)
        self._use_mtu()

    def _use_mtu(self) -> None:
        self._max_datagram_size = self._pacer.max_datagram_size = self._mtu.size

    def _header_start(self, pair: Any) -> bytes:
        first = 0x40 | self._spin_bit << 5 | pair.key_phase << 2 | NUMBER_BYTES - 1
        return b"%c%b" % (first, self._peer_cid.cid)

    def _fly(
        self, serve: deque[Any], pair: Any, space: QuicPacketSpace, now: float, *, is_ack_due: bool
    ) -> list[tuple[bytes, Any]]:
        control, pacer = self._loss._cc, self._pacer
        keys = pair.send
        prefix = self._header_start(pair)
        overhead = len(prefix) + NUMBER_BYTES + TAG_BYTES
        capacity = self._max_datagram_size - overhead
        window = control.congestion_window - control.bytes_in_flight
        packets = pacer.packets_now(now)
        # One entry per packet: encoded frames, stream ranges carried, largest packet number acknowledged.
        plan: list[tuple[bytes, list[Piece], int]] = []
        served: dict[Any, None] = {}
        is_end_left = False
        paced = 0
        while is_ack_due or (serve and paced < packets and window >= capacity + overhead):
            room = capacity
            frames: list[bytes] = []
            pieces: list[Piece] = []
            acks_up_to = -1
            if is_ack_due:
                is_ack_due = False
                if len(space.ack_queue) > 1 and self._packet_number % ACK_OF_ACK_EVERY == 0 and not serve:
                    return super().datagrams_to_send(now)  # aioquic adds a PING
                frames.append(self._ack(space, now))
                room -= len(frames[0])
                acks_up_to = space.largest_received_packet
            if paced < packets and window >= capacity + overhead:
                while serve and room > FRAME_OVERHEAD_BYTES:
                    stream = serve[0]
                    # A single stream fills as many packets as may be sent.
                    is_alone = len(serve) == 1 and not frames
                    most = min(packets - paced, window // (capacity + overhead)) if is_alone else 1
                    cut = self._cut(stream, room, capacity, most)
                    if not cut:  # blocked by flow control
                        serve.popleft()
                        continue
                    served[stream] = None
                    *full, (frame, piece) = cut
                    for content, held in full:
                        plan.append((content, [held], -1))
                        window -= overhead + len(content)
                    paced += len(full)
                    frames.append(frame)
                    pieces.append(piece)
                    room = (capacity if full else room) - len(frame)
                    sender = stream.sender
                    if not sender._pending._RangeSet__ranges:
                        serve.popleft()
                        if sender._pending_eof:
                            is_end_left = True
                        else:
                            sender.buffer_is_empty = True
                if len(serve) > 1 and serve[0] in served:
                    serve.rotate(-1)
            if frames:
                content = frames[0] if len(frames) == 1 else b"".join(frames)
                plan.append((content, pieces, acks_up_to))
                if pieces:
                    window -= overhead + len(content)
                    paced += 1
        if not plan:
            if serve and paced >= packets:
                self._pacing_at = pacer.next_send_time(now)
            return []
        if paced:
            pacer.spend(paced)
            space.ack_eliciting_in_flight += paced
            self._loss._time_of_last_sent_ack_eliciting_packet = now
        if serve and window >= capacity + overhead:
            self._pacing_at = pacer.next_send_time(now)
        if paced and not self._ack_eliciting_sent_since_receipt:
            self._be_idle_from(now)
            self._ack_eliciting_sent_since_receipt = True
        if served and len(self._streams_queue) > 1:  # streams that were served go to the end
            waiting = [stream for stream in self._streams_queue if stream not in served]
            self._streams_queue = waiting + list(served)
        flight = self._seal(plan, prefix, keys, space, now)
        if is_end_left:
            flight += super().datagrams_to_send(now)
        return flight

    def _seal(
        self, plan: list[tuple[bytes, list[Piece], int]], prefix: bytes, keys: Any, space: Any, now: float
    ) -> list[tuple[bytes, Any]]:
        """Encrypt the planned frames as packets, and record these as sent."""
        control = self._loss._cc
        is_model = type(control) is BandwidthModel
        encrypt, iv = keys.aead._aead.encrypt, keys.aead._iv
        overhead = len(prefix) + NUMBER_BYTES + TAG_BYTES
        sent_packets = space.sent_packets
        number = first_number = self._packet_number
        bodies = []
        in_flight = 0
        for content, pieces, acks_up_to in plan:
            header = prefix + (number & 0xFFFF).to_bytes(NUMBER_BYTES, "big")
            bodies.append(encrypt((iv ^ number).to_bytes(12, "big"), content, header))
            size = overhead + len(content)
            # Like QuicPacketRecovery.on_packet_sent, for a whole flight. Any: has the interface of aioquic's
            # record.
            sent: Any = SentPacket(number, now, size, pieces, space, acks_up_to)
            sent_packets[number] = sent
            number += 1
            if pieces:
                if is_model:
                    in_flight += size
                else:
                    control.on_packet_sent(packet=sent)
        control.bytes_in_flight += in_flight
        self._packet_number = number
        space.largest_sent_packet = number - 1
        return _protect(prefix, first_number, bodies, keys.hp, self._network_paths[0])

    def _ack(self, space: Any, now: float) -> bytes:
        delay = int((now - space.largest_received_time) * 1e6) >> self._local_ack_delay_exponent
        space.ack_at, self._rides_at = None, inf
        ranges = space.ack_queue._RangeSet__ranges
        if len(ranges) == 1:
            (only,) = ranges
            largest = only.stop - 1
            return b"\2%b%b\0%b" % (_varint(largest), _varint(delay), _varint(largest - only.start))
        buffer = Buffer(capacity=ACK_ROOM_BYTES)
        buffer.push_uint_var(2)
        push_ack_frame(buffer, space.ack_queue, delay, ACK_ROOM_BYTES - 1)
        return buffer.data

    def _cut(self, stream: Any, room: int, capacity: int, most: int) -> list[tuple[bytes, Piece]]:
        """Take the next STREAM frames out of a stream, at most ``most``; none if flow control forbids it.

        The first one has ``room`` bytes, the others ``capacity``.
        """
        sender = stream.sender
        ranges = sender._pending._RangeSet__ranges
        pending = ranges[0]
        start = pending.start
        credit = sender.highest_offset + self._remote_max_data - self._remote_max_data_used
        limit = min(pending.stop, stream.max_stream_data_remote, credit)
        if limit <= start:
            return []
        stream_id = _varint(stream.stream_id)
        base, last = sender._buffer_start, sender._buffer_fin
        cut: list[tuple[bytes, Piece]] = []
        is_end = False
        with memoryview(sender._buffer) as buffer:
            while start < limit and len(cut) < most:
                where = stream_id + _varint(start) if start else stream_id
                stop = start + room - len(where) - 3
                if stop > limit:
                    stop = limit
                is_end = stop == last
                kind = 0x0E if start else 0x0A
                head = b"%c%b%b" % (kind | is_end, where, (stop - start | 0x4000).to_bytes(2, "big"))
                frame = b"".join((head, buffer[start - base : stop - base]))
                cut.append((frame, (sender, start, stop, is_end)))
                start, room = stop, capacity
        if start == pending.stop:
            del ranges[0]
        else:
            ranges[0] = range(start, pending.stop)
        if is_end:
            sender._pending_eof = False
        if start > sender.highest_offset:
            self._remote_max_data_used += start - sender.highest_offset
            sender.highest_offset = start
        return cut


def _protect(
    prefix: bytes, number: int, bodies: list[bytes], protection: Any, path: QuicNetworkPath
) -> list[tuple[bytes, Any]]:
    """Add protected headers to the encrypted ``bodies``, with packet numbers from ``number`` on."""
    sample = slice(4 - NUMBER_BYTES, 4 - NUMBER_BYTES + MASK_BYTES)
    masks = header_masks(protection, [body[sample] for body in bodies])
    first, cid = prefix[0], prefix[1:]
    address = path.addr
    flight = []
    at = size = 0
    for body in bodies:
        high, low = number >> 8 & 0xFF, number & 0xFF
        datagram = b"%c%b%c%c%b" % (
            first ^ (masks[at] & 0x1F),
            cid,
            high ^ masks[at + 1],
            low ^ masks[at + 2],
            body,
        )
        at += MASK_BYTES
        number += 1
        size += len(datagram)
        flight.append((datagram, address))
    path.bytes_sent += size
    return flight
