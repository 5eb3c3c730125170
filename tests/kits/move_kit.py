"""Ada's old and new computer in the town, and what she does with them."""

from asyncio import gather, sleep
from base64 import b64decode, b64encode

from kits.account_kit import get, group, start_direct


def b64(data):
    return b64encode(data).decode()


async def add(laptop, topic, data, **options):
    return (await laptop.call("blob.add", topic_id=topic, data_b64=b64(data), **options))["ticket"]


async def read(laptop, topic, ticket):
    return b64decode((await laptop.call("blob.get", topic_id=topic, ticket=ticket))["data_b64"])


async def say(laptop, topic, text, person=None):
    if person:
        await laptop.call("group.send_private", topic_id=topic, person=person, payload_b64=b64(text.encode()))
    else:
        await laptop.say(topic, text.encode(), if_isolated="queue", if_busy="wait")


async def private(laptop, topic):
    page = await laptop.call("topic.history", topic_id=topic, with_person=True)
    return [b64decode(one["payload_b64"]).decode() for one in page["messages"]]


async def diary(town, notes=1, **options):
    old, new = await gather(start_direct(town), start_direct(town))
    topic = await group(old, "diary")
    for number in range(notes):
        await say(old, topic, f"{number:2000}")
        await sleep(0.02)
    secret = (await old.call("account.create", **options))["recovery"]
    return old, new, topic, secret


async def befriend(town, old, topic):
    ben = await start_direct(town)
    await ben.call("topic.join", **await old.invite(topic))
    await ben.call("group.wait", topic_id=topic)
    return ben, (await get(old, "rooms"))[0]["person"]


async def fetch(new, old, topic, why=None):
    result = await new.call("account.fetch", endpoint_id=old.id)
    assert (result["fetched"], result["incomplete"]) == (([], [topic]) if why else ([topic], [])), result
    assert why in result["note"] if why else result["note"] is None
    return result
