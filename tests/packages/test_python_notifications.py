"""``notifications`` in both Python clients. What must not come is sent before something that must."""

import os
import time

import anyio
import pytest
from kukuri_client import Kukuri, TestNetwork, aio

from peers.sidecar import DEADLINE_S, ROOT, command

pytestmark = pytest.mark.long

ENV = os.environ | {"PYTHONPATH": str(ROOT / "sidecar")}


@pytest.fixture(scope="module")
def options():
    with TestNetwork(command(), env=ENV) as network:
        yield {"network": network, "command": command(), "env": ENV, "ephemeral": True}


@pytest.fixture
def nodes(options):
    with (
        Kukuri.open("ada", **options) as ada,
        Kukuri.open("phone", **options) as phone,
        Kukuri.open("ben", **options) as ben,
    ):
        yield ada, phone, ben


def until(is_true):
    end = time.monotonic() + DEADLINE_S
    while not is_true():
        assert time.monotonic() < end
        time.sleep(0.01)


def enter(node, invitation, **options):
    room = node.join(invitation, **options)
    if room.standing:
        room.admitted()
    until(lambda: len(room.members) > 1)
    return room


def take(loop):
    room, message = loop.get(DEADLINE_S)
    return room, message.data["text"]


def test_only_the_news_of_others_come_also_from_later_rooms(nodes):
    ada, phone, ben = nodes
    bens, bens_later = ben.create("family"), ben.create("club")
    room = enter(ada, bens.invite())
    phones = enter(phone, room.link())
    bens.send({"text": "old"})
    bens.send_private(room.person, {"text": "old and private"})
    until(lambda: room.count(with_person=True) == 1)
    loop, muted = ada.notifications(), ada.notifications(not_from=[ben.id])
    sent = bens.send({"text": "new"})
    assert take(loop) == (room, "new")
    assert room.messages(folded=True).get(DEADLINE_S).data == {"text": "old"}
    bens.edit(sent.id, {"text": "edited"})
    bens.react(sent.id, "👍")
    bens.send({"text": "typing"}, keep=False)
    room.send({"text": "own"})
    phones.send({"text": "own phone"})
    until(lambda: room.count() == 6)
    bens.send_private(room.person, {"text": "private"})
    assert take(loop) == (room, "private")
    bens.send({"text": "read while it waited"})
    until(lambda: room.count() == 7)
    room.mark_read()
    bens.send({"text": "last"})
    assert take(loop) == (room, "last")

    room.leave(discard=True)
    bens_later.send({"text": "backlog"})
    later = enter(ada, bens_later.invite(), schema={"messages": lambda data: "text" in data})
    until(lambda: later.count() == 1)
    bens_later.send({})
    bens_later.send({"text": "welcome"})
    assert take(loop) == (later, "welcome")
    with pytest.raises(TimeoutError):
        muted.get(0)
    ada.close()
    assert [*loop, *ada.notifications()] == []


def test_after_an_outage_what_is_still_unread_comes(nodes):
    ada, phone, ben = nodes
    bens = ben.create("outage")
    room = enter(ada, bens.invite())
    phones = enter(phone, room.link())
    loop = ada.notifications(mark="all")
    ada.set_offline(True)
    bens.send({"text": "read on the phone"})
    until(lambda: phones.count() == 1)
    phones.mark_read("all")
    phone.close()  # This sends the mark at once.
    bens.send({"text": "missed"})
    ada.set_offline(False)
    assert take(loop) == (room, "missed")


@pytest.mark.anyio
@pytest.mark.parametrize("anyio_backend", ["asyncio"])
async def test_a_room_counts_without_a_history_and_once_after_it_has_got_one(options):
    async with aio.Kukuri.open("ada", **options) as ada, aio.Kukuri.open("ben", **options) as ben:
        await ada.call("topic.leave", topic_id=(await ada.join("left by a call")).id)
        loop, bens = ada.notifications(), await ben.join("lobby")
        with anyio.move_on_after(0.01):
            await loop.get()
        room = await ada.join(await bens.invite())
        await room.send("own")
        await bens.send("hello")
        found, message = await loop.get(DEADLINE_S)
        assert (found, message.data) == (room, "hello")
        for node in (ada, ada, ben):
            await node.join("lobby", history=True)
        for text in ("one", "two"):
            await bens.react((await bens.send(text)).id, "👍")
            assert (await loop.get(DEADLINE_S))[1].data == text
        await bens.send("kept")
        for limit_s in (
            0.0002 * step for step in range(1, 300)
        ):  # Some reads are cancelled during the check.
            with anyio.move_on_after(limit_s):
                _, message = await loop.get()
                break
        assert message.data == "kept"
        loop.close()
        assert [one async for one in loop] == []


def test_a_waking_device_waits_for_the_marks_of_each_channel(nodes):
    ada, phone, ben = nodes
    bens = ben.create("waking")
    room = enter(ada, bens.invite())
    phones, loop = enter(phone, room.link()), ada.notifications(by="channel")
    ada.set_offline(True)
    marks = {"dogs": "dogs", 7: "7", None: "", "x" * 257: "", "cats": ""}
    for at, (channel, mark) in enumerate(marks.items()):
        bens.send({"text": channel, "channel": channel})
        until(lambda at=at: phones.count() == at + 1)
        phones.mark_read(mark)
    time.sleep(1.1)  # Younger messages count as live.
    ada.set_offline(False)
    assert take(loop) == (room, "cats")
    with pytest.raises(TypeError, match="name of a field"):
        ada.notifications(by=1)
