"""A device does not call a key missing before the state has arrived, and does not refuse for ever."""

from asyncio import create_task, gather, sleep
from random import Random

import pytest

from kits import account_kit
from kits.newcomer_kit import BUDGET, SLOW, answers_at_once, fill, get, newcomer
from kukuri_sidecar.errors import NotCaughtUp, UnknownTopic
from kukuri_sidecar.events import StateSyncedEvent
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.rooms.backup.writing import back_up
from kukuri_sidecar.rooms.shared_state.first_catch_up import WAIT_S
from sim.family import founder, start
from sim.town.internet import Line
from sim.town.town import in_town

CRAWLING = Line(down_kbit=200, round_trip_s=0.04)
PRIVATE = {"key_hex": Random(0).randbytes(32).hex()}


async def filled(town, count=10):
    await fill(ada := await founder(town), count)
    return ada


async def refusal_s(town, device):
    """Return how long both reads take to fail."""
    began = town.now
    reads = get(device), device.call("state.list")
    for error in await gather(*reads, return_exceptions=True):
        assert isinstance(error, NotCaughtUp)
        assert "`partial: true`" in error.message
    return town.now - began


def ends_heard(device):
    """Return a list that gets each `state.synced` without `partial` from now on."""
    ends = []

    def hear(event):
        if isinstance(event, StateSyncedEvent) and not event.partial:
            ends.append(event)

    device.laptop.on_event = hear
    return ends


async def stranded(town, count=1):
    """Return Ada, who has gone offline, and newcomers who have got only a part of her state."""
    ada = await filled(town)
    others = [await newcomer(town, ada, CRAWLING) for _ in range(count)]
    await sleep(5)
    await ada.laptop.quit()
    await sleep(40)
    return ada, *others


@in_town
async def test_a_newcomer_on_a_slow_line_reads_the_groups_value(town):
    ben = await newcomer(town, await filled(town))
    early = await ben.call("state.get", key="budget", partial=True)
    assert (early["value_b64"], early["partial"]) == (None, True)
    value, page = await gather(get(ben), ben.call("state.list", limit=1))
    assert value == page["entries"][0]["value_b64"] == BUDGET
    await answers_at_once(town, ben)


@in_town
async def test_a_read_answers_when_its_key_arrives_and_holds_up_no_write(town):
    ben = await newcomer(town, await filled(town, 20), CRAWLING)
    waiting, began = create_task(refusal_s(town, ben)), town.now
    await sleep(0)
    await ben.call("state.set", key="own", value_b64=BUDGET)
    await ben.call("state.delete", key="gone")
    assert (await get(ben, "own"), await get(ben, "gone")) == (BUDGET, None)
    assert town.now - began < 0.1
    assert await get(ben, "photo/19")
    assert town.now - began < WAIT_S / 2
    assert await waiting == pytest.approx(WAIT_S, abs=0.1)
    await sleep(60)
    assert await get(ben) == BUDGET


@in_town
async def test_a_leave_ends_a_waiting_read(town):
    ben = await newcomer(town, await filled(town), CRAWLING)
    waiting = create_task(get(ben))
    await sleep(1)
    await ben.call("topic.leave")
    with pytest.raises((UnknownTopic, NotCaughtUp)):
        await waiting


@pytest.mark.parametrize("end", ["quit", "kill"])
@in_town
async def test_both_standings_outlast_a_restart(town, end):
    ada, ben = await stranded(town)
    await getattr(ben.laptop, end)()
    await ben.laptop.start()
    assert await refusal_s(town, ben) < 0.1
    assert (await ben.call("state.list", partial=True))["partial"]

    ben.laptop.router.set_line(SLOW)
    await ada.laptop.start()
    await sleep(30)
    await ben.call("state.list")
    await gather(getattr(ben.laptop, end)(), ada.laptop.kill())
    await ben.laptop.start()
    await answers_at_once(town, ben)


@in_town
async def test_a_kill_at_the_admission_leaves_the_device_waiting(town):
    ada = await filled(town)
    ben = await newcomer(town, ada, CRAWLING)
    await gather(ben.laptop.kill(), ada.laptop.kill())
    await ben.laptop.start()
    assert await refusal_s(town, ben) < 0.1


