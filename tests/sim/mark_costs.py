"""What marking every message costs in an aged group. On Linux: `make bench-marks`."""

import sys
from asyncio import sleep
from pathlib import Path

from kukuri_sidecar.node.topics.outbox import Outbox
from sim.family import count, founder, guest, send
from sim.town.town import run

STARTS, MESSAGES, PAUSE_S = 264, 120, 6
MOST = {"traffic": 1.5, "bytes written": 2, "write calls": 2}


async def age(devices, starts):
    """Leave what so many starts with one message each would: a session for each."""
    for number in range(starts):
        device = devices[number % len(devices)]
        topic = device.laptop.sidecar.node.topics.find(bytes.fromhex(device.topic_id))
        topic.part(Outbox)._publisher.envelopes.renew(topic.topic_id)
        await send(device, {"start": number})
        await sleep(0.002)
    await sleep(5)


def _used(devices):
    io = dict(line.split(": ") for line in Path("/proc/self/io").read_text().splitlines())
    return sum(one.laptop.router.bytes.total() for one in devices), int(io["wchar"]), int(io["syscw"])


async def _talk(devices, *, marks):
    before = _used(devices)
    for number in range(MESSAGES):
        await send(devices[number % len(devices)], {"text": f"message {number}"})
        await sleep(PAUSE_S / 2)
        for device in devices if marks else ():
            await device.call("topic.mark_read")
        await sleep(PAUSE_S / 2)
    return [(now - then) / MESSAGES for now, then in zip(_used(devices), before, strict=True)]


async def measure(town):
    """Return the costs per message without marks, and with them. These include the first, whole marks."""
    ada = await founder(town)
    devices = [ada, *[await guest(town, ada) for _ in range(3)]]
    await age(devices, STARTS)
    for device in devices:  # An app that shows a timeline or a badge has the index.
        assert await count(device, folded=True) == STARTS
    await sleep(120)
    return await _talk(devices, marks=False), await _talk(devices, marks=True)


if __name__ == "__main__":
    rows = list(zip(MOST, *run(measure, 1), strict=True))
    for name, plain, marked in rows:
        print(
            f"{name} per message: {plain:,.0f} without marks, {marked:,.0f} with, {marked / plain:.2f} times"
        )
    sys.exit(any(marked > MOST[name] * plain for name, plain, marked in rows))
