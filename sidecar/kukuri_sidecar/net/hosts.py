"""Resolution of host names by the system's resolver, in threads of our own.

The loop's own resolver is not used: libuv looks up two names at a time, and a dead DNS server would block
both for many seconds.
"""

from __future__ import annotations

import ipaddress
import socket
from contextlib import suppress
from functools import partial
from typing import Any

import anyio
from anyio import to_thread

from kukuri_sidecar.wire.addr import HostPort, SocketAddr

RESOLVE_TIMEOUT_S = 3.0  # the default of the setting dns.timeout_ms
MAX_ADDRESSES_PER_NAME = 8


async def resolve_host(host: HostPort) -> tuple[SocketAddr, ...]:
    """Return the addresses of a name or IP literal; empty when it does not resolve in time.

    Link-local IPv6 addresses are left out: a SocketAddr has no scope, without which they cannot be dialled.
    """
    with suppress(ValueError):
        return (SocketAddr(str(ipaddress.ip_address(host.host)), host.port),)
    answers: dict[SocketAddr, None] = {}
    with anyio.move_on_after(RESOLVE_TIMEOUT_S), suppress(OSError, ValueError):
        for *_, sockaddr in await _getaddrinfo(host):
            ip = str(sockaddr[0])
            if "%" not in ip and not ip.startswith("fe80:"):
                answers[SocketAddr(ip, host.port)] = None
    return tuple(answers)[:MAX_ADDRESSES_PER_NAME]


async def _getaddrinfo(host: HostPort) -> list[Any]:  # Any: as the socket module declares addresses
    ask = partial(socket.getaddrinfo, host.host, host.port, type=socket.SOCK_DGRAM)
    return await to_thread.run_sync(ask, abandon_on_cancel=True)
