"""Which limits a join gives a history, and that no join deletes stored messages without `discard`."""

from asyncio import sleep

import pytest

from kits.dates_kit import heard, listed, started
from kits.room_secrets import PASSWORD
from sim.town.host import node
from sim.town.keeper import keeper
from sim.town.system import released_program
from sim.town.town import in_town

FOREVER = {"hours": None, "max_messages": None, "max_bytes": 1 << 30, "forever": True}
DAY = {"hours": 24, "max_messages": 1_000, "max_bytes": 4 << 20, "forever": False}
PRIVATE_DAY = DAY | {"max_messages": 10_000, "max_bytes": 64 << 20}
PUBLIC, LOCKED = {"topic": "garden"}, {"topic": "garden", "password": PASSWORD}
KEY = {"key_hex": bytes(range(32)).hex()}
TEXTS = ["one", "two", "three"]


async def join(laptop, **params):
    return await laptop.call("topic.join", mode="signed", **params)


async def write(laptop, room, texts=TEXTS):
    for text in texts:
        await laptop.say(room, text.encode(), if_isolated="queue")
        await sleep(1)


async def restart(laptop, days=0):
    await laptop.quit()
    laptop.town.skip_days(days)
    await laptop.start()


def codes(joined):
    return [note["code"] for note in joined["notes"]]


@pytest.mark.parametrize("way", [LOCKED, KEY], ids=["password", "key"])
@in_town
async def test_what_is_written_alone_on_friday_reaches_a_newcomer_on_monday(town, way):
    ada = await started(town)
    room = (await join(ada, **way, history={}))["topic_id"]
    await write(ada, room)
    await restart(ada, days=3)
    assert (await join(ada, **way, history={}))["history"] == FOREVER
    assert await listed(ada, room) == TEXTS
    assert (await ada.call("topic.sync", topic_id=room, timeout_ms=0))["unsent"]

    ben = await started(town)
    await sleep(2)
    assert (await join(ben, **await ada.invite(room)))["history"] == FOREVER
    await sleep(10)
    assert await listed(ben, room) == TEXTS


@pytest.mark.parametrize(("way", "history"), [(PUBLIC, {}), (KEY, DAY)], ids=["public", "named"])
@in_town
async def test_a_limit_of_a_day_stays_and_what_it_drops_unsent_is_reported(town, way, history):
    ada = await started(town)
    room = (await join(ada, **way, history=history, remember=True))["topic_id"]
    await write(ada, room)
    await restart(ada, days=3)
    assert (await join(ada, **way, history={}))["history"] == DAY

    # Each of them passes the limit on, and a neighbour's clock confirms that the messages are too old.
    inviter = ada
    for _ in range(2):
        guest = await started(town)
        await sleep(2)
        assert (await join(guest, **await inviter.invite(room), history={}))["history"] == DAY
        inviter = guest
    await sleep(200)
    assert [one["state"] for one in heard(ada, "topic.published")][-3:] == ["expired"] * 3


@pytest.mark.long
@pytest.mark.last_release
@in_town
async def test_a_released_member_keeps_all_and_follows_a_named_limit(town):
    old, ben = await started(town, program=released_program()), await started(town)
    await sleep(2)
    room = (await join(old, **KEY, history={}))["topic_id"]
    invitation = await old.invite(room)
    assert (await join(ben, **invitation))["history"] == FOREVER
    await sleep(5)
    await write(ben, room)
    for laptop in (old, ben):
        await laptop.quit()
    town.skip_days(3)
    await ben.start()
    await join(ben, **invitation)
    await old.start()
    await join(old, **KEY, bootstrap=[(await ben.call("node.ticket"))["ticket"]], history={})
    await sleep(200)
    await write(ben, room, ["news"])
    for laptop in (old, ben):
        assert await listed(laptop, room) == [*TEXTS, "news"]
        assert heard(laptop, "topic.mismatch") == []

    named = (await join(ben, **LOCKED, history={"hours": 24}))["topic_id"]
    assert (await join(old, **await ben.invite(named)))["history"] == PRIVATE_DAY


