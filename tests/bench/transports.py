"""The endpoints that the bench compares, behind one interface: received bytes by callback, sent by stream.

`Ours` is the production endpoint (`net/quic.py`). `Wheel` is the Rust endpoint of the PyPI package `iroh`,
used as efficiently as Python can: its generated binding copies byte by byte, which is replaced by one
memmove, and callers write many messages at once, because each call costs a thread hop.
"""

import asyncio
import ctypes
import random
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Any

import anyio

ALPN = "kukuri-sidecar/bench/0"
BACKLOG_BYTES = 512 << 10  # a writer waits above it, as node/topics/gossip_link.py does
READ_BYTES = 64 << 10

Contact = tuple[str, str]  # address, id in hex
OnData = Callable[[object, bytes], None]  # stream, received bytes


class OurStream:
    """A unidirectional stream of the production endpoint, and the application object of its connection."""

    def __init__(self, on_data: OnData) -> None:
        self.connection: Any = None  # net.quic.Connection; the import is lazy, see `ours`
        self.stream_id = -1
        self._on_data = on_data
        self._room = anyio.Event()

    def put(self, data: bytes) -> None:
        self.connection.send(self.stream_id, data)

    async def write(self, data: bytes) -> None:
        self.put(data)
        if self.connection.backlog(self.stream_id) > BACKLOG_BYTES:
            self._room = anyio.Event()
            await self._room.wait()
        else:
            await anyio.lowlevel.checkpoint()

    def stream_data(self, connection: Any, stream_id: int, data: bytes, end: bool) -> None:
        connection.consume(stream_id, len(data))
        self._on_data((self, stream_id), data)

    def progressed(self, connection: Any) -> None:
        if connection.backlog(self.stream_id) < BACKLOG_BYTES // 2:
            self._room.set()

    def stream_reset(self, connection: Any, stream_id: int, code: int) -> None: ...

    def stream_stopped(self, connection: Any, stream_id: int, code: int) -> None: ...

    def closed(self, connection: Any, reason: object) -> None:
        raise RuntimeError(f"the connection ended: {reason}")


class Ours:
    """The production endpoint with configurable `limits`."""

    def __init__(self, endpoint: Any, on_data: OnData, own_id: str) -> None:
        self._endpoint = endpoint
        self._on_data = on_data
        self._id = own_id

    @property
    def contact(self) -> Contact:
        return str(self._endpoint.bound[0]), self._id

    async def dial(self, contact: Contact) -> OurStream:
        from kukuri_sidecar.wire.addr import SocketAddr
        from kukuri_sidecar.wire.ids import EndpointId

        stream = OurStream(self._on_data)
        address, _, port = contact[0].rpartition(":")
        where = SocketAddr(address, int(port))
        peer = EndpointId(bytes.fromhex(contact[1]))
        stream.connection = await self._endpoint.dial(peer, [where], ALPN, lambda _: stream, timeout_s=10)
        stream.stream_id = stream.connection.open_uni()
        return stream


@asynccontextmanager
async def ours(on_data: OnData, limits: dict[str, Any]) -> AsyncIterator[Ours]:
    from kukuri_sidecar.net.quic import QuicConfig, QuicEndpoint, QuicLimits
    from kukuri_sidecar.wire.addr import SocketAddr
    from kukuri_sidecar.wire.keys import SecretKey

    secret = SecretKey(random.SystemRandom().randbytes(32))
    config = QuicConfig(bind_v4=SocketAddr("127.0.0.1", 0), limits=QuicLimits(**limits))
    endpoint = QuicEndpoint(
        secret, config, alpns=[ALPN], accept=lambda _: OurStream(on_data), rng=random.SystemRandom()
    )
    async with anyio.create_task_group() as group:
        await group.start(endpoint.run)
        yield Ours(endpoint, on_data, bytes(secret.endpoint_id).hex())
        group.cancel_scope.cancel()


class WheelStream:
    """A unidirectional stream of the Rust endpoint.

    Data passed to `put` during a write is sent with the next write.
    """

    def __init__(self, stream: Any) -> None:
        self._stream = stream
        self._waiting: list[bytes] = []
        self._writer: asyncio.Task[None] | None = None

    def put(self, data: bytes) -> None:
        self._waiting.append(data)
        if self._writer is None:
            self._writer = asyncio.ensure_future(self._drain())

    async def write(self, data: bytes) -> None:
        await self._stream.write_all(data)

    async def _drain(self) -> None:
        while self._waiting:
            waiting, self._waiting = self._waiting, []
            await self._stream.write_all(b"".join(waiting))
        self._writer = None


class Wheel:
    """The Rust endpoint."""

    def __init__(self, iroh: Any, endpoint: Any) -> None:
        self._iroh = iroh
        self._endpoint = endpoint
        self._held: list[object] = []  # dropping a connection closes it

    @property
    def contact(self) -> Contact:
        return self._endpoint.bound_sockets()[0], self._endpoint.id().to_bytes().hex()

    async def dial(self, contact: Contact) -> WheelStream:
        peer = self._iroh.EndpointId.from_bytes(bytes.fromhex(contact[1]))
        address = self._iroh.EndpointAddr(peer, None, [contact[0]])
        connection = await self._endpoint.connect(address, ALPN.encode())
        self._held.append(connection)
        return WheelStream(await connection.open_uni())

    async def serve(self, on_data: OnData) -> None:
        async with anyio.create_task_group() as group:
            while (incoming := await self._endpoint.accept_next()) is not None:
                try:
                    connection = await (await incoming.accept()).connect()
                except self._iroh.IrohError:  # a late datagram for the endpoint that used this port before
                    continue
                self._held.append(connection)
                group.start_soon(self._read, connection, on_data)

    @staticmethod
    async def _read(connection: Any, on_data: OnData) -> None:
        stream = await connection.accept_uni()
        while data := await stream.read(READ_BYTES):
            on_data(stream, data)


@asynccontextmanager
async def wheel(on_data: OnData, _limits: dict[str, Any]) -> AsyncIterator[Wheel]:
    import iroh

    # Like the binding's own method, without its loop over the bytes.
    def write(self: Any, value: bytes) -> None:
        size = len(value)
        with self._reserve(size):
            start = ctypes.cast(self.rbuf.data, ctypes.c_void_p).value or 0
            ctypes.memmove(start + self.rbuf.len, bytes(value), size)

    iroh.iroh_ffi._UniffiRustBufferBuilder.write = write
    iroh.iroh_ffi.uniffi_set_event_loop(asyncio.get_running_loop())
    options = iroh.EndpointOptions(
        preset=iroh.preset_minimal(),
        bind_addr="127.0.0.1:0",
        alpns=[ALPN.encode()],
        relay_mode=iroh.RelayMode.disabled(),
    )
    made = Wheel(iroh, await iroh.Endpoint.bind(options))
    async with anyio.create_task_group() as group:
        group.start_soon(made.serve, on_data)
        yield made
        group.cancel_scope.cancel()


KINDS = {"ours": ours, "wheel": wheel}
