"""A dry run of one window's leave closes no cursor, and warns only if the room would go."""

import pytest

from e2e.groups import create
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.virtual]


async def test_a_dry_run_knows_that_another_window_stays():
    async with node() as ada:
        topic = await create(ada)
        for name in ("a 1", "b 1"):
            await ada.call("topic.join", topic_id=topic, follow={"name": name})
        for prefix in ("a ", "b "):
            assert "note" not in await ada.call(
                "topic.leave", topic_id=topic, cursor_prefix=prefix, dry_run=True
            )
        await ada.call("topic.leave", topic_id=topic, cursor_prefix="a ")
        dry = await ada.call("topic.leave", topic_id=topic, cursor_prefix="b ", dry_run=True)
        assert dry["state"] != "left"
        assert await ada.call("topic.leave", topic_id=topic, cursor_prefix="b ") == dry | {"state": "left"}