@pytest.mark.long
@pytest.mark.last_release
@pytest.mark.parametrize(
    ("options", "limits", "guests_limits"),
    [
        pytest.param({"history": {}}, FOREVER, FOREVER, id="none named"),
        pytest.param({"history": {"hours": 24}}, DAY, FOREVER, id="a day"),
        pytest.param({"history": {"hours": 24}, "remember": True}, DAY, DAY, id="a day, remembered"),
    ],
)
@in_town
async def test_limits_that_a_release_has_saved_stay(town, options, limits, guests_limits):
    ada = await started(town, program=released_program())
    await join(ada, **KEY, **options)
    await ada.quit()
    ada.program = (ben := await started(town)).program
    await ada.start()
    joined = await join(ada, **KEY, history={})
    assert joined["history"] == limits
    assert (await join(ben, **await ada.invite(joined["topic_id"])))["history"] == guests_limits


@in_town
async def test_a_keeper_and_a_node_without_a_profile_keep_such_a_room_for_days(town):
    async with node(town) as ada:
        room = (await ada.call("topic.join", **KEY, history={}))["topic_id"]
        await write(ada.laptop, room)
        line = (await ada.call("topic.invite", topic_id=room, role="keeper"))["invitation"]
        async with keeper(town, town.new_folder(), line) as served:
            await sleep(10)
            town.skip_days(3)
            await sleep(200)
            assert await listed(ada.laptop, room) == TEXTS
            await ada.call("topic.leave", topic_id=room)
            ticket = (await served.laptop.call("node.ticket"))["ticket"]
            await ada.call("topic.join", **KEY, history={}, bootstrap=[ticket])
            await sleep(30)
            assert await listed(ada.laptop, room) == TEXTS


LOWERINGS = {
    "count": ({"hours": 100}, {"max_messages": 2}),
    "size": ({"hours": 100}, {"max_bytes": 500}),
    "age": ({"hours": 100}, {"hours": 30}),
    "size for ever": ({"forever": True}, {"max_bytes": 500}),
    "leaving for ever": ({"forever": True}, {"hours": 30}),
    "a small for ever": ({"hours": 100}, {"forever": True, "max_bytes": 500}),
}


@pytest.mark.parametrize("state", ["joined", "paused", "not open"])
@pytest.mark.parametrize("lowering", LOWERINGS)
@in_town
async def test_lower_limits_delete_only_with_discard(town, lowering, state):
    (former, lower), ada = LOWERINGS[lowering], await started(town)
    first = await join(ada, **KEY, history=former)
    await write(ada, room := first["topic_id"])
    await restart(ada, days=2)
    if state != "not open":
        await join(ada, **KEY, history={})
    if state == "paused":
        await ada.call("topic.leave", topic_id=room, forget=False)

    joined = await join(ada, **KEY, history=lower)
    assert (joined["history"], codes(joined)) == (first["history"], ["history_limits_kept"])
    await restart(ada)
    assert (await join(ada, **KEY, history={}))["history"] == first["history"]
    assert await listed(ada, room) == TEXTS

    joined = await join(ada, **KEY, history=lower, discard=True)
    await sleep(1)
    assert (joined["history"] | lower, codes(joined)) == (joined["history"], [])
    assert len(await listed(ada, room)) < len(TEXTS)


@pytest.mark.parametrize("is_open", [True, False])
@in_town
async def test_lower_limits_that_delete_nothing_apply(town, is_open):
    ada, lower = await started(town), {"hours": 1, "max_messages": 3, "max_bytes": 3 * 219 + 11}
    await write(ada, room := (await join(ada, **KEY, history={}))["topic_id"])
    if not is_open:
        await restart(ada)
    joined = await join(ada, **KEY, history=lower)
    await sleep(1)
    assert (joined["history"], codes(joined)) == (lower | {"forever": False}, [])
    assert await listed(ada, room) == TEXTS
