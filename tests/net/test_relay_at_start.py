"""A sidecar process starts with a relay behind TLS."""

from __future__ import annotations

import ssl

import anyio
import pytest
from anyio.abc import SocketStream

from e2e.test_relays import home, relay_config
from e2e.test_topics import resident_bytes
from kits.http_kit import forward, scripted
from peers.serve import serving
from peers.sidecar import node

pytestmark = pytest.mark.anyio


@pytest.mark.long
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
@pytest.mark.real_start
@pytest.mark.needs("proc")
async def test_initialize_does_not_wait_for_the_relay(trusted: ssl.SSLContext) -> None:
    """The TLS handshake is held until the sidecar has answered. The URL has its scheme in capitals."""
    answered = anyio.Event()
    connections = []

    async def hold(stream: SocketStream) -> None:
        connections.append(stream)
        await answered.wait()
        await forward(stream, tls_port)

    async with scripted(hold) as port:
        url = f"HTTPS://localhost:{port}/"
        async with serving("relay", "--url", url) as relay, node() as without:
            relay_port = int(relay.line["addresses"][0].rpartition(":")[2])
            async with (
                scripted(lambda stream: forward(stream, relay_port), trusted) as tls_port,
                node(config=relay_config(url, "fallback")) as one,
            ):
                sizes = {"no relay": resident_bytes(without), "initialize answered": resident_bytes(one)}
                assert one.info["relay_url"] is None
                answered.set()
                await home(one, url)
                # If initialize had waited for a connection attempt to time out, there would be a second one.
                assert len(connections) == 1
                sizes["relay connected"] = resident_bytes(one)
    print({name: f"{size / 2**20:.1f} MiB" for name, size in sizes.items()})
