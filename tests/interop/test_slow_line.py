"""At a round trip of 1.4 s every answer is late. Neighbours still meet, fall silent, and meet again."""

import anyio
import pytest

from bench.distance import apart
from lab.net import needs_lab
from peers.peer import rust_peer
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, needs_lab]

ROUND_TRIP_MS = 1_400
OURS, THEIRS = "5a" * 32, "5b" * 32  # Each side joins the other in one topic.


@pytest.fixture
def anyio_backend() -> str:
    return "asyncio"


async def falls_silent(host):
    """Wait for two round trips in which the host sends nothing. The pauses between Shuffles double."""
    before = None
    with anyio.fail_after(60):
        while (sent := (await host.call("metrics.get"))["gossip"]["bytes_out"]) != before:
            before = sent
            await anyio.sleep(2 * ROUND_TRIP_MS / 1000)


@pytest.mark.interop
async def test_with_a_rust_node():
    with apart(ROUND_TRIP_MS) as (here, there):
        async with (
            node(prefix=here.prefix, config=here.config) as ours,
            rust_peer(prefix=there.prefix, bind=f"{there.address}:0") as rust,
        ):

            async def talk(topic, text):
                await ours.wait("topic.neighbor_up", topic_id=topic)
                await rust.wait("neighbor_up", topic_id=topic)
                await ours.publish(topic, text)
                await rust.publish(topic, text.upper())
                assert await rust.received(topic) == text
                await ours.wait("topic.message", topic_id=topic)

            await rust.join(THEIRS)
            await ours.join(THEIRS, rust.address, mode="auto")
            await talk(THEIRS, b"one")
            await ours.join(OURS, mode="auto")
            await rust.join(OURS, [ours.address])
            await talk(OURS, b"two")
            await falls_silent(ours)
            # A Rust node answers a second Join only if we have replied to its first answer.
            await ours.call("topic.leave", topic_id=THEIRS)
            await rust.wait("neighbor_down", topic_id=THEIRS)
            await ours.join(THEIRS, rust.address, mode="auto")
            await talk(THEIRS, b"three")
