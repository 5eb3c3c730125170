"""Every release takes our messages, although their dates may be raised above our clock."""

import time

import pytest

from e2e.hosts import new_topic
from e2e.signed_calls import gather, node_ahead
from kukuri_sidecar.node.topics.dates import MAX_LEAD_MS
from peers import released

pytestmark = [pytest.mark.anyio, pytest.mark.long]
AHEAD_S = 10  # Every release allows for such a clock, but not for this and the whole lead together.


@pytest.mark.parametrize("commit", released.ALL, ids=lambda commit: commit[:7])
async def test_it_takes_our_answer_to_a_member_whose_clock_is_fast(commit):
    topic = new_topic()
    async with (
        node_ahead(AHEAD_S) as ours,
        node_ahead(AHEAD_S + MAX_LEAD_MS / 1000 - 0.1) as fast,
        released.node(commit=commit) as old,
    ):
        await gather(topic, old, ours, fast)
        await old.publish(topic, b"hello")
        await fast.publish(topic, b"question")
        await ours.wait_messages(topic, 2)
        await ours.publish(topic, b"answer")
        our_clock_ms = 1000 * (time.time() + AHEAD_S)
        date_ms = (await fast.wait("topic.message", author=ours.endpoint_id))["author_time_ms"]
        # Beside the first two, a date is raised only as far as we know their clock to allow.
        assert date_ms > our_clock_ms or commit in released.WITHOUT_ROOMS
        await old.wait("topic.message", 10, author=ours.endpoint_id)
