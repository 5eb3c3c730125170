"""Moves the bytes between one QUIC stream and one local socket, each way at the pace of its reader."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from kukuri_sidecar.net.connection import Connection
from kukuri_sidecar.net.local_socket import LocalSocket
from kukuri_sidecar.node.streams.ends import End
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.streams import Code

READ_BYTES = 256 << 10
WINDOW_BYTES = 256 << 10  # A stream that has moved this much asks for a wider window.
WIDER_BYTES = 704 << 10  # Both together stay below the limit of a stream's backlog.
WIDE_STREAMS = 8  # So many have it at a time, which bounds the memory.
UNSENT_BYTES = 8 << 20  # All streams share this for what their peers have not acknowledged.


class Budget:
    """What all streams share."""

    def __init__(self) -> None:
        self.streams = self.wide_streams = self.aside_bytes = 0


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
        self._is_started = self._is_wide = False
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
        before, taken = len(unread), 0
        unread += data
        if local and self._is_started and not self._is_written:
            try:
                if self._greeting:
                    self._greeting = self._greeting[local.write(self._greeting) :]
                if unread and not self._greeting:
                    taken = local.write(unread)
                if self._has_end and taken == len(unread) and not self._greeting:
                    local.end_writing()
                    self._is_written = True
            except OSError:
                # The program has gone, but may have answered first. Reading finds out how it has ended.
                hub.connection.stop_receiving(self.stream_id, Code.ABORTED)
                taken, self._is_written = len(unread), True
            local.on_writable(
                self._write if not self._is_written and (self._greeting or taken < len(unread)) else None
            )
        del unread[:taken]
        if len(unread) != before:
            hub.unread(len(unread) - before)
        if taken:
            hub.connection.consume(self.stream_id, taken)
            self._widen()
        if self._is_written:
            self.progressed()

    # --- to the peer ---------------------------------------------------------------------------------------

    def progressed(self) -> None:
        """Read on if the peer keeps up, and end when all is done."""
        hub, local = self._hub, self.local
        if self.is_over or not (hub and local and self._is_started):
            return
        backlog = hub.connection.backlog(self.stream_id)
        may_read = not self._is_read and 4 * backlog <= 3 * self._most_unsent()
        local.on_readable(self._read if may_read else None)
        if self._is_read and self._is_written and not backlog:
            self._finish(None)
        elif backlog and not may_read:
            hub.await_progress(self)

    def _read(self) -> None:
        hub, local = self._hub, self.local
        if not (hub and local):
            return
        if (room := self._most_unsent() - hub.connection.backlog(self.stream_id)) > 0:
            try:
                data = local.read(min(room, READ_BYTES))
            except OSError:
                self.abort(Code.ABORTED)
                return
            if data is not None:
                self._is_read, self.bytes_out = not data, self.bytes_out + len(data)
                hub.connection.send(self.stream_id, data, end=not data)
                self._widen()
        self.progressed()

    def _most_unsent(self) -> int:
        return (
            WINDOW_BYTES + WIDER_BYTES
            if self._is_wide
            else min(WINDOW_BYTES, UNSENT_BYTES // self._budget.streams)
        )

    def _widen(self) -> None:
        is_busy = not self._is_wide and self.bytes_in + self.bytes_out >= WINDOW_BYTES
        if is_busy and self._hub and self._budget.wide_streams < WIDE_STREAMS:
            self._is_wide = True
            self._budget.wide_streams += 1
            self._hub.connection.widen(self.stream_id, WIDER_BYTES)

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
        self._budget.wide_streams -= self._is_wide
        if self.local:
            self.local.close(is_clean=code is None)
        if self._hub:
            self._hub.unread(-len(self._unread))
            self._hub.connection.consume(self.stream_id, len(self._unread))
            self._hub.forget(self)
        self._unread = bytearray()
        self._ended(self, code)
