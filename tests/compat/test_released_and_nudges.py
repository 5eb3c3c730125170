"""Every sidecar answers a nudge, so a waiting friend notices that it is back."""

import os

import anyio
import pytest

from kukuri_sidecar.proto.demux import NUDGE_ANSWER_BYTES, NUDGE_BYTES
from peers import released
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.long]


@pytest.mark.parametrize("commit", [released.FIRST, released.FIFTH, None])
async def test_a_nudge_gets_a_shorter_answer(commit):
    async with released.node(commit=commit) if commit else node() as one:
        port = int(one.address.rpartition(":")[2])
        async with await anyio.create_connected_udp_socket("127.0.0.1", port) as udp:
            await udp.send(b"@" + os.urandom(NUDGE_BYTES - 1))
            with anyio.fail_after(30):
                answer = await udp.receive()
    assert (len(answer), answer[0] >> 6) == (NUDGE_ANSWER_BYTES, 1)
