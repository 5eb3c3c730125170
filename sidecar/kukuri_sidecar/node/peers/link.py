"""One gossip connection, with one unidirectional stream per header and direction.

A stream's header is a topic id or the name of another protocol. This module splits streams into frames and
limits the queues; the stream's handler interprets the frames.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Container, Sequence
from functools import partial
from math import inf
from typing import NamedTuple, Protocol

import anyio
from msgspec import Struct, field

from kukuri_sidecar.errors import DecodeError, LimitReached
from kukuri_sidecar.net.quic import Connection, ConnectionLost
from kukuri_sidecar.net.soon import loop_time
from kukuri_sidecar.node.peers.bandwidth import Bandwidth
from kukuri_sidecar.node.peers.held_payloads import HeldPayload, HeldPayloads, Receipt
from kukuri_sidecar.node.peers.receive_rate_limit import CREDIT_INTERVAL_S, ReceiveRateLimit
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.proto.send_window import SendWindow
from kukuri_sidecar.wire.capabilities import Capability
from kukuri_sidecar.wire.gossip_messages import (
    LENGTH_BYTES,
    MIN_MAX_MESSAGE_BYTES,
    FrameReader,
    SkippedFrame,
    stream_header,
)
from kukuri_sidecar.wire.ids import EndpointId, MessageId, TopicId

# Per-connection limit on queued and unacknowledged bytes. Above it, we drop new payloads for that peer.
MAX_BACKLOG_BYTES = 512 * 1024
# We buffer up to this many frames from a throttled peer. The peer keeps sending until its flow control credit
# runs out, and the buffer must hold those frames.
MAX_EARLY_FRAMES = 16_384
# A burst of received frames is handled in portions, and yields to the event loop after ``TURN_S``.
PORTION_FRAMES = 32
PORTION_BYTES = 16 * 1024
TURN_S = 0.002
BAD_FRAME_CODE = 1
# iroh-gossip closes connections with this reason phrase and error code 0.
CLOSE_GOODBYE = "close from disconnect"


class Traffic(Struct):
    """Total stream bytes sent and received on all gossip connections since the node started."""

    bytes_in: int = 0
    bytes_out: int = 0
    slowed: int = 0  # Counts how often we delayed a peer's flow control credit.


class Frame(Struct, frozen=True):
    """An encoded frame, which can be queued on several links.

    ``is_last`` ends the stream. ``passed_on`` is (message id, hop count) of a forwarded payload.
    """

    topic_id: TopicId
    data: bytes
    is_payload: bool = False
    is_last: bool = False
    passed_on: tuple[MessageId, int] | None = None
    receipts: Sequence[Receipt] = ()


class FrameHandler(Protocol):
    """The part of ``protocols.StreamHandler`` that a link calls; the methods are documented there."""

    def frames(self, link: Link, header: TopicId, bodies: list[bytes]) -> None: ...  # noqa: D102

    def skipped(self, link: Link, header: TopicId, frames: Sequence[SkippedFrame]) -> None: ...  # noqa: D102

    def withheld(self, link: Link, payloads: Sequence[HeldPayload]) -> None: ...  # noqa: D102


class LinkOwner(Protocol):
    """What all links share, and the callbacks through which they report changes of state."""

    traffic: Traffic
    bandwidth: Bandwidth
    timer_queue: TimerQueue

    def handler(self, header: TopicId | None) -> FrameHandler:
        """Return the protocol of the streams that begin with ``header``."""

    def max_frame_bytes(self, header: TopicId) -> int:
        """Return the size above which a frame of the stream is skipped."""

    def await_turn(self, link: Link) -> None:
        """Schedule ``link.release`` to run when the upload rate limit allows the link to send."""

    def link_quiet(self, link: Link) -> None:
        """Called when the peer has ended its last stream."""

    def link_slow(self, link: Link) -> None:
        """Called when the link's send backlog has become full."""

    def link_progressed(self, link: Link) -> None:
        """Called when the peer acknowledges stream data, so the link's send backlog may have shrunk."""

    def link_closed(self, link: Link, reason: ConnectionLost) -> None:
        """Called exactly once, when the link's QUIC connection has closed."""


