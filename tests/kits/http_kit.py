"""Servers on loopback with scripted behaviour for each connection."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from math import inf
from unittest.mock import patch

import anyio
from anyio.abc import SocketStream
from anyio.streams.tls import TLSListener, TLSStream


@asynccontextmanager
async def scripted(
    talk: Callable[[SocketStream], Awaitable[None]], context: ssl.SSLContext | None = None
) -> AsyncIterator[int]:
    """Run a server that calls ``talk`` for each connection; yields its port."""
    listener = await anyio.create_tcp_listener(local_host="127.0.0.1")
    port = listener.extra(anyio.abc.SocketAttribute.local_port)
    outer = TLSListener(listener, context, standard_compatible=False) if context else listener

    async def serve(stream: SocketStream) -> None:
        async with stream:
            await talk(stream)

    async with listener, anyio.create_task_group() as tasks:
        tasks.start_soon(outer.serve, serve)
        # After a pause of this process, the client would race a second connection, which no script expects.
        with patch("kukuri_sidecar.net.tcp.HEAD_START_S", inf):
            yield port
        tasks.cancel_scope.cancel()


async def head(stream: SocketStream) -> bytes:
    """Read a request without a body."""
    data = b""
    while not data.endswith(b"\r\n\r\n"):
        data += await stream.receive()
    return data


async def forward(stream: SocketStream, port: int) -> None:
    """Forward data to a port of this machine until both sides have closed."""
    async with await anyio.connect_tcp("127.0.0.1", port) as inner, anyio.create_task_group() as tasks:
        tasks.start_soon(pump, stream, inner)
        tasks.start_soon(pump, inner, stream)


async def pump(source: SocketStream, sink: SocketStream) -> None:
    try:
        async for data in source:
            await sink.send(data)
        if not isinstance(sink, TLSStream):  # anyio cannot half-close a TLS stream.
            await sink.send_eof()
    except (anyio.BrokenResourceError, anyio.ClosedResourceError, anyio.EndOfStream, ssl.SSLError):
        pass  # A write to a closed TLS stream raises one of the last two errors.
