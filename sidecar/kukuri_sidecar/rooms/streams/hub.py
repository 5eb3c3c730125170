"""The streams of one connection: reads what they begin with, and passes the rest to their pipes."""

from __future__ import annotations

from collections.abc import Callable

import anyio

from kukuri_sidecar.net.connection import Connection
from kukuri_sidecar.net.quic import ConnectionLost, LossKind
from kukuri_sidecar.node.peers.leases import Leases
from kukuri_sidecar.node.timer_queue import TimerQueue
from kukuri_sidecar.rooms.streams.limits import MAX_UNREAD_BYTES
from kukuri_sidecar.rooms.streams.pipe import Budget, Pipe
from kukuri_sidecar.wire.ids import TopicId
from kukuri_sidecar.wire.streams import Code

ACKED_POLL_S = 0.01
IROH_READS_S = 1.0  # A program on iroh loses what it has not read when the connection closes.
_NOT_A_CALLERS = 3  # the bits of a stream's id that say "unidirectional" and "opened by the server"

Judge = Callable[["Hub", int, bytes], int | None]
"""Gets the bytes that a stream has begun with. Returns how many were its head, or None to wait for more.

It has by then added a pipe for the stream, or refused it.
"""


class Hub:
    """Implements ``ConnectionUser``. ``judge`` decides on the peer's streams; without it there are none."""

    def __init__(
        self,
        connection: Connection,
        budget: Budget,
        leases: Leases,
        timer_queue: TimerQueue,
        judge: Judge | None,
    ) -> None:
        self.connection = connection
        self.is_single = False  # True if the connection ends with its stream.
        self.is_refunded = False
        self.proven: set[TopicId] = set()  # The rooms of which the listener has proved to be a member.
        self._budget, self._leases, self._timer_queue, self._judge = budget, leases, timer_queue, judge
        self._pipes: dict[int, Pipe] = {}
        self._heads: dict[int, tuple[bytes, Judge]] = {}
        self._waiting: dict[Pipe, None] = {}
        self._unread_bytes = self._aside_bytes = self._next_id = 0

    def add(self, pipe: Pipe, stream_id: int, judge: Judge | None = None) -> None:
        """Give a stream its pipe. With ``judge``, the peer's data has a head."""
        self._pipes[stream_id] = pipe
        pipe.attach(self, stream_id)
        if judge:
            self._heads[stream_id] = b"", judge
        self._leases.hold(self.connection.peer, self, self.connection.alpn)

    def refuse(self, stream_id: int, code: Code) -> None:
        """Reset a stream."""
        if pipe := self._pipes.get(stream_id):
            pipe.abort(code)
        else:
            self.connection.reset(stream_id, code)
            self.connection.stop_receiving(stream_id, code)

    # --- for the pipes -------------------------------------------------------------------------------------

    def unread(self, change: int) -> None:
        """Keep slow readers from using up the connection's window, as far as the memory allows."""
        budget, self._unread_bytes = self._budget, self._unread_bytes + change
        aside = min(self._unread_bytes, self._aside_bytes + MAX_UNREAD_BYTES - budget.aside_bytes)
        if aside != self._aside_bytes:
            budget.aside_bytes += aside - self._aside_bytes
            self._aside_bytes = aside
            self.connection.set_aside(aside)

    def await_progress(self, pipe: Pipe) -> None:
        """Call ``pipe.progressed`` after the next acknowledgement."""
        self._waiting[pipe] = None

    def forget(self, pipe: Pipe) -> None:
        """Drop a pipe that has ended."""
        del self._pipes[pipe.stream_id]
        self._waiting.pop(pipe, None)
        self.connection.consume(pipe.stream_id, len(self._heads.pop(pipe.stream_id, (b"",))[0]))
        if not self._pipes:
            self._leases.release(self.connection.peer, self, self.connection.alpn)
            if self.is_single:
                self._close_after(IROH_READS_S if self.connection.is_iroh else ACKED_POLL_S)

    def _close_after(self, wait_s: float) -> None:
        def close(_: float) -> None:
            if self.connection.is_waiting_for_ack and not self.connection.is_closed:
                self._close_after(ACKED_POLL_S)
            else:
                self.connection.close(0, "done")

        self._timer_queue.set(self, anyio.current_time() + wait_s, close)

    # --- the connection's events ---------------------------------------------------------------------------

    def stream_data(self, connection: Connection, stream_id: int, data: bytes, end: bool) -> None:
        """Read a head, or pass data on."""
        self._notice(stream_id)
        if head := self._heads.pop(stream_id, None):
            data, judge = head[0] + data, head[1]
            if (size := judge(self, stream_id, data)) is not None:
                connection.consume(stream_id, size)
                data = data[size:]
            elif end:
                self.refuse(stream_id, Code.NOT_ADMITTED)
            else:
                self._heads[stream_id] = data, judge
                return
        if pipe := self._pipes.get(stream_id):
            pipe.received(data, end)
        else:
            self.refuse(stream_id, Code.NOT_ADMITTED)  # An earlier refusal keeps its code.
            connection.consume(stream_id, len(data))

    def _notice(self, stream_id: int) -> None:
        """Have each of the peer's streams judged once. One opens all lower ones, which may stay silent."""
        if self._judge and stream_id >= self._next_id and not stream_id & _NOT_A_CALLERS:
            overtaken, self._next_id = range(self._next_id, stream_id, 4), stream_id + 4
            self._heads |= dict.fromkeys((*overtaken, stream_id), (b"", self._judge))
            for one in overtaken:
                self.stream_data(self.connection, one, b"", False)

    def stream_reset(self, connection: Connection, stream_id: int, code: int) -> None:
        """Pass a reset on. Other programs have codes of their own."""
        self._notice(stream_id)
        self._heads.pop(stream_id, None)
        is_known = not connection.is_iroh and code in list(Code)
        self.refuse(stream_id, Code(code) if is_known else Code.ABORTED)

    def stream_stopped(self, connection: Connection, stream_id: int, code: int) -> None:
        """A code of ours comes with a reset, unless the peer has already sent all its data."""
        if pipe := self._pipes.get(stream_id):
            if code and not connection.is_iroh:
                self.stream_reset(connection, stream_id, code)
            else:
                pipe.stopped()

    def progressed(self, connection: Connection) -> None:
        """Let the pipes go on that waited for room."""
        waiting, self._waiting = self._waiting, {}
        for pipe in waiting:
            pipe.progressed()

    def closed(self, connection: Connection, reason: ConnectionLost) -> None:
        """End the pipes."""
        is_lost = reason.kind not in (LossKind.LOCAL, LossKind.CLOSED)
        for pipe in list(self._pipes.values()):
            pipe.closed(is_by_peer=reason.by_peer, is_lost=is_lost)
