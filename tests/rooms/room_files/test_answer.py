"""How long a node waits for a sealed file."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import anyio
import pytest

from kukuri_sidecar.errors import TransferStalled
from kukuri_sidecar.rooms.room_files.questions import SLOWEST_BYTES_PER_S, Answer

pytestmark = pytest.mark.anyio


def sending(bytes_per_s):
    async def receive(_bandwidth):
        await anyio.sleep(10)
        return bytes(10 * bytes_per_s)

    peers = SimpleNamespace(links=SimpleNamespace(bandwidth=None))
    return Answer(peers, SimpleNamespace(connection=None, receive=receive, await_turn=AsyncMock()))


async def test_a_slow_peer_is_waited_for_and_a_trickling_one_is_not():
    assert len(await sending(SLOWEST_BYTES_PER_S).read(1 << 20)) == 1 << 20
    with pytest.raises(TransferStalled):
        await sending(SLOWEST_BYTES_PER_S // 2).read(1 << 20)
