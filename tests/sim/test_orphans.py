"""A leave does not erase the last copy of what a device that has left had relied on it for."""

from asyncio import sleep

import pytest

from kits.named_rows import table
from kukuri_sidecar.errors import LastCopy
from sim.family import count, founder, guest, send
from sim.leavers import (
    SITUATIONS,
    WRITES,
    leaves,
    private_room,
    refusal,
    restart,
    restart_without_the_topic,
    with_keeper,
)
from sim.safe_files import away, back, is_sent, opens, share
from sim.town.town import in_town


async def group_of_three(town):
    ada = await founder(town)
    return ada, await guest(town, ada), await guest(town, ada)


async def holds(device):
    return await count(device) + len((await device.call("state.list"))["entries"])


@pytest.mark.parametrize("is_shown", [False, True])
@table(
    "what, situation",
    {f"message-{one}": ("message", one) for one in SITUATIONS}
    | {f"value-{one}": ("value", one) for one in ("restarted", "unjoined")},
)
@in_town
async def test_a_member_leaves_offline_exactly_if_another_has_a_leavers_entries(
    town, what, situation, is_shown
):
    ada, ben, cem = await group_of_three(town)
    if not is_shown:
        await away(ada)
    await WRITES[what](ben)
    assert await is_sent(ben)
    await leaves(ben)
    await sleep(5)
    assert await is_sent(cem, 0)
    if is_shown:
        await away(ada)
    await SITUATIONS[situation](cem)
    if is_shown:
        await leaves(cem)
    else:
        assert await refusal(cem) == ["unsent"]
        assert (await cem.call("topic.leave", discard=True))["reasons"] == ["unsent"]


@pytest.mark.parametrize("what", WRITES)
@pytest.mark.parametrize("kind", ["group", "room"])
@in_town
async def test_a_leavers_entries_pass_from_member_to_member(town, kind, what):
    ada, ben, cem = await (group_of_three(town) if kind == "group" else private_room(town, 3))
    await away(ada)
    await WRITES[what](ben)
    await leaves(ben)
    assert await refusal(cem) == ["unsent"]
    await restart(cem)
    assert await refusal(cem) == ["unsent"]
    await back(ada)
    if kind == "room":
        await cem.call("topic.join", remember=True)
    await leaves(cem)
    assert await holds(ada) == 1


@in_town
async def test_a_device_that_removes_itself_has_left(town):
    ada, ben, cem = await group_of_three(town)
    await away(ada)
    await send(ben, {})
    await leaves(ben, "group.remove", endpoint_id=ben.laptop.id)
    await away(ben)
    await restart(cem)
    assert await refusal(cem, "group.remove", endpoint_id=cem.laptop.id) == ["unsent"]


@pytest.mark.parametrize("has_left", [False, True])
@in_town
async def test_a_removed_author_keeps_nobody_from_leaving(town, has_left):
    ada, ben, cem = await group_of_three(town)
    await ada.call("group.export")
    await away(cem)
    await send(ben, {})
    assert await is_sent(ben)
    if has_left:
        await leaves(ben)
        assert await refusal(ada) == ["unsent"]
    await ada.call("group.remove", endpoint_id=ben.laptop.id)
    [history] = ada.laptop.sidecar.node.history.open.values()
    assert await count(ada) == 1
    assert not await history.orphans.exists()


@in_town
async def test_a_removed_device_owes_nothing_for_those_who_have_left(town):
    ada, ben, cem = await group_of_three(town)
    await away(ada)
    await send(ben, {})
    await leaves(ben)
    await away(cem)
    await back(ada)
    await ada.call("group.remove", endpoint_id=cem.laptop.id)
    await back(cem)
    assert (await cem.call("group.members"))["standing"] == "removed"
    await leaves(cem)


@pytest.mark.parametrize("holder", ["member", "keeper"])
@in_town
async def test_a_leavers_entries_count_again_when_their_holder_has_gone(town, holder):
    ben, ada, keeper = await with_keeper(town)
    cem, dan = await guest(town, ada), await guest(town, ada)
    await away(ada, keeper if holder == "member" else dan)
    await send(ben, {})
    await leaves(ben)
    await sleep(5)
    assert (await cem.call("topic.leave", dry_run=True))["reasons"] == []
    await (dan if holder == "member" else keeper).call("topic.leave")
    await sleep(5)
    assert await refusal(cem) == ["unsent"]


@in_town
async def test_the_last_reader_is_told_only_that(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    await send(ben, {})
    await leaves(ben)
    await sleep(5)
    assert await refusal(ada) == ["last_reader"]


@pytest.mark.parametrize("situation", ["joined", "restarted"])
@pytest.mark.parametrize("what", WRITES)
@in_town
async def test_a_room_forgets_a_holder_who_leaves(town, what, situation):
    ada, ben = await private_room(town, 2)
    await WRITES[what](ada)
    assert await is_sent(ada)
    await leaves(ben)
    assert not await is_sent(ada, 0)
    await SITUATIONS[situation](ada)
    assert await refusal(ada) == ["unsent"]


@in_town
async def test_a_room_forgets_the_receipt_of_a_holder_who_leaves(town):
    ada, ben = await private_room(town, 2)
    file = await share(ada)
    assert await opens(ben, file)
    assert await is_sent(ada)
    await leaves(ben)
    assert await refusal(ada) == ["unsent", "files"]


@in_town
async def test_a_public_room_keeps_counting_a_holder_who_leaves(town):
    ada, ben = await private_room(town, 2, password=None)
    for one in (ada, ben):
        await send(one, {})
        assert await is_sent(one)
    await leaves(ben)
    await sleep(5)
    await leaves(ada)


@in_town
async def test_a_member_whose_leave_was_refused_counts_as_before(town):
    ada, ben, cem = await group_of_three(town)
    await away(cem)
    await send(ada, {})
    await send(ben, {})
    assert await refusal(ada) == ["last_admin"]
    await sleep(70)
    await send(ada, {})
    await sleep(10)
    assert await is_sent(ben, 0)
    await away(ben)
    await back(ben)
    [history] = ben.laptop.sidecar.node.history.open.values()
    assert not history.exchange.orphaned
    await away(ada)
    await leaves(ben)


@pytest.mark.parametrize("what", WRITES)
@in_town
async def test_a_room_takes_over_what_a_leaver_held_for_an_earlier_one(town, what):
    cem, ben, dee = await private_room(town, 3)
    await away(dee)
    await WRITES[what](ben)
    await leaves(ben)
    await back(dee)
    await leaves(cem)
    assert await refusal(dee) == ["unsent"]
    await restart_without_the_topic(dee)
    assert await refusal(dee) == ["unsent"]


@in_town
async def test_a_room_takes_over_nothing_from_a_leaver_that_has_only_read(town):
    ada, ben, cem = await private_room(town, 3)
    await send(ada, {})
    await away(ada)
    await leaves(ben)
    await leaves(cem)


@in_town
async def test_the_last_reader_first_asks_the_keeper_for_content(town):
    ben, ada, _ = await with_keeper(town)
    await away(ada)
    await send(ben, {})
    await leaves(ben)
    await ada.laptop.start()
    with pytest.raises(LastCopy) as caught:
        await ada.call("topic.leave")
    assert caught.value.details["reasons"] == ["last_reader"]
