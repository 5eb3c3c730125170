"""Implements ``serve pkarr-relay`` and ``serve dns``; when both servers run, they share a packet store."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import anyio
from anyio import to_thread
from anyio.abc import TaskStatus
from msgspec import Struct

from kukuri_sidecar.assembly.servers.record_server.relay import PkarrRelay
from kukuri_sidecar.assembly.servers.record_server.store import MAX_PACKETS, PacketStore
from kukuri_sidecar.assembly.servers.record_server.zone import Zone
from kukuri_sidecar.errors import InvalidConfig
from kukuri_sidecar.net.clock import wall_ms
from kukuri_sidecar.net.dns_server import DnsServer
from kukuri_sidecar.net.http_server import HttpServer
from kukuri_sidecar.node.config.meaning import is_origin, parse_binds
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.wire.addr import SocketAddr
from kukuri_sidecar.wire.pkarr import MAX_PAYLOAD_BYTES

MAX_PUTS_PER_S = 1_000_000


class RecordServerOptions(Struct, frozen=True):
    """Options of the pkarr relay and the DNS server.

    ``relay`` and ``dns`` are their listen addresses; without any, that server is off.
    """

    relay: tuple[SocketAddr, ...]
    dns: tuple[SocketAddr, ...]
    store: Path | None
    origins: tuple[str, ...]
    max_packets: int
    puts_per_s: int


def check_options(
    *,
    relay: str | Sequence[str] | None,
    dns: str | Sequence[str] | None,
    store: str | None,
    origins: Sequence[str],
    max_packets: int = MAX_PACKETS,
    puts_per_s: int = 0,
) -> RecordServerOptions:
    """Validate the command line options. Raises InvalidConfig, which names the invalid option."""
    for index, origin in enumerate(origins):
        if not is_origin(origin):
            raise InvalidConfig(f"origin: {origin}: a domain name expected", field="origin", index=index)
    for name, value, least, most in (
        ("max_records", max_packets, 1, MAX_PACKETS),
        ("puts_per_s", puts_per_s, 0, MAX_PUTS_PER_S),
    ):
        if not least <= value <= most:
            raise InvalidConfig(f"{name}: out of range", field=name, index=None)
    return RecordServerOptions(
        parse_binds(relay or (), "bind"),
        parse_binds(dns or (), "dns" if relay else "bind"),
        Path(store) if store else None,
        tuple(origins),
        max_packets,
        puts_per_s,
    )


class Listening(Struct, frozen=True):
    """The addresses that the pkarr relay and the DNS server listen on, and the relay itself."""

    relay: tuple[SocketAddr, ...]
    dns: tuple[SocketAddr, ...]
    server: PkarrRelay


async def serve(
    options: RecordServerOptions, *, task_status: TaskStatus[Listening] = anyio.TASK_STATUS_IGNORED
) -> None:
    """Serve until cancelled. Raises OSError when an address is taken, InvalidConfig for an unusable store."""
    try:
        store = await to_thread.run_sync(PacketStore, options.store, wall_ms, options.max_packets)
    except sqlite3.Error as exc:
        raise InvalidConfig(f"store: {options.store}: {exc}", field="store", index=None) from exc
    with closing(store):
        relay, zone = PkarrRelay(store, options.puts_per_s), Zone(store, options.origins)
        servers: list[HttpServer | DnsServer] = [
            *(HttpServer(bind, relay.answer, max_body_bytes=MAX_PAYLOAD_BYTES) for bind in options.relay),
            *(DnsServer(bind, zone.answer) for bind in options.dns),
        ]
        bound = tuple([await server.bind() for server in servers])
        async with anyio.create_task_group() as tasks:
            for server in servers:
                tasks.start_soon(server.run)
            task_status.started(Listening(bound[: len(options.relay)], bound[len(options.relay) :], relay))