class _Outgoing(Struct):
    stream_id: int
    written: int = 0
    kept_until: int = 0  # The stream does not end before this offset is acknowledged.


class _FrameBatch(Struct):
    frames: list[bytes] = field(default_factory=list)
    receipts: list[Receipt] = field(default_factory=list)
    is_last: bool = False


class _Portion(NamedTuple):
    """A batch of frames from one read of a stream.

    Only the last batch of a read sets ``size`` (the bytes read) and ``end`` (whether the stream ended).
    """

    stream_id: int
    topic_id: TopicId | None
    bodies: list[bytes]
    size: int = 0
    end: bool = False


def _max_frame_bytes(raised: dict[TopicId, int], owner: LinkOwner, header: TopicId) -> int:
    return raised.get(header) or owner.max_frame_bytes(header)


class Link:
    """Sends and receives frames on one QUIC connection. Runs on the event loop and never blocks."""

    def __init__(self, connection: Connection, owner: LinkOwner, intake: ReceiveRateLimit) -> None:
        self.connection = connection
        self.peer: EndpointId = connection.peer
        # True once we have ended our streams. We close the connection when all our data is acknowledged.
        self.is_finishing = False
        self.capabilities: Capability | None = None  # What the peer has announced on this connection.
        self.slow_since: float | None = None
        self.heard_at = anyio.current_time()  # Monotonic time at which stream data last arrived.
        # True while the peer exceeds its rate limit; its frames are then buffered in ``_early``.
        self.is_too_fast = False
        self._early: deque[_Portion] = deque()
        self.early_frames = 0
        # True if the peer closed the connection while received frames were still buffered.
        self._has_left = False
        self.dropped = 0
        self.bulk_bytes = 0  # Further room in the backlog, so that a transfer does not take that of payloads.
        self._owner = owner
        self.frame_limits: dict[TopicId, int] = {}  # By header, where this peer may exceed the usual limit.
        self._max_frame_bytes = partial(_max_frame_bytes, self.frame_limits, owner)
        self.intake = intake
        self.held = HeldPayloads(owner.bandwidth.counters)
        self._bandwidth = owner.bandwidth
        self._window = SendWindow()
        # The (stream id, end offset) of the write whose acknowledgement delay is being measured. The send
        # window adapts to that delay.
        self._watched: tuple[int, int] | None = None
        self._readers: dict[int, FrameReader] = {}
        self._read_at: dict[int, float] = {}  # When data last arrived on each stream.
        self._outgoing: dict[TopicId, _Outgoing] = {}
        self._ending: dict[TopicId, None] = {}  # These streams would have ended, but for ``keep_stream``.
        self._batches: dict[TopicId, _FrameBatch] = {}
        # Sent messages that await a QUIC ACK, as (stream id, end offset of the write, receipt to update).
        self._unacked: list[tuple[int, int, Receipt]] = []
        # Limit on queued and unacknowledged bytes. ``_write`` adds room for one message of maximum size, so
        # that a single large message cannot exceed the limit.
        self._max_backlog_bytes = MAX_BACKLOG_BYTES
        # Cached count of unacknowledged bytes, refreshed when we queue the first frame after a flush.
        self._backlog_bytes = 0
        self._room_bytes = MAX_BACKLOG_BYTES  # Bytes that may still be queued before payloads are dropped.
        # Bytes left in the send window; ``inf`` means no limit. While the value is negative, payloads wait.
        self._window_bytes: float = inf

    # --- queueing and sending frames -------------------------------------------------------------------

    def queue(self, item: Frame) -> None:
        """Queue one frame for the next ``flush``.

        When bandwidth is short, control frames go first, then payloads that we published, then forwarded
        payloads. When the backlog is full, a new payload may be dropped.
        """
        topic_id, frame, passed_on, receipts = item.topic_id, item.data, item.passed_on, item.receipts
        if not self._batches:
            self._measure_backlog()
        if item.is_payload:
            is_full = self.slow_since is not None or self._room_bytes < 0
            if is_full and (passed_on or not self.held.make_room(len(frame))):
                self.dropped += 1
                return
            if self.held.size or self._window_bytes < 0:
                self._room_bytes -= len(frame)
                self.held.add(HeldPayload(topic_id, frame, receipts, anyio.current_time(), passed_on))
                if self._bandwidth.is_up_capped:
                    self._owner.await_turn(self)
                return
        elif item.is_last:
            self._put_held(topic_id)
        self._put(topic_id, frame, receipts, is_last=item.is_last)

    def write(self, header: TopicId, body: bytes, *, is_payload: bool = False) -> bool:
        """Send one frame at once; return False if the connection is closed or its send queue is full."""
        if self.connection.is_closed:
            return False
        now = anyio.current_time()
        self.flush(now)  # Only this frame must be able to increase ``dropped`` below.
        dropped = self.dropped
        self.queue(Frame(header, len(body).to_bytes(LENGTH_BYTES) + body, is_payload))
        self.flush(now)
        return self.dropped == dropped

    def release(self, now: float, most: float = inf) -> int:
        """Send up to ``most`` payloads that were waiting for bandwidth; return the number sent."""
        released = 0
        if not self._batches:
            self._measure_backlog()
        while released < most and self.held.size:
            if self._bandwidth.up_wait_s(now):
                self._owner.await_turn(self)
                break
            if self._window_bytes < 0:
                break
            payload = self.held.take(now)
            if payload is None:
                break
            self._put(payload.topic_id, payload.frame, payload.receipts, is_last=False)
            released += 1
        self.flush(now)
        if self.held.dropped:
            dropped, self.held.dropped = self.held.dropped, []
            self._owner.handler(None).withheld(self, dropped)
        return released

    def flush(self, now: float) -> None:
        """Write the queued frames, with one write per topic.

        We write a new stream's header together with its first frame. The header must not be delayed, because
        a Rust iroh node stops reading all other streams until the header arrives.
        """
        window = self._window
        if now >= window.late_at:
            window.hold()
        batches, self._batches = self._batches, {}
        for topic_id, batch in batches.items():
            written = self._write(topic_id, batch)
            if written and now >= window.watch_at:
                outgoing, size = written
                self._watched = (outgoing.stream_id, outgoing.written)
                window.wrote(size, self._backlog_bytes, now)
        if not batches and not self.held.size:
            return
        if self._room_bytes >= 0:  # The backlog stayed within its limit, so the peer is keeping up.
            self.slow_since = None
        else:
            self._judge_speed(now)

    def finish(self) -> None:
        """End all our streams. The connection will be closed once the peer has acknowledged all data."""
        for topic_id in self.held.topics():
            self._put_held(topic_id)
        self.flush(anyio.current_time())
        for outgoing in self._outgoing.values():
            self.connection.send(outgoing.stream_id, b"", end=True)
        self._outgoing.clear()
        self._ending.clear()
        self.is_finishing = True

    def finish_topic(self, topic_id: TopicId) -> None:
        """End our stream for a topic, unless it is the last, as a peer may close a connection without any."""
        if self.held.size:
            self._put_held(topic_id)
            self.flush(anyio.current_time())
        self._end_stream(topic_id)

    def keep_stream(self, header: TopicId) -> None:
        """Put off the stream's end until the peer has what is written so far, or the next could overtake it.

        The caller must close the connection if ``kept_progress`` stands still.
        """
        if outgoing := self._outgoing.get(header):
            outgoing.kept_until = outgoing.written

    def kept_progress(self, header: TopicId) -> int | None:
        """Return how much of a kept stream is acknowledged; None once nothing keeps it."""
        outgoing = self._outgoing.get(header)
        if outgoing is None or not outgoing.kept_until:
            return None
        acked = self.connection.acked(outgoing.stream_id)
        return acked if acked < outgoing.kept_until else None

    def _end_stream(self, topic_id: TopicId) -> None:
        if self.kept_progress(topic_id) is not None:
            self._ending[topic_id] = None
            return
        self._ending.pop(topic_id, None)
        if len(self._outgoing) > 1 and (outgoing := self._outgoing.pop(topic_id, None)):
            self.connection.send(outgoing.stream_id, b"", end=True)

    def awaits_ack(self, header: TopicId) -> bool:
        """Return whether the peer has yet to acknowledge some of our stream with this header."""
        outgoing = self._outgoing.get(header)
        return outgoing is not None and self.connection.acked(outgoing.stream_id) < outgoing.written

    @property
    def backlog_bytes(self) -> int:
        """The bytes that wait to be sent or acknowledged."""
        return self.connection.backlog() + self.held.size

    @property
    def is_behind(self) -> bool:
        """Return whether this link is congested, so that the application should publish more slowly."""
        if self.slow_since is not None or (self._batches and self._room_bytes < 0):
            return True
        if not self.held.size:
            return False
        return self.backlog_bytes > self._max_backlog_bytes or self.held.is_late(
            anyio.current_time(), self.connection.rtt_s
        )

    def _measure_backlog(self) -> None:
        self._backlog_bytes = backlog = self.connection.backlog()
        self._room_bytes = self._max_backlog_bytes - backlog - self.held.size
        self._window_bytes = inf
        if self._window.limit < inf and self._bandwidth.is_adaptive:
            self._window_bytes = max(self._window.limit - backlog, self.connection.sendable_bytes())
        if self._bandwidth.is_up_capped and self._bandwidth.up_wait_s(anyio.current_time()):
            self._window_bytes = -inf

    def _put(self, topic_id: TopicId, frame: bytes, receipts: Sequence[Receipt], *, is_last: bool) -> None:
        self.is_finishing = False
        self._room_bytes -= len(frame)
        self._window_bytes -= len(frame)
        if self._bandwidth.is_up_capped:
            self._bandwidth.promise(len(frame), anyio.current_time())
        batch = self._batches.setdefault(topic_id, _FrameBatch())
        batch.frames.append(frame)
        batch.is_last = is_last
        batch.receipts += receipts

    def _put_held(self, topic_id: TopicId) -> None:
        """Before a topic's stream ends, flush the locally published payloads that wait for bandwidth."""
        for payload in self.held.take_topic(topic_id):
            self._put(topic_id, payload.frame, payload.receipts, is_last=False)

    def _write(self, topic_id: TopicId, batch: _FrameBatch) -> tuple[_Outgoing, int] | None:
        """Write a batch and return (stream, bytes written), or None if the batch had to be dropped."""
        data = b"".join(batch.frames)
        outgoing = self._outgoing.get(topic_id)
        ends = batch.is_last and self.kept_progress(topic_id) is None
        try:
            if outgoing is None:
                outgoing = _Outgoing(self.connection.open_uni())
                data = stream_header(topic_id) + data
            self.connection.send(outgoing.stream_id, data, end=ends)
        except LimitReached:  # The connection has reached its limit on streams or on buffered data.
            self.dropped += len(batch.frames)
            return None
        outgoing.written += len(data)
        self._owner.traffic.bytes_out += len(data)
        self._outgoing[topic_id] = outgoing
        most = MAX_BACKLOG_BYTES + self.bulk_bytes + self._max_frame_bytes(topic_id)
        self._max_backlog_bytes = max(self._max_backlog_bytes, most)
        if batch.receipts and not self._unacked:
            self.connection.hasten_ack()
        for receipt in batch.receipts:
            if receipt.note_sent(self.peer):
                self._unacked.append((outgoing.stream_id, outgoing.written, receipt))
        if ends:
            del self._outgoing[topic_id]
        if batch.is_last and not ends:
            self._ending[topic_id] = None
        elif self._ending:  # The stream has ended, or is in use again.
            self._ending.pop(topic_id, None)
        return outgoing, len(data)

    def _judge_speed(self, now: float) -> None:
        if self.backlog_bytes <= self._max_backlog_bytes:
            self.slow_since = None
        elif self.slow_since is None:
            self.slow_since = now
            self._owner.link_slow(self)

    # --- receiving frames and handling QUIC events -----------------------------------------------------

    def stream_data(self, connection: Connection, stream_id: int, data: bytes, end: bool) -> None:
        """Split ``data`` into frames and pass them on, or buffer them if the peer exceeds its rate."""
        self.heard_at = self._read_at[stream_id] = now = loop_time()
        self._owner.traffic.bytes_in += len(data)
        reader = self._readers.get(stream_id)
        if reader is None:
            reader = self._readers[stream_id] = FrameReader(MIN_MAX_MESSAGE_BYTES, self._max_frame_bytes)
        try:
            bodies = reader.feed(data)
        except DecodeError:
            bodies = []
        first = size = 0
        for last, body in enumerate(bodies[:-1], 1):
            size += len(body)
            if size >= PORTION_BYTES or last - first >= min(PORTION_FRAMES, self.intake.portion):
                self._early.append(_Portion(stream_id, reader.topic_id, bodies[first:last]))
                first, size = last, 0
        self._early.append(_Portion(stream_id, reader.topic_id, bodies[first:], len(data), end))
        self.early_frames += len(bodies)
        while self.early_frames > MAX_EARLY_FRAMES:
            self._take_early(now)
        self.read(now)
        if reader.skipped and reader.topic_id is not None:
            self._owner.handler(reader.topic_id).skipped(self, reader.topic_id, reader.skipped)
        if reader.failure:
            # Close the whole connection: after STOP_SENDING on one stream, an iroh-gossip peer would stop
            # sending on all streams.
            connection.close(BAD_FRAME_CODE, f"bad frame: {reader.failure.reason}")

    def read(self, now: float) -> None:
        """Pass buffered frames on, for one turn and as far as the peer's rate limit allows."""
        while self._early and (self._has_left or not self.is_too_fast):
            self._take_early(now)
            if self._early and anyio.current_time() > now + TURN_S:
                self._read_later()
                return

    def _read_later(self) -> None:
        self._owner.timer_queue.set(("read", self), anyio.current_time(), self.read)

    def _hold_credit(self, wait_s: float) -> None:
        self._owner.traffic.slowed += 1
        at = anyio.current_time() + min(wait_s, CREDIT_INTERVAL_S)
        self._owner.timer_queue.set(("credit", self), at, self.return_credit)

    def _take_early(self, now: float) -> None:
        portion = self._early.popleft()
        self.early_frames -= len(portion.bodies)
        self._hand_over(portion, now)

    def _hand_over(self, portion: _Portion, now: float) -> None:
        """Deliver received frames, and grant new flow control credit unless a rate limit is exceeded."""
        stream_id, topic_id, bodies, size, end = portion
        cap_s = self._bandwidth.down_wait_s(now)
        wait_s = self.intake.take(now, stream_id, len(bodies), size, cap_s)
        # Do not blame the peer for a wait that our own download cap causes.
        self.is_too_fast = wait_s > cap_s
        if wait_s and not self._has_left:
            self._hold_credit(wait_s)
        else:
            self.connection.consume(stream_id, size)
        if bodies and topic_id is not None:
            self._owner.handler(topic_id).frames(self, topic_id, bodies)
        if end:
            self._ended(stream_id)

    def return_credit(self, now: float) -> None:
        """Process buffered frames and grant flow control credit, within our rate limit for the peer."""
        cap_s = self._bandwidth.down_wait_s(now)
        credit, wait_s = self.intake.release(now, cap_s)
        for stream_id, size in credit.items():
            self.connection.consume(stream_id, size)
        debt_s = self.intake.debt_s(now)
        self.is_too_fast = debt_s > cap_s
        if wait_s or self.is_too_fast:
            self._hold_credit(max(wait_s, debt_s))
        self.read(now)

    def stream_reset(self, connection: Connection, stream_id: int, code: int) -> None:
        """Forget a stream that the peer has reset."""
        self._early = deque(portion for portion in self._early if portion.stream_id != stream_id)
        self.early_frames = sum(len(portion.bodies) for portion in self._early)
        self._ended(stream_id)

    def stream_stopped(self, connection: Connection, stream_id: int, code: int) -> None:
        """Handle STOP_SENDING by dropping the stream. The topic's next message opens a new stream."""
        acked = connection.acked(stream_id)
        # The rest of this stream will never be acknowledged, so stop waiting for it.
        self._unacked = [
            (stream, offset, receipt)
            for stream, offset, receipt in self._unacked
            if stream != stream_id or offset <= acked
        ]
        if self._watched is not None and self._watched[0] == stream_id:
            self._watched = None
            self._window.forget()
        for topic_id, outgoing in self._outgoing.items():
            if outgoing.stream_id == stream_id:
                del self._outgoing[topic_id]
                return

    def progressed(self, connection: Connection) -> None:
        """Handle a QUIC ACK: update the send window and the delivery receipts, then resume sending."""
        if self._watched is not None:
            stream_id, offset = self._watched
            # We pause sending (``limit`` is 0) while the ACK for ``offset`` is overdue. Resume when that ACK
            # arrives or the backlog is empty. The second test is needed because ``acked`` returns 0 for
            # streams that ended long ago.
            if connection.acked(stream_id) >= offset or not (self._window.limit or connection.backlog()):
                self._watched = None
                self._window.acknowledged(anyio.current_time() - connection.peer_ack_delay_s)
        if self._unacked:
            waiting = []
            for entry in self._unacked:
                stream_id, offset, receipt = entry
                if connection.acked(stream_id) >= offset:
                    receipt.note_ack(self.peer)
                else:
                    waiting.append(entry)
            self._unacked = waiting
        if self.held.size:
            self.release(anyio.current_time())
        for topic_id in tuple(self._ending):
            self._end_stream(topic_id)
        if self.slow_since is not None:
            self._judge_speed(self.slow_since)
        self._owner.link_progressed(self)

    def closed(self, connection: Connection, reason: ConnectionLost) -> None:
        """Report that the connection has closed.

        We still process the buffered frames, which QUIC has acknowledged, unless we closed on a flood.
        """
        self._owner.link_closed(self, reason)
        if self._early and (reason.by_peer or not self.is_too_fast):
            self._has_left = True
            self._read_later()

    def reads(self, header: TopicId) -> bool:
        """Return whether the peer has an open stream with this header."""
        return any(reader.topic_id == header for reader in self._readers.values())

    def incoming(self, headers: Container[TopicId | None]) -> list[tuple[int, FrameReader, float]]:
        """Return (id, reader, time of the last data) of the peer's streams with these headers."""
        return [(at, one, self._read_at[at]) for at, one in self._readers.items() if one.topic_id in headers]

    @property
    def has_incoming(self) -> bool:
        """Return whether the peer has any open stream to us."""
        return bool(self._readers or self._early)

    def _ended(self, stream_id: int) -> None:
        self._read_at.pop(stream_id, None)
        reader = self._readers.pop(stream_id, None)
        if reader is not None and reader.topic_id is not None and not self._readers:
            self._owner.link_quiet(self)