@in_town
async def test_a_restored_backup_keeps_its_standing(town, tmp_path):
    ada, ben = await stranded(town)
    await ben.laptop.quit()
    for device in (ada, ben):
        path, profile = tmp_path / device.laptop.id, device.laptop._profile
        back_up(profile, path, None, lambda *_: None, files=False, overwrite=False, unencrypted=True)
        device.laptop.wipe()
        restore(path, device.laptop._profile, None, lambda *_: None, new_device=False)
    await ada.laptop.start()
    await answers_at_once(town, ada)
    await ada.laptop.quit()
    await ben.laptop.start()
    assert await refusal_s(town, ben) < 0.1


@in_town
async def test_another_newcomer_ends_nothing_until_it_has_caught_up_itself(town):
    ada, ben, cleo = await stranded(town, 2)
    for device in (ben, cleo):
        device.laptop.router.set_line(SLOW)
    await sleep(30)
    assert (await cleo.call("topic.sync"))["complete"]
    assert (await cleo.call("topic.sync"))["partial"]
    assert await refusal_s(town, cleo) == pytest.approx(WAIT_S, abs=0.1)

    await cleo.laptop.call("peer.set", endpoint_id=ada.laptop.id, blocked=True)
    await ada.laptop.start()
    await sleep(30)
    assert await get(cleo) == BUDGET
    await answers_at_once(town, cleo)


@in_town
async def test_newcomers_whom_everybody_else_has_left_stop_waiting(town):
    ada = await filled(town)
    ben, cleo = [await newcomer(town, ada, CRAWLING) for _ in range(2)]
    await sleep(3)
    membership = ada.laptop.sidecar.node.groups.open[bytes.fromhex(ada.topic_id)]
    with ada.laptop._running():
        membership.farewell()  # A real leave would first hand the state over.
    await sleep(3)
    await ada.laptop.kill()
    await sleep(60)
    for device in (ben, cleo):
        assert await get(device) is None
        await answers_at_once(town, device)


@in_town
async def test_a_keeper_counts_as_a_supplier_once_it_has_caught_up(town):
    ada = await filled(town)
    keeper = await start(town, line=CRAWLING)
    invitation = (await ada.call("topic.invite", role="keeper"))["invitation"]
    await keeper.laptop.call("topic.join", invitation=invitation, remember=True)
    await sleep(3)
    ben = await newcomer(town, ada, CRAWLING)
    await sleep(5)
    await ada.laptop.quit()
    for device in (keeper, ben):
        device.laptop.router.set_line(SLOW)
    await sleep(40)
    assert (await ben.call("topic.sync"))["complete"]
    assert await refusal_s(town, ben) == pytest.approx(WAIT_S, abs=0.1)

    await ben.laptop.quit()
    await ada.laptop.start()
    await sleep(30)
    await ada.laptop.quit()
    await ben.laptop.start()
    await sleep(15)
    assert await get(ben) == BUDGET
    await answers_at_once(town, ben)


@in_town
async def test_a_full_state_ends_the_wait(town):
    ben = await newcomer(town, await filled(town), state={"max_bytes": 200_000})
    assert (await ben.call("state.list"))["full"]
    await answers_at_once(town, ben)


@in_town
async def test_an_empty_group_and_its_creator_answer(town):
    ada = await founder(town)
    await answers_at_once(town, ada)
    ben, began = await newcomer(town, ada), town.now
    assert await get(ben) is None
    assert town.now - began < 1
    await gather(ben.laptop.kill(), ada.laptop.kill())
    for device in (ada, ben):
        await device.laptop.start()
        await answers_at_once(town, device)
        await device.laptop.kill()


@in_town
async def test_a_removed_device_reads_what_it_has(town):
    ada = await filled(town)
    ben = await newcomer(town, ada, CRAWLING)
    ends = ends_heard(ben)
    assert (await ben.call("state.list", partial=True))["partial"]
    await ada.call("group.remove", endpoint_id=ben.laptop.id)
    await sleep(10)
    assert ends
    assert await get(ben) is None
    await answers_at_once(town, ben)


