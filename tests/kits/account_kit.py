"""What a person does with the laptops of an account in the town, and what these show."""

from asyncio import gather, sleep
from base64 import b64decode, b64encode

import msgspec

from sim.town.stories import WAYS
from sim.town.system import OURS

DIRECT = WAYS["no DHT"] | WAYS["no relay"]


async def start(town, config=WAYS["no DHT"], **options):
    laptop = await town.laptop(config, **options).start()
    await sleep(2)
    return laptop


async def start_direct(town, **config):
    """Start with a public address and no relay, which costs far less."""
    return await start(town, DIRECT | config, router="none")


async def until(read, wanted, patience_s=90):
    for _ in range(2 * patience_s):
        if (found := await read()) == wanted:
            break
        await sleep(0.5)
    assert found == wanted


async def get(laptop, field):
    return (await laptop.call("account.get"))[field]


async def shows(laptop, **statuses):
    async def read():
        return {one["name"]: one["status"] for one in await get(laptop, "rooms")}

    await until(read, statuses)


async def standings(laptop):
    return {one["endpoint_id"]: one["standing"] for one in await get(laptop, "devices")}


async def group(owner, name, *guests):
    topic = (await owner.call("group.create", name=name))["topic_id"]
    for guest in guests:
        await guest.call("topic.join", **await owner.invite(topic))
        await guest.call("group.wait", topic_id=topic)
    return topic


async def members(laptop, topic, field):
    return (await laptop.call("group.members", topic_id=topic))[field]


async def sees(laptop, topic, *persons):
    async def read():
        return sorted(sorted(one["devices"]) for one in await members(laptop, topic, "people"))

    await until(read, sorted(sorted(one.id for one in devices) for devices in persons))


async def link(first, second):
    await second.call("account.join", secret=(await first.call("account.link"))["link"])
    await until(lambda: get(second, "standing"), "active")


async def family(town, friend=OURS, *, is_direct=False):
    """Ada has linked her laptop, and both devices are in Ben's group."""
    way = {"config": DIRECT, "router": "none"} if is_direct else {}
    ada, laptop, ben = await gather(*(start(town, program=one, **way) for one in (OURS, OURS, friend)))
    topic = await group(ben, "club", ada)
    recovery = (await ada.call("account.create"))["recovery"]
    await link(ada, laptop)
    await shows(laptop, club="in")
    return ada, laptop, ben, topic, recovery


async def restart(laptop):
    await laptop.kill()
    await laptop.start()


async def put(laptop, key, value):
    store = await get(laptop, "store")
    return await laptop.call("state.set", topic_id=store, key=key, value_b64=b64encode(value).decode())


async def settings(laptop):
    page = await laptop.call("state.list", topic_id=await get(laptop, "store"))
    return {one["key"]: b64decode(one["value_b64"]) for one in page["entries"]}


def events(laptop, kind):
    return [one for one in msgspec.to_builtins(laptop.events) if one["type"] == kind]


def disk(laptop):
    return b"".join(one.read_bytes() for one in laptop._profile.rglob("*") if one.is_file())


async def start_with_own_key(laptop):
    """Keep the key in the profile, as a restore as a new device needs."""
    laptop._seed = None
    laptop.id = (await laptop.start()).sidecar.node.endpoint_id.hex()
    await sleep(2)
