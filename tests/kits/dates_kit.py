"""Laptops of the town whose clocks may differ, and what they list and hear."""

from base64 import b64decode

import msgspec

from sim.town.stories import WAYS
from sim.town.system import OURS


async def started(town, ahead_s=0.0, program=OURS):
    return await town.laptop(WAYS["no DHT"], ahead_s=ahead_s, program=program).start()


async def listed(laptop, topic_id):
    messages = (await laptop.call("topic.history", topic_id=topic_id))["messages"]
    return [b64decode(one["payload_b64"]).decode() for one in reversed(messages)]


def heard(laptop, *types):
    return [one for one in map(msgspec.to_builtins, laptop.events) if one["type"] in types]
