"""Fuzz targets for our servers, with a real event loop: HTTP connections, queries to the DNS server."""

from __future__ import annotations

import asyncio
import weakref
from collections.abc import Callable
from contextlib import suppress
from random import Random
from typing import Any, Self

import anyio

from fuzz.script import Script
from kukuri_sidecar.assembly.servers.record_server.relay import PkarrRelay
from kukuri_sidecar.assembly.servers.record_server.store import PacketStore
from kukuri_sidecar.assembly.servers.record_server.zone import Zone
from kukuri_sidecar.assembly.servers.relay_server import MAX_REQUEST_BYTES, RelayOptions, RelayServer
from kukuri_sidecar.errors import DecodeError
from kukuri_sidecar.net.http_server import Handler, HttpServer
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.dns_message import MAX_MESSAGE_BYTES, decode_message
from kukuri_sidecar.wire.pkarr import MAX_PAYLOAD_BYTES, SignedPacket
from samples.decoders import ENDPOINT_ID

NOWHERE = SocketAddr("127.0.0.1", 0)


class Conversation:
    """A connection that sends its data in two pieces, ignores responses, and closes."""

    def __init__(self, data: bytes) -> None:
        half = len(data) // 2
        self._waiting = [data[half:], data[:half]]

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *_: object) -> None: ...

    async def receive(self, most_bytes: int) -> bytes:
        if not any(self._waiting):
            raise anyio.EndOfStream
        data = self._waiting.pop() or self._waiting.pop()
        if len(data) > most_bytes:
            self._waiting.append(data[most_bytes:])
        return data[:most_bytes]

    async def send(self, data: bytes) -> None: ...


class HttpMachine:
    """An HTTP server with one connection after the other."""

    def __init__(self, handler: Handler, max_body_bytes: int) -> None:
        self._server = HttpServer(NOWHERE, handler, max_body_bytes=max_body_bytes)

    def __call__(self, data: bytes) -> None:
        stream: Any = Conversation(data)
        LOOP.run(self._server._talk(stream, "203.0.113.5"))  # `TcpServer` would only log an exception


def _pkarr_relay() -> HttpMachine:
    store = _store()
    machine = HttpMachine(PkarrRelay(store, puts_per_s=0).answer, MAX_PAYLOAD_BYTES)
    weakref.finalize(machine, store.close)  # A fuzz target is a plain callable, which nobody closes.
    return machine


def _store() -> PacketStore:
    clock = iter(range(1 << 40))
    return PacketStore(None, lambda: next(clock), max_packets=64)


def _iroh_relay() -> HttpMachine:
    server = RelayServer(RelayOptions((NOWHERE,), max_clients=4, bytes_per_s=0), Random(1))
    return HttpMachine(server._answer, MAX_REQUEST_BYTES)


class DnsMachine:
    """A DNS server that gets records and queries for them."""

    def __init__(self) -> None:
        self._store = _store()
        weakref.finalize(self, self._store.close)
        self._zone = Zone(self._store, ("a.example", "b.example"))
        self._serial = 0

    def __call__(self, data: bytes) -> None:
        script = Script(data)
        while script:
            kind, piece = script.byte(), script.piece()
            if kind < 0x40:
                self._serial += 1
                with suppress(DecodeError):
                    decode_message(piece)  # as the relay does
                    self._store.put(SignedPacket(ENDPOINT_ID, bytes(64), self._serial, piece))
            else:
                by_udp = kind < 0xC0
                answer = LOOP.run(self._zone.answer(piece, "203.0.113.5", by_udp))
                assert len(answer or b"") <= (MAX_MESSAGE_BYTES if by_udp else 65_535)


LOOP = asyncio.Runner()
SERVERS: dict[str, Callable[[], Callable[[bytes], None]]] = {
    "pkarr_server": _pkarr_relay,
    "relay_server": _iroh_relay,
    "dns_server": DnsMachine,
}
