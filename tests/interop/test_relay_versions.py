"""Versions 2 and 3 of the relay protocol against iroh's server and clients."""

import os
import socket
import sys

import anyio
import pytest

from assembly.servers.test_relay_server import client, is_confirmed
from kukuri_sidecar.errors import RelayUnavailable
from kukuri_sidecar.wire import relay_frames as wire
from kukuri_sidecar.wire.relay_url import canonical_relay_url
from lab.net import needs_lab
from peers.capture import captured
from peers.iroh_relay import iroh_relay
from peers.peer import rust_peer
from peers.serve import serving
from peers.sidecar import DEADLINE_S, node
from peers.wheels import wheel_folder
from wire.test_relay_url import SPELLINGS

pytestmark = [pytest.mark.interop, pytest.mark.anyio]

TOPIC = "7e1c" * 16
OLDER_CLIENT = """
import asyncio, sys, iroh
async def main():
    relays = iroh.RelayMode.custom_from_urls(sys.argv[1:])
    options = iroh.EndpointOptions(preset=iroh.preset_minimal(), bind_addr="127.0.0.1:0", relay_mode=relays)
    endpoint = await iroh.Endpoint.bind(options)
    await endpoint.online()
    print(endpoint.addr().relay_url())
    await endpoint.close()
asyncio.run(main())
"""


def free_address() -> str:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return f"127.0.0.1:{listener.getsockname()[1]}"


async def talk(url: str) -> None:
    async with (
        rust_peer(relay=url, relay_only=True) as rust,
        node(config={"relay": {"mode": "only", "urls": [url.removesuffix("/")]}}) as ours,
    ):
        await rust.join(TOPIC)
        await ours.join(TOPIC, rust.ticket, mode="auto")
        await ours.wait("topic.state", state="joined")
        await ours.publish(TOPIC, b"relayed")
        assert await rust.received(TOPIC) == b"relayed"


async def test_irohs_relay_that_demands_version_3_accepts_us() -> None:
    address = free_address()
    url = f"http://{address}"
    async with iroh_relay(address, relay_urls=[url, *SPELLINGS], min_protocol_version="iroh-relay-v3"):
        with pytest.raises(RelayUnavailable) as caught:
            async with client(url, wire.SUBPROTOCOL_V2):
                pass
        assert caught.value.details["reason"] == "HTTP status 426"
        for spelling in SPELLINGS:
            assert await is_confirmed(url, canonical_relay_url(spelling)), spelling
        assert not await is_confirmed(url, "https://other.example/")
        await talk(url)


@pytest.mark.parametrize(("path", "flags"), [("", []), ("/below/here", ["--require-v3"])], ids=["both", "v3"])
async def test_our_relay_serves_rust(path: str, flags: list[str]) -> None:
    address = free_address()
    async with serving("relay", "--bind", address, "--url", f"http://{address}{path}", *flags):
        await talk(f"http://{address}{path}")


@needs_lab
@pytest.mark.net
async def test_our_relay_of_version_3_serves_an_older_iroh() -> None:
    """In a namespace, because the wheel cannot be kept from asking the router for a port."""
    url, env = "http://127.0.0.1:3340/", os.environ | {"PYTHONPATH": str(wheel_folder("1.2.0"))}
    with captured() as space:
        async with serving("relay", "--bind", "127.0.0.1:3340", "--url", url, prefix=space.prefix):
            with anyio.fail_after(DEADLINE_S):
                done = await anyio.run_process(
                    [*space.prefix, sys.executable, "-c", OLDER_CLIENT, url], env=env, stderr=None
                )
    assert done.stdout.decode().strip() == url
