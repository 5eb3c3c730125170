"""An older sidecar must refuse a dry run, and never take it for the act."""

import pytest

from e2e.groups import bring, create
from peers import released
from peers.sidecar import RpcError, node

pytestmark = [pytest.mark.anyio, pytest.mark.long]


async def test_0_7_0_refuses_every_dry_run_and_changes_nothing():
    async with released.node(commit=released.NINTH) as ada, node() as ben:
        topic = await create(ada)
        await bring(ada, topic, ben)
        await ada.call("account.create")
        people = (await ada.call("group.members", topic_id=topic))["people"]
        whom = {"endpoint_id": ben.endpoint_id}
        for method, params in (
            ("topic.leave", {"topic_id": topic}),
            ("group.remove", {"topic_id": topic, **whom}),
            ("group.set_role", {"topic_id": topic, **whom, "role": "admin"}),
            ("account.remove", whom),
            ("account.leave", {}),
        ):
            with pytest.raises(RpcError, match="-32602 dry_run: Object contains unknown field"):
                await ada.call(method, **params, dry_run=True)
        assert (await ada.call("group.members", topic_id=topic))["people"] == people
        assert (await ada.call("account.get"))["standing"] == "active"
