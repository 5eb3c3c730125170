"""Groups whose messages expire, and days that pass while all their devices are off."""

from asyncio import sleep
from base64 import b64decode

from kukuri_sidecar.proto.history.store import END
from kukuri_sidecar.wire.reconcile import Kind
from sim.family import founder, guest, listed, send

HOUR_S, YEAR_S = 3_600, 365 * 86_400
CHECK_S = 70  # Each node has then checked once, and has scrubbed its files.


async def group(town, guests=1, hours=24):
    """Return the devices of an empty group with a period, the founder first."""
    ada = await founder(town)
    others = [await guest(town, ada) for _ in range(guests)]
    if hours:
        await ada.call("group.set_expiry", hours=hours)
        await sleep(2)
    return ada, *others


async def say(device, text):
    name = await send(device, text.encode())
    await sleep(3)
    return name


async def off(*devices):
    for device in devices:
        if device.laptop.sidecar:
            await device.laptop.quit()


async def on(*devices):
    for device in devices:
        await device.laptop.start()
    await sleep(30)  # They have new ports, which they must look up.


async def later(hours, *devices):
    """Let time pass for the whole town. ``devices`` are off meanwhile, and all others must be."""
    await off(*devices)
    await sleep(hours * HOUR_S)
    await on(*devices)


async def texts(device):
    return sorted(b64decode(one["payload_b64"]).decode() for one in await listed(device))


def stored(device):
    """Return the messages that a device has, also hidden ones, as their envelopes."""
    store = device.laptop.sidecar.node.history.open[bytes.fromhex(device.topic_id)].store
    return [row.content for row in store.rows(Kind.MESSAGE, b"", END, 100_000)]


def files_with(device, *contents):
    """Return the files of a profile that have the end of any of these contents."""
    files = (one for one in device.laptop._profile.rglob("*") if one.is_file())
    return [
        one.name for one in files if (data := one.read_bytes()) and any(it[-48:] in data for it in contents)
    ]


def heard(device, type_):
    return [one for one in device.laptop.events if one.__struct_config__.tag == type_]
