"""Streams to and from the iroh wheel, which speaks as dumbpipe does."""

import os
import sys

import anyio
import pytest

from kits.stream_kit import local
from peers.dumbpipe import PROTOCOL
from peers.sidecar import DEADLINE_S, ROOT, node
from peers.wheels import need

pytestmark = [pytest.mark.interop, pytest.mark.anyio]


async def is_reversed(line, data):
    assert await line.read(4) == b"iroh"
    await line.send(data, end=True)
    return await line.read() == data[::-1]


async def test_both_directions():
    need("iroh")
    data = os.urandom(3_000_000)
    async with node() as ada, local() as web:
        line = [sys.executable, ROOT / "tests/peers/iroh_pipe.py", ada.address]
        async with await anyio.open_process(line, stderr=None) as wheel:
            try:
                with anyio.fail_after(DEADLINE_S):
                    peer = (await wheel.stdout.receive()).decode().strip()
                await ada.call("stream.listen", peers=[peer.partition("@")[0]], **PROTOCOL, **web.place)
                await wheel.stdin.send(b"\n")
                assert await is_reversed(await web.accept(), data)
                door = await ada.call("stream.forward", peer=peer, connection_per_stream=True, **PROTOCOL)
                for one in (data, b""):
                    assert await is_reversed(web.connect(door), one)
                await (client := web.connect(door)).send(b"reset", end=True)
                assert await client.is_reset()
                assert [one for one in ada.events if one["type"] == "stream.failed"] == []
            finally:
                wheel.kill()
