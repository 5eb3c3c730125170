"""The real dumbpipe. It always looks for public servers, so it runs only in namespaces without a way out."""

import os
import re
import socket
from contextlib import asynccontextmanager
from pathlib import Path

import anyio

from e2e.hosts import until
from peers.sidecar import DEADLINE_S

DUMBPIPE = os.environ.get("KUKURI_DUMBPIPE", str(Path.home() / ".cache/kukuri-sidecar/dumbpipe/bin/dumbpipe"))
PROTOCOL = {"alpn": "DUMBPIPEV0", "preamble": "hello"}
PORT = 7_000


@asynccontextmanager
async def dumbpipe(host, *arguments):
    """Run it on a host of the lab, or without one in a process that has called ``isolate``."""
    assert host or [name for _, name in socket.if_nameindex()] == ["lo"]
    line = [*(host.prefix if host else ()), DUMBPIPE, *arguments]
    async with await anyio.open_process(line, env={"PATH": os.environ["PATH"]}) as process:
        try:
            yield process
        finally:
            if process.returncode is None:
                process.kill()


def listening(host, port):
    return dumbpipe(host, "listen-tcp", "--host", f"127.0.0.1:{port}")


def connecting(host, ticket):
    return dumbpipe(host, "connect-tcp", "--addr", f"127.0.0.1:{PORT}", ticket)


async def ticket_from(listener):
    """It comes after 5 s of waiting for a relay."""
    printed = b""
    with anyio.fail_after(DEADLINE_S):
        while not (found := re.search(rb"(endpoint[a-z2-7]{50,})\n", printed)):
            printed += await listener.stderr.receive()
    return found[1].decode()


async def door_of(connector):
    """Wait for its port, and return that as `stream.forward` does."""

    async def is_open():
        return (
            f":{PORT:04X} 00000000:0000 0A" in await anyio.Path(f"/proc/{connector.pid}/net/tcp").read_text()
        )

    await until(is_open, "port of dumbpipe")
    return {"port": PORT, "path": None}
