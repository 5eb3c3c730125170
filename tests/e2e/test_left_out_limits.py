"""A host hears when a limit that it has left out drops a message."""

import pytest

from kits.room_secrets import KEY_HEX
from peers.sidecar import node

pytestmark = pytest.mark.anyio

ROOM = {"key_hex": KEY_HEX, "history": {"hours": 720}, "max_message_bytes": 1 << 20}


async def test_a_history_that_outgrows_its_size_says_so(tmp_path):
    for count in (256, 1):  # A node that is alone refuses to push out what still waits in its queue.
        async with node(data_dir=str(tmp_path)) as ada:
            topic = (await ada.call("topic.join", **ROOM))["topic_id"]
            for _ in range(count):
                await ada.publish(topic, bytes((256 << 10) - 219), if_isolated="queue", if_busy="wait")
            if count == 1:
                assert (await ada.wait("topic.trimmed", topic_id=topic))["setting"] == "history.max_bytes"
