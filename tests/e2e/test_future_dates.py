"""A backup keeps the place of a public post that is dated ahead."""

from __future__ import annotations

from pathlib import Path

import anyio
import pytest

from e2e.hosts import new_topic
from e2e.signed_calls import node_ahead
from peers.sidecar import node, sidecar

pytestmark = pytest.mark.anyio
KEEP = {"mode": "signed", "history": {"forever": True}}


async def test_a_restored_profile_sorts_as_before(tmp_path: Path) -> None:
    topic, path = new_topic(), str(tmp_path / "backup")
    async with node(data_dir=str(tmp_path / "old")) as ada, node_ahead(7_200) as fast:
        await ada.join(topic, **KEEP)
        await fast.join(topic, ada.address, **KEEP)
        await fast.wait("topic.neighbor_up")
        await fast.publish(topic, b"early")
        early = await ada.wait("topic.message")
        await anyio.sleep(0.01)
        await ada.publish(topic, b"later")
        await ada.call("profile.backup", path=path, unencrypted=True)
    async with sidecar() as copy:
        await copy.call("profile.restore", data_dir=str(tmp_path / "new"), path=path)
        await copy.initialize(data_dir=str(tmp_path / "new"))
        await copy.join(topic, **KEEP)
        page = await copy.call("topic.history", topic_id=topic)
    assert [one.get("sort_time_ms") for one in page["messages"]] == [None, early["sort_time_ms"]]
