"""Private files in the asynchronous client. The guide's test runs the blocking one."""

import asyncio
import os

import pytest
from kukuri_client import RpcError, TestNetwork, aio

from peers.sidecar import ROOT, command

pytestmark = pytest.mark.long

ENV = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}


def test_a_call_that_fails_leaves_no_file():
    async def main(network):
        async with aio.Kukuri.open("private-files", network=network, command=command(), env=ENV) as node:
            room = await node.create("family")
            with pytest.raises(TypeError, match="person's id"):
                await room.share_private("", b"secret")
            with pytest.raises(RpcError, match="private message"):
                await room.share_private(room.person, b"secret", fields={"text": "x" * 300_000})
            assert (await room.file_usage())["files"] == 0
            file = await room.share_private(room.person, b"secret", name="a.txt")
            assert (await room.fetch(file)).path.read_bytes() == b"secret"

    with TestNetwork(command(), env=ENV) as network:
        asyncio.run(main(network))
