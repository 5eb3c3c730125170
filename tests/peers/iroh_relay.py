"""Run n0's iroh-relay (tests/peers/relay-server) beside a test."""

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from peers.peer import binary, running


@asynccontextmanager
async def iroh_relay(bind: str = "127.0.0.1:0") -> AsyncIterator[str]:
    """Run a relay without TLS; yields its URL."""
    async with running([str(binary("relay-server")), bind]) as server:
        yield str(server.ready["url"])
