"""Sends and reads signals in the town."""

from asyncio import sleep
from base64 import b64encode

from kukuri_sidecar.events import TopicSignalEvent


async def listen(*devices):
    for device in devices:
        await device.call("topic.handle", signals=True)
    await sleep(1)


async def signal(device, payload, key=None):
    """Return ``listeners`` and ``reached``."""
    result = await device.call("topic.signal", key=key, payload_b64=b64encode(payload).decode())
    return result["listeners"], result["reached"]


def signals(device):
    """Return the events since the last call."""
    events = device.laptop.events
    found = [one for one in events if isinstance(one, TopicSignalEvent)]
    events[:] = [one for one in events if not isinstance(one, TopicSignalEvent)]
    return found


async def heard(device, after_s=1):
    await sleep(after_s)
    return [one.payload_b64 for one in signals(device)]
