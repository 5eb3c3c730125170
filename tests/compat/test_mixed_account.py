"""One account with a device on 0.6.0 and one on our version."""

from asyncio import gather, sleep
from base64 import b64decode, b64encode

import pytest

from kits.account_kit import get, group, link, members, put, restart, sees, settings, shows, start, until
from peers import released
from sim.town.system import OURS, released_program
from sim.town.town import in_town

pytestmark = pytest.mark.long


async def cast(town):
    return await gather(start(town), start(town, program=released_program(released.EIGHTH)), start(town))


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
@pytest.mark.parametrize("founder", ["ours", "0.6.0"])
@in_town
async def test_all_follows_in_both_directions_until_the_first_device_is_removed(town, founder, way):
    ours, old, ben = await cast(town)
    first, second = (ours, old) if founder == "ours" else (old, ours)
    club = await group(ben, "club", first)
    await whisper(ben, club, first, b"early")
    recovery = (await first.call("account.create", **{"name": "Desk"} if first is ours else {}))["recovery"]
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


@in_town
async def test_0_6_0_takes_a_handover_that_names_an_earlier_person_and_fetches_the_rest_once_updated(town):
    ours, old, ben = await cast(town)
    club = await group(ben, "club", ours)
    await whisper(ben, club, ours, b"to the earlier")
    await whisper(ours, club, ben, b"from the earlier")
    await ben.call("group.remove", topic_id=club, endpoint_id=ours.id)
    await until(lambda: members(ours, club, "standing"), "removed")
    await ours.call("topic.join", **await ben.invite(club))
    await ours.call("group.wait", topic_id=club)
    await whisper(ben, club, ours, b"to the present")
    await ours.call("account.create")
    await link(ours, old)
    await shows(old, club="in")
    await reads(old, club, b"to the present", with_person=True)
    await reads(old, club)

    await old.quit()
    old.program = OURS
    await old.start()
    await sleep(10)
    result = await old.call("account.fetch", endpoint_id=ours.id)
    await reads(old, club, b"to the earlier", b"from the earlier", b"to the present", with_person=True)
    assert (result["fetched"], result["note"]) == ([club], None)