@in_town
async def test_a_linked_laptop_reads_the_desktops_settings(town):
    desktop, laptop = await account_kit.start(town), await account_kit.start(town, line=SLOW)
    await desktop.call("account.create")
    assert await account_kit.settings(desktop) == {}
    await account_kit.put(desktop, "muted", b"500")
    for number in range(15):
        await account_kit.put(desktop, f"theme/{number}", Random(number).randbytes(50_000))
    await laptop.call("account.join", secret=(await desktop.call("account.link"))["link"])
    while await account_kit.get(laptop, "standing") != "active":  # noqa: ASYNC110 - as early as a host can
        await sleep(0.01)
    muted = {"topic_id": await account_kit.get(laptop, "store"), "key": "muted"}
    assert (await laptop.call("state.get", **muted, partial=True))["value_b64"] is None
    assert (await laptop.call("state.get", **muted))["value_b64"] == BUDGET


@pytest.mark.parametrize(("line", "found"), [(SLOW, BUDGET), (CRAWLING, None)], ids=["slow", "crawling"])
@in_town
async def test_a_room_by_name_waits_only_while_it_is_supplied(town, line, found):
    room = {"topic": "square", "state": {}, "max_message_bytes": 1 << 18}
    ada, ben = await start(town), await start(town, line=line)
    ada.topic_id = ben.topic_id = await ada.laptop.join(**room)
    await answers_at_once(town, ada)
    await fill(ada)
    await ben.laptop.join(**room, bootstrap=[(await ada.laptop.call("node.ticket"))["ticket"]])
    while not ben.laptop.neighbors(ben.topic_id):  # noqa: ASYNC110 - as early as a host can
        await sleep(0.01)
    began = town.now
    assert await get(ben) == found
    assert town.now - began < WAIT_S + 0.1


async def invited(town, line=SLOW, **room):
    """Return Ada with a budget in a room that is no group, Ben who has not joined yet, and an invitation."""
    ada, ben = await start(town), await start(town, line=line)
    ada.topic_id = ben.topic_id = await ada.laptop.join(topic="flat", state={}, **room)
    await fill(ada, 0)
    return ada, ben, (await ada.call("topic.invite"))["invitation"]


@pytest.mark.parametrize(
    ("room", "line"),
    [(PRIVATE, SLOW), ({}, SLOW), (PRIVATE, Line(round_trip_s=1.6))],
    ids=["private", "public", "far"],
)
@in_town
async def test_a_read_just_after_a_join_by_invitation_waits_for_the_inviter(town, room, line):
    _, ben, invitation = await invited(town, line, **room)
    await ben.laptop.join(invitation=invitation)
    value, page = await gather(get(ben), ben.call("state.list"))
    assert (value, len(page["entries"])) == (BUDGET, 1)


@pytest.mark.parametrize(("why", "most_s"), [("away", WAIT_S), ("left", 7), ("offline", 1)])
@in_town
async def test_a_first_dial_that_finds_nobody_ends_the_wait_and_says_so(town, why, most_s):
    ada, ben, invitation = await invited(town, **PRIVATE)
    if why == "offline":
        await ben.laptop.call("node.set_offline", offline=True)
    else:
        await (ada.laptop.quit() if why == "away" else ada.call("topic.leave", discard=True))
    await ben.laptop.join(invitation=invitation)
    ends = ends_heard(ben)
    was_partial = "partial" in await ben.call("state.list", partial=True)
    assert was_partial or why == "offline"
    await sleep(most_s)
    assert len(ends) == was_partial
    await answers_at_once(town, ben)


@in_town
async def test_the_loss_of_the_only_supplier_is_announced_as_an_end(town):
    ada, ben, invitation = await invited(town, CRAWLING, **PRIVATE, max_message_bytes=1 << 18)
    await fill(ada)
    await ben.laptop.join(invitation=invitation)
    await sleep(5)
    ends = ends_heard(ben)
    assert (await ben.call("state.list", partial=True))["partial"]
    await ada.laptop.kill()
    await sleep(60)
    assert [one.complete for one in ends] == [False]
