"""A UDP forwarder on loopback that records what passes between one client and a server."""

import socket
from contextlib import asynccontextmanager

import anyio


@asynccontextmanager
async def udp_tap(port):
    """Yield a port that leads to ``port``, and the datagrams that have passed it."""
    server, seen = ("127.0.0.1", port), []

    async def forward(udp):
        client = None
        async for data, source in udp:
            client = client if source == server else source
            seen.append(data)
            await udp.sendto(data, *(client if source == server else server))

    udp = await anyio.create_udp_socket(socket.AF_INET, local_host="127.0.0.1")
    async with udp, anyio.create_task_group() as tasks:
        tasks.start_soon(forward, udp)
        yield udp.extra(anyio.abc.SocketAttribute.local_port), seen
        tasks.cancel_scope.cancel()
