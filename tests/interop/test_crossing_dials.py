"""A sidecar and real Rust nodes dial each other at the same moment and stay neighbors."""

from __future__ import annotations

from contextlib import AsyncExitStack
from functools import partial

import anyio
import pytest

from peers.peer import RustPeer, rust_peer
from peers.sidecar import node

pytestmark = [pytest.mark.interop, pytest.mark.anyio]

NODES = 8
BEATS = 12
BEAT_S = 0.25  # 12 beats take 3 s: a connection that one side considers dead is closed after 2 s


async def test_both_join_at_once_and_talk_on() -> None:
    """After simultaneous dials both sides must keep the same connection.

    Otherwise they never hear each other.
    """
    async with AsyncExitStack() as stack:
        ours = await stack.enter_async_context(node())
        rusts = {f"{n:064x}": await stack.enter_async_context(rust_peer()) for n in range(NODES)}

        async def cross(topic: str, rust: RustPeer) -> None:
            async with anyio.create_task_group() as tasks:
                tasks.start_soon(partial(ours.join, mode="auto"), topic, rust.address)
                tasks.start_soon(rust.join, topic, [ours.address])

        async with anyio.create_task_group() as tasks:
            for topic, rust in rusts.items():
                tasks.start_soon(cross, topic, rust)
        for topic, rust in rusts.items():
            await ours.wait("topic.neighbor_up", topic_id=topic)
            await rust.wait("neighbor_up", topic_id=topic)
        for beat in range(BEATS):
            for topic, rust in rusts.items():
                await ours.publish(topic, b"ours %d" % beat)
                await rust.publish(topic, b"rust %d" % beat)
            await anyio.sleep(BEAT_S)
        for topic, rust in rusts.items():
            assert await ours.wait_messages(topic, BEATS) == [b"rust %d" % beat for beat in range(BEATS)]
            assert await rust.received_many(topic, BEATS) == [b"ours %d" % beat for beat in range(BEATS)]
            assert await rust.neighbors(topic) == [ours.endpoint_id]
        assert not [event for event in ours.events if event["type"] == "topic.neighbor_down"]
        assert len((await ours.call("peer.list", state="connected"))["peers"]) == NODES
