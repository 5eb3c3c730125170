"""Edits and reactions of people who have several devices, or who come and go."""

from asyncio import sleep

import pytest

from kukuri_sidecar.errors import NotPermitted
from sim.family import count, founder, guest, listed, send, switch
from sim.timeline import data_of
from sim.town.town import in_town

PLAIN, RED = "\u2764", "\u2764\ufe0f"


async def edit(device, post, **fields):
    sent = await device.call("topic.edit", message_id=post, fields=fields)
    await sleep(1)
    return sent


async def react(device, post, emoji, *, on=True):
    result = await device.call("topic.react", message_id=post, emoji=emoji, on=on)
    await sleep(2)
    return result["changed"]


async def content(device):
    return data_of((await listed(device, folded=True))[0])


async def reactions(device):
    return [tuple(one.values()) for one in (await listed(device, folded=True))[0]["reactions"]]


def records(device):
    (membership,) = device.laptop.sidecar.node.groups.open.values()
    return len(membership.group.log.entries)


def on_disk(device):
    store = device.laptop.sidecar.node.history.of(bytes.fromhex(device.topic_id)).store
    return sum(not row.kind for row in store.arrived(0, store.last, 100))


@in_town
async def test_the_latest_change_of_each_field_wins(town):
    ada = await founder(town)
    laptop, post = await guest(town, ada, "device"), await send(ada, {"text": "a", "pinned": 1})
    await edit(ada, post, text="PIN 1234")
    await switch(laptop, is_up=False)
    await edit(ada, post, text="no PIN", when="six")
    for when in ("seven", "eight"):
        await edit(ada, post, when=when)
    await edit(laptop, post, when="cancelled")
    await edit(laptop, post, pinned=True, text="PIN 1234")
    await switch(laptop, is_up=True)
    assert (
        await content(ada) == await content(laptop) == {"text": "no PIN", "when": "cancelled", "pinned": True}
    )
    assert (await content(ada))["pinned"] is True
    ada.laptop.ahead_s = -3_600
    await edit(ada, post, when="nine")
    assert (await content(ada))["when"] == "nine"


@pytest.mark.parametrize("has_left", [False, True])
@in_town
async def test_no_reader_gets_the_edits_of_a_deleted_message_and_few_are_logged(town, has_left):
    ada = await founder(town)
    ben = await guest(town, ada)
    post = await send(ben, {"text": "secret"})
    await send(ben, {"kind": "edit", "target": post, "text": "secret"})
    for number in range(5):
        await edit(ben, post, text=f"secret {number}")
    await switch(ben, is_up=False)
    if has_left:
        await ada.call("group.remove", endpoint_id=ben.laptop.id)
    before = records(ada)
    assert await count(ada, search="secret") == 7
    await ada.call("topic.retract", message_id=post)
    assert records(ada) - before == (6 if has_left else 2)
    assert await listed(ada) == await listed(ada, search="secret") == []
    await ada.laptop.quit()
    await ada.laptop.start()
    await ada.call("topic.follow", past=True)
    await sleep(1)
    assert not [one for one in ada.laptop.events if getattr(one, "kind", None) == "message"]
    await switch(ben, is_up=True)
    assert on_disk(ada) == 1


@in_town
async def test_a_receiver_who_is_an_admin_retracts_no_edit(town):
    ada = await founder(town, at_home=True)
    ben = await guest(town, ada, at_home=True)
    post = await send(ben, {"text": "a"}, person=ada.who)
    await edit(ben, post, text="b")
    before = records(ada)
    await ada.call("topic.retract", message_id=post)
    await sleep(5)
    assert (records(ada) - before, on_disk(ada)) == (1, 0)


@in_town
async def test_two_spellings_are_one_reaction_which_a_returning_member_can_take_back(town):
    ada = await founder(town)
    ben, cem = await guest(town, ada), await guest(town, ada)
    post = await send(ben, {})
    await react(ben, post, PLAIN)
    assert await reactions(ada) == [(PLAIN, 1, False)]
    await react(cem, post, RED)
    assert await reactions(ada) == [(RED, 2, False)]
    assert await reactions(ben) == [(PLAIN, 2, True)]
    await ada.call("group.remove", endpoint_id=ben.laptop.id)
    await sleep(5)
    await ben.laptop.join(invitation=(await ada.call("topic.invite"))["invitation"])
    await ben.call("group.wait")
    await sleep(10)
    assert await reactions(ben) == [(PLAIN, 2, True)]
    with pytest.raises(NotPermitted):
        await edit(ben, post, text="b")
    assert [await react(ben, post, RED, on=on) for on in (True, False)] == [False, True]
    (left,) = await listed(ada, where={"kind": "reaction", "target": post})
    await ada.call("topic.retract", message_id=left["message_id"])
    assert await reactions(ada) == []
