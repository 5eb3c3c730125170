"""The bidirectional streams of a connection, as objects that a task can wait on."""

from __future__ import annotations

from collections.abc import Callable

import anyio

from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.net.quic import Connection, ConnectionLost
from kukuri_sidecar.node.peers.bandwidth import SLICE_S, Bandwidth
from kukuri_sidecar.wire.blob_request import FORBIDDEN

_UNIDIRECTIONAL = 2  # RFC 9000 section 2.1: this bit of a stream id
_BY_SERVER = 1


class StreamBroken(Exception):
    """The peer has reset or stopped the stream with ``code``; None if the connection has closed."""

    def __init__(self, code: int | None) -> None:
        self.code = code


class Stream:
    """One request and its response. Unread data is bounded by flow control."""

    def __init__(self, channel: Channel, stream_id: int) -> None:
        self.connection = channel.connection
        self.id = stream_id
        self.is_ended = False  # True once the peer's last byte has arrived.
        self.is_allowed: Callable[[], bool] = lambda: True  # ``drain`` raises once this is false.
        self._channel = channel
        self._unread: list[bytes] = []
        self._turn_at: float | None = None
        self._broken: StreamBroken | None = None
        self._changed = Bell()

    @property
    def is_read(self) -> bool:
        """Whether ``receive`` has returned the peer's last byte."""
        return self.is_ended and not self._unread

    async def await_turn(self, bandwidth: Bandwidth) -> None:
        """Wait until the download cap allows the next ``receive``. A cancelled wait keeps its place."""
        if bandwidth.is_down_capped:
            if self._turn_at is None:
                self._turn_at = (now := anyio.current_time()) + bandwidth.read_wait_s(now)
            await anyio.sleep_until(self._turn_at)

    async def receive(self, bandwidth: Bandwidth | None = None) -> bytes:
        """Return what has arrived, or nothing at the end. Raises StreamBroken.

        If ``bandwidth`` has a download cap, return only one turn's bytes; call ``await_turn`` first.
        """
        while not (self._unread or self.is_ended):
            await self._wait()
        data, self._unread = b"".join(self._unread), []
        if bandwidth and bandwidth.is_down_capped:
            most, now = int(SLICE_S * bandwidth.down_bytes_per_s), anyio.current_time()
            if len(data) > most:
                data, self._unread = data[:most], [data[most:]]
            bandwidth.note_read(len(data), 0 if self.is_ended else len(data), now)
            self._turn_at = now + bandwidth.read_wait_s(now)
        self.connection.consume(self.id, len(data))
        return data

    async def receive_all(self, most: int) -> bytes:
        """Return the rest of the stream, but stop as soon as that is more than ``most`` bytes."""
        data = bytearray()
        while len(data) <= most and (more := await self.receive()):
            data += more
        return bytes(data)

    async def drain(self, most: int, patience_s: float) -> None:
        """Wait until at most ``most`` sent bytes lack their ACK. Raises StreamBroken or TimeoutError."""
        while self.is_allowed() and (backlog := self.connection.backlog(self.id)) > most:
            with anyio.fail_after(patience_s):
                while self.connection.backlog(self.id) >= backlog:
                    await self._wait()
        if self._broken or self.connection.is_closed or not self.is_allowed():
            raise self._broken or StreamBroken(None)

    def close(self) -> None:
        """Stop receiving, and return the credit of unread data."""
        self._channel.streams.pop(self.id, None)
        if not self.connection.is_closed:
            self.connection.consume(self.id, sum(map(len, self._unread)))
            self.connection.stop_receiving(self.id, 0)

    def arrived(self, data: bytes, *, end: bool) -> None:
        """Keep received data for the reader."""
        if data:
            self._unread.append(data)
        self.is_ended = end
        self.wake()

    def fail(self, code: int | None) -> None:
        """Make waiting raise StreamBroken."""
        self._broken = self._broken or StreamBroken(code)
        self.wake()

    def wake(self) -> None:
        """Let a waiting task look again."""
        self._changed.ring()

    async def _wait(self) -> None:
        if self._broken:
            raise self._broken
        await self._changed.next()


class Channel:
    """Passes a connection's events to its streams. Only the side that dialled may open streams."""

    def __init__(self, connection: Connection, on_stream: Callable[[Stream], object] | None = None) -> None:
        self.connection = connection
        self.streams: dict[int, Stream] = {}
        self._on_stream = on_stream

    def request(self, data: bytes) -> Stream:
        """Send a whole request on a new stream. Raises LimitReached at the peer's limit on streams."""
        stream_id = self.connection.open_bi()
        self.connection.send(stream_id, data, end=True)
        stream = self.streams[stream_id] = Stream(self, stream_id)
        return stream

    def stream_data(self, connection: Connection, stream_id: int, data: bytes, end: bool) -> None:
        """Pass data on, and announce a new stream."""
        stream = self.streams.get(stream_id)
        if stream is None and self._on_stream and not stream_id & (_UNIDIRECTIONAL | _BY_SERVER):
            stream = self.streams[stream_id] = Stream(self, stream_id)
            self._on_stream(stream)
        if stream:
            stream.arrived(data, end=end)
        else:
            connection.consume(stream_id, len(data))
            connection.stop_receiving(stream_id, FORBIDDEN)

    def stream_reset(self, connection: Connection, stream_id: int, code: int) -> None:
        """Break the stream."""
        if stream := self.streams.get(stream_id):
            stream.fail(code)

    def stream_stopped(self, connection: Connection, stream_id: int, code: int) -> None:
        """Break a response. A request that is stopped still gets its response or reset."""
        if self._on_stream:
            self.stream_reset(connection, stream_id, code)

    def progressed(self, connection: Connection) -> None:
        """Wake the senders of responses."""
        for stream in self.streams.values() if self._on_stream else ():
            stream.wake()

    def closed(self, connection: Connection, reason: ConnectionLost) -> None:
        """Break all streams."""
        for stream in self.streams.values():
            stream.fail(None)
