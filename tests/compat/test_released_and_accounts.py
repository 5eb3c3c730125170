"""A friend on the first release with groups needs no update for an account's devices."""

import pytest

from e2e.groups import bring, create, reads, say
from e2e.hosts import until
from peers import released
from peers.sidecar import node

pytestmark = [pytest.mark.anyio, pytest.mark.long]


async def test_a_friend_on_0_2_0_accepts_the_linked_device_and_follows_its_removal():
    async with released.node(commit=released.FOURTH) as ben, node() as ada, node() as laptop:

        async def ben_sees(*devices):
            async def is_so():
                people = (await ben.call("group.members", topic_id=topic))["people"]
                return sorted(one.endpoint_id for one in devices) in [one["devices"] for one in people]

            await until(is_so, "Ada's devices")

        topic = await create(ben)
        await bring(ben, topic, ada)
        await ada.call("account.create")
        await laptop.call("account.join", secret=(await ada.call("account.link"))["link"])
        await ben_sees(ada, laptop)
        await laptop.call("group.wait", topic_id=topic)
        await say(laptop, topic, b"from the laptop")
        await reads(ben, topic, b"from the laptop")
        await ada.call("account.remove", endpoint_id=laptop.endpoint_id)
        await ben_sees(ada)
