"""A group with much state in the town, and a newcomer on a slow line."""

from asyncio import sleep
from base64 import b64encode
from random import Random

from sim.family import start
from sim.town.internet import Line

BUDGET = b64encode(b"500").decode()
SLOW = Line(down_kbit=4_000, round_trip_s=0.04)


async def fill(device, count=20):
    """The budget is the oldest write, and so arrives last. Each further key takes 50 KB."""
    await device.call("state.set", key="budget", value_b64=BUDGET)
    for number in range(count):
        await sleep(0.01)
        value = b64encode(Random(number).randbytes(50_000)).decode()
        await device.call("state.set", key=f"photo/{number:02}", value_b64=value)


async def newcomer(town, inviter, line=SLOW, **options):
    invitation = (await inviter.call("topic.invite"))["invitation"]
    device = await start(town, line=line)
    device.topic_id = await device.laptop.join(invitation=invitation, **options)
    assert (await device.call("group.wait"))["standing"] == "active"
    return device


async def get(device, key="budget", **options):
    return (await device.call("state.get", key=key, **options))["value_b64"]


async def answers_at_once(town, device):
    began = town.now
    assert await get(device, "missing") is None
    assert "partial" not in await device.call("state.list", limit=1)
    assert town.now - began < 0.1
