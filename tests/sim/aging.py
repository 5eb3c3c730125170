"""Gives a group the traces of many past starts."""

from asyncio import sleep

from kukuri_sidecar.node.topics.outbox import Outbox
from sim.family import send


async def age(devices, starts):
    """Leave what so many starts with one message each would: a session for each."""
    for number in range(starts):
        device = devices[number % len(devices)]
        topic = device.laptop.sidecar.node.topics.find(bytes.fromhex(device.topic_id))
        topic.part(Outbox)._publisher.envelopes.renew(topic.topic_id)
        await send(device, {"start": number})
        await sleep(0.002)
    await sleep(5)
