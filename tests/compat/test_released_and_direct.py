"""The released sidecar has no direct messages, and is not disturbed by an attempt."""

import pytest

from e2e.direct_calls import to
from e2e.hosts import meet, new_topic, peer_info, refused
from peers import released
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.long]


async def test_the_sender_gets_a_typed_error_and_the_topic_goes_on() -> None:
    topic = new_topic()
    async with released.node() as old, node() as ours:
        await meet(topic, old, ours)
        assert await refused(ours, "unsupported_by_peer", "peer.send", **to(old)) == {"reason": "no_answer"}
        await ours.publish(topic, b"still here")
        assert await old.wait_messages(topic, 1) == [b"still here"]
        assert (await peer_info(old, ours.endpoint_id))["faults"] == {}
        assert not [event for event in old.events if event["type"] == "topic.neighbor_down"]
