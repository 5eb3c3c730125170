"""Laptops of the town that need no server, and what their leaves say."""

from asyncio import gather, sleep

import pytest

from kukuri_sidecar.errors import LastCopy
from sim.town.host import NO_SERVERS


async def laptops(town, count, **options):
    return await gather(*(town.laptop(NO_SERVERS, router="none", **options).start() for _ in range(count)))


async def post(laptop, topic, text="hello"):
    await laptop.say(topic, text.encode(), if_isolated="queue")


async def joined(laptop):
    return {one["topic_id"]: one["state"] for one in (await laptop.call("topic.list"))["topics"]}


async def crowd_out(laptop, topic):
    """Start again without joining the topic. A group is always remembered, so a lower limit has to do it."""
    await laptop.call("topic.join", topic_id=topic, remember=False)
    await laptop.call("topic.join", topic="other", remember=True)
    await laptop.quit()
    laptop.config = laptop.config | {"limits": {"topics": 1}}
    await laptop.start()
    await sleep(1)
    assert topic not in await joined(laptop)


async def reasons(laptop, topic, method="topic.leave", **params):
    """Return those of the call, which fails if there are any, and with which its dry run must agree."""
    foreseen = (await laptop.call(method, topic_id=topic, dry_run=True, **params))["reasons"]
    if foreseen:
        with pytest.raises(LastCopy) as refusal:
            await laptop.call(method, topic_id=topic, **params)
        assert refusal.value.details["reasons"] == foreseen
    else:
        assert (await laptop.call(method, topic_id=topic, **params))["reasons"] == []
    return foreseen
