"""A real iroh-gossip node in place of kukuri: the example host reads its hint and sends a hint of its own."""

import json
import os
from collections.abc import AsyncIterator

import anyio
import pytest
from anyio.streams.text import TextReceiveStream

from peers.peer import rust_peer
from peers.sidecar import ROOT, command

pytestmark = [pytest.mark.interop, pytest.mark.anyio]

# kukuri pins this line in the wire snapshots of its core, field by field in this order.
TOPIC = "815a80afff731158c9c654a809a8d856b6864a0786dd613aa0f35f241def6324"
GOLDEN = (
    b'{"TopicObjectsChanged":{"topic_id":"kukuri:topic:demo",'
    b'"objects":[{"object_id":"obj-1","object_kind":"post"}]}}'
)
LOOPBACK = {
    "KUKURI_SIDECAR_NET__BIND_V4": "127.0.0.1:0",
    "KUKURI_SIDECAR_NET__BIND_V6": "null",
    "KUKURI_SIDECAR_ENABLE_DHT": "false",
    "KUKURI_SIDECAR_ENABLE_DNS": "false",
    "KUKURI_SIDECAR_ENABLE_LOCAL": "false",
    "KUKURI_SIDECAR_ENABLE_PKARR": "false",
}


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


@pytest.mark.parametrize("name", ["demo", "kukuri:topic:demo"])
async def test_hints_are_understood_both_ways(name: str) -> None:
    async with rust_peer() as kukuri:
        await kukuri.join(TOPIC)
        example = [ROOT / "host-example" / "node" / "kukuri.mjs", name, kukuri.address, "--announce", "obj-1"]
        program = ["node", *map(str, example), "--", *command(frozen=True)]
        async with await anyio.open_process(program, env={**os.environ, **LOOPBACK}, stderr=None) as host:
            try:
                assert await kukuri.received(TOPIC) == GOLDEN
                # gossip delivers identical contents only once, so the answer names another post
                await kukuri.publish(TOPIC, GOLDEN.replace(b"obj-1", b"obj-2"))
                assert host.stdout is not None
                with anyio.fail_after(30):
                    heard = await anext(line async for line in lines(host.stdout) if line.startswith("hint "))
                (object_,) = json.loads(heard.removeprefix("hint "))["TopicObjectsChanged"]["objects"]
                assert object_ == {"object_id": "obj-2", "object_kind": "post"}
            finally:
                host.kill()


async def lines(stream: anyio.abc.ByteReceiveStream) -> AsyncIterator[str]:
    rest = ""
    async for text in TextReceiveStream(stream):
        *whole, rest = (rest + text).split("\n")
        for line in whole:
            yield line
