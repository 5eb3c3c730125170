"""A real process refuses to call a key missing before the state has arrived."""

import pytest

from e2e.groups import create, invite
from e2e.hosts import refused
from peers.sidecar import node

pytestmark = pytest.mark.anyio


async def test_a_newcomer_whose_inviter_is_away_reads_only_with_partial():
    async with node() as ada:
        invitation = await invite(ada, topic := await create(ada))
    async with node() as ben:
        await ben.call("topic.join", invitation=invitation)
        await refused(ben, "not_caught_up", "state.get", topic_id=topic, key="budget")
        answer = await ben.call("state.get", topic_id=topic, key="budget", partial=True)
        assert (answer["value_b64"], answer["partial"]) == (None, True)
