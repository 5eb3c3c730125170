"""One account with a device on the last release and one on our version."""

from asyncio import gather, sleep
from base64 import b64decode, b64encode

import pytest

from kits.account_kit import get, group, link, members, put, restart, sees, settings, shows, start, until
from sim.town.system import released_program
from sim.town.town import in_town

pytestmark = pytest.mark.long


async def cast(town):
    return await gather(start(town), start(town, program=released_program()), start(town))


async def whisper(sender, topic, receiver, text):
    person = await members(receiver, topic, "person")
    await sender.call(
        "group.send_private", topic_id=topic, person=person, payload_b64=b64encode(text).decode()
    )
    await sleep(2)


async def reads(laptop, topic, *texts, **filters):
    async def read():
        page = await laptop.call("topic.history", topic_id=topic, **filters)
        return sorted(b64decode(one["payload_b64"]) for one in page["messages"])

    await until(read, sorted(texts))


@pytest.mark.parametrize("way", ["link", "secret"])
@pytest.mark.parametrize("founder", ["ours", "released"])
@in_town
async def test_all_follows_in_both_directions_until_the_first_device_is_removed(town, founder, way):
    ours, old, ben = await cast(town)
    first, second = (ours, old) if founder == "ours" else (old, ours)
    club = await group(ben, "club", first)
    await whisper(ben, club, first, b"early")
    recovery = (await first.call("account.create", name="Desk"))["recovery"]
    if way == "link":
        await link(first, second)
    else:
        await second.call("account.join", secret=recovery, bootstrap=[first.id])
    await shows(second, club="in")
    await sees(ben, club, [ben], [ours, old])
    for laptop, name in ((ours, "ours"), (old, "old")):
        await group(laptop, name)
        await put(laptop, name, b"set")
        await laptop.say(club, name.encode(), if_isolated="queue")
        await whisper(laptop, club, ben, name.encode())
    for laptop in (ours, old):
        await restart(laptop)
        await shows(laptop, club="in", ours="in", old="in")
        await until(lambda: settings(laptop), {"ours": b"set", "old": b"set"})  # noqa: B023
        await reads(laptop, club, b"ours", b"old")
        await reads(laptop, club, b"early", b"ours", b"old", with_person=True)

    await second.call("account.unlock", recovery=recovery)
    await second.call("account.remove", endpoint_id=first.id)
    await sees(ben, club, [ben], [second])
    await until(lambda: get(first, "standing"), "removed")
    await ben.say(club, b"later", if_isolated="queue")
    await reads(second, club, b"ours", b"old", b"later")
    await reads(first, club, b"ours", b"old")
