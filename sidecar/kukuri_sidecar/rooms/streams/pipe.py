"""Moves the bytes between one QUIC stream and one local socket, each way at the pace of its reader."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

import anyio

from kukuri_sidecar.net.connection import Connection
from kukuri_sidecar.net.local_socket import LocalSocket
from kukuri_sidecar.node.peers.bandwidth import Bandwidth
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.rooms.streams.ends import End
from kukuri_sidecar.rooms.streams.turns import Turns
from kukuri_sidecar.rooms.streams.windows import WINDOW_BYTES, Pool, Window
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.streams import Code

READ_BYTES = 256 << 10
WIDE_IN_BYTES = 20 << 20  # Credit cannot be taken back, so this has room for that of idle streams.
WIDE_OUT_BYTES = 7 << 20
UNSENT_BYTES = 8 << 20  # All streams share this for what their peers have not acknowledged.


class Budget:
    """What all streams share."""

    def __init__(self, bandwidth: Bandwidth, timer_queue: TimerQueue) -> None:
        self.streams = self.aside_bytes = 0
        self.bandwidth = bandwidth
        self.wide_in, self.wide_out = Pool(WIDE_IN_BYTES), Pool(WIDE_OUT_BYTES)
        self.up = Turns(lambda: bandwidth.up_bytes_per_s, bandwidth.up_wait_s, timer_queue)
        self.down = Turns(lambda: bandwidth.down_bytes_per_s, bandwidth.read_wait_s, timer_queue)


class Carrier(Protocol):
    """What a pipe needs of ``hub.Hub``."""

    connection: Connection

    def unread(self, change: int) -> None:
        """Count bytes that the local socket has not taken."""

    def await_progress(self, pipe: Pipe) -> None:
        """Call ``pipe.progressed`` after the next acknowledgement."""

    def forget(self, pipe: Pipe) -> None:
        """Drop a pipe that has ended."""


class Pipe:
    """It flows once it has both ``attach`` and ``start``. ``ended`` gets a fault's code, or None."""

    def __init__(
        self, end: End, peer: EndpointId, budget: Budget, ended: Callable[[Pipe, Code | None], None]
    ) -> None:
        self.end, self.peer, self.stream_id = end, peer, -1
        self.local: LocalSocket | None = None
        self.source_port: int | None = None  # Of the side that has connected, as the other side sees it.
        self.bytes_in = self.bytes_out = 0
        self.is_over = self.is_lost = False
        self._budget, self._ended = budget, ended
        self._hub: Carrier | None = None
        self._unread = bytearray()  # From the peer. Its credit goes back as the socket takes it.
        self._greeting = b""  # Ours, for the local program.
        self._stalled_bytes = 0  # What the hub counts as unread.
        self._in, self._out = Window(budget.wide_in), Window(budget.wide_out)
        self._is_started = self._is_full = False  # Full: the socket took less than we last offered.
        self._has_end = self._is_written = False  # The peer's data has ended; the socket has all of it.
        self._is_read = False  # We send no more.
        budget.streams += 1

    def attach(self, hub: Carrier, stream_id: int) -> None:
        """Take the stream."""
        self._hub, self.stream_id = hub, stream_id

    def start(self, greeting: bytes = b"") -> None:
        """Let the bytes flow, now that ``local`` is connected and both ends are admitted."""
        self._is_started, self._greeting = True, greeting
        self._write()
        self.progressed()

    # --- from the peer -------------------------------------------------------------------------------------

    def received(self, data: bytes, is_end: bool) -> None:
        """Take the peer's data."""
        self.bytes_in += len(data)
        self._has_end |= is_end
        self._write(data)

    def stopped(self) -> None:
        """Send no more, as the peer does not read on. What it sends still counts."""
        self._is_read = True
        self.progressed()

    def closed(self, *, is_by_peer: bool, is_lost: bool) -> None:
        """Handle the end of the connection. The socket still gets the data, if that is complete."""
        if is_by_peer and self._has_end:
            self.stopped()
        else:
            self.is_lost = is_lost
            self.abort(Code.CUT)

    def _write(self, data: bytes = b"") -> None:
        hub, local, unread = self._hub, self.local, self._unread
        if self.is_over or hub is None:
            return
        turns, taken = self._budget.down, 0
        unread += data
        if local and self._is_started and not self._is_written:
            try:
                if self._greeting:
                    self._greeting = self._greeting[local.write(self._greeting) :]
                if unread and not self._greeting and (most := turns.allow(len(unread), self._write)):
                    taken = local.write(unread if most == len(unread) else unread[:most])
                    self._is_full = taken < most
                    if taken == most < len(unread):
                        turns.wait(self._write)
                if self._has_end and taken == len(unread) and not self._greeting:
                    local.end_writing()
                    self._is_written = True
            except OSError:
                # The program has gone, but may have answered first. Reading finds out how it has ended.
                hub.connection.stop_receiving(self.stream_id, Code.ABORTED)
                self._is_written = True
                if not taken:  # Otherwise it has all the data, and only the end has failed.
                    self._discard(hub.connection)
            needs_room = self._greeting or (taken < len(unread) and self._write not in turns.waiting)
            local.on_writable(self._write if needs_room and not self._is_written else None)
        del unread[:taken]
        # What waits only for the cap must fill the connection's window, or more streams would get more.
        stalled = len(unread) if self._is_full or not turns.cap() else 0
        if stalled != self._stalled_bytes:
            hub.unread(stalled - self._stalled_bytes)
            self._stalled_bytes = stalled
        if taken:
            self._give_credit(hub.connection, taken)
        if self._is_written:
            self.progressed()

    def _give_credit(self, connection: Connection, taken: int) -> None:
        window, bandwidth, credit = self._in, self._budget.bandwidth, 0
        if self._has_end:
            window.hold(min(window.held_bytes, len(self._unread)))
        else:
            window.moved(taken)
            share = _within(bandwidth.down_bytes_per_s, window.share_bytes(connection.rtt_s), connection)
            # A window shrinks only by the credit that we do not give back.
            if change := max(share - window.held_bytes, -taken):
                window.hold(window.held_bytes + change)
                connection.widen(self.stream_id, window.held_bytes)
            credit = taken + change
        if bandwidth.is_down_capped:
            bandwidth.note_read(taken, credit, anyio.current_time())
        connection.consume(self.stream_id, taken)

    def _discard(self, connection: Connection) -> None:
        """Drop the unread bytes. The cap counted their arrival, and as a read they would hold up others."""
        connection.consume(self.stream_id, len(self._unread))
        self._unread.clear()
        self._in.close()

    # --- to the peer ---------------------------------------------------------------------------------------

    def progressed(self) -> None:
        """Read on if the peer keeps up, and end when all is done."""
        hub, local = self._hub, self.local
        if self.is_over or not (hub and local and self._is_started):
            return
        backlog = hub.connection.backlog(self.stream_id)
        self._out.hold(min(self._out.held_bytes, max(0, backlog - self._usual_unsent())))
        most = self._most_unsent(hub.connection)
        has_room = most - backlog >= min(most // 4, READ_BYTES)
        may_read = has_room and not self._is_read and self._read not in self._budget.up.waiting
        local.on_readable(self._read if may_read else None)
        if self._is_read and self._is_written and not backlog:
            self._finish(None)
        elif self._out.held_bytes or (backlog and not may_read):
            hub.await_progress(self)

    def _read(self) -> None:
        hub, local = self._hub, self.local
        if not (hub and local):
            return
        backlog = hub.connection.backlog(self.stream_id)
        room = 0 if self._is_read else min(self._most_unsent(hub.connection) - backlog, READ_BYTES)
        if room > 0 and (room := self._budget.up.allow(room, self._read)):
            try:
                data = local.read(room)
            except OSError:
                self.abort(Code.ABORTED)
                return
            if data is not None:
                self._is_read, self.bytes_out = not data, self.bytes_out + len(data)
                hub.connection.send(self.stream_id, data, end=not data)
                self._budget.bandwidth.promise(len(data), anyio.current_time())
                self._out.moved(len(data))
                self._out.hold(max(0, backlog + len(data) - self._usual_unsent()))
        self.progressed()

    def _usual_unsent(self) -> int:
        return min(WINDOW_BYTES, UNSENT_BYTES // self._budget.streams)

    def _most_unsent(self, connection: Connection) -> int:
        share = min(self._out.share_bytes(connection.rtt_s), 2 * connection.congestion_window_bytes)
        return self._usual_unsent() + _within(self._budget.up.cap(), share, connection)

    # --- the end -------------------------------------------------------------------------------------------

    def abort(self, code: Code) -> None:
        """Reset both sides."""
        if self._hub and not self.is_over:
            self._hub.connection.reset(self.stream_id, code)
            self._hub.connection.stop_receiving(self.stream_id, code)
        self._finish(code)

    def _finish(self, code: Code | None) -> None:
        if self.is_over:
            return
        self.is_over = True
        self._budget.streams -= 1
        self._out.close()
        self._budget.up.waiting.pop(self._read, None)
        self._budget.down.waiting.pop(self._write, None)
        if self.local:
            self.local.close(is_clean=code is None)
        if self._hub:
            self._hub.unread(-self._stalled_bytes)
            self._discard(self._hub.connection)
            self._hub.forget(self)
        self._ended(self, code)


def _within(cap: int, share: int, connection: Connection) -> int:
    """A whole window can pass in one burst, so under a cap it is no wider than that rate needs."""
    return min(share, max(0, int(2 * cap * (connection.rtt_s or 0)) - WINDOW_BYTES)) if cap else share
