"""A group's messages expire on every device and keeper, and no single clock erases one early."""

import shutil
from asyncio import sleep

import pytest

from kits.expiry_kit import (
    CHECK_S,
    HOUR_S,
    YEAR_S,
    files_with,
    group,
    heard,
    later,
    off,
    on,
    say,
    stored,
    texts,
)
from kits.refusal_kit import refusal, succeeds
from kukuri_sidecar.errors import LastCopy, NotPermitted
from kukuri_sidecar.proto.history import expiry
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.rooms.history import expiring
from sim.family import count, founder, guest, listed, send
from sim.safe_files import is_sent, keeper_of
from sim.town.system import full_disk
from sim.town.town import in_town


async def reasons_against(device, hours):
    with pytest.raises(LastCopy, match="discard") as caught:
        await device.call("group.set_expiry", hours=hours)
    return caught.value.details["reasons"]


async def hours_of(device):
    return (await device.call("group.members"))["expiry_hours"]


@in_town
async def test_members_and_keepers_erase_a_message_and_leave_none_of_its_bytes(town):
    ada, ben = await group(town)
    keeper = await keeper_of(town, ada)
    old = await say(ada, "old")
    (envelope,) = stored(keeper)
    await later(12, ada, ben, keeper)
    await say(ben, "new")
    assert all(files_with(one, envelope) for one in (ada, ben, keeper))
    await later(13, ada, ben, keeper)
    for one in (ada, ben):
        assert (await texts(one), await count(one), await hours_of(one)) == (["new"], 1, 24)
        assert [event.message_id for event in heard(one, "topic.retracted")] == [old]
    for one in (ada, ben, keeper):
        assert (len(stored(one)), files_with(one, envelope)) == (1, [])


@in_town
async def test_without_a_ruling_nothing_changes(town):
    ada, ben = await group(town, hours=None)
    await say(ada, "old")
    await later(24 * 400, ada, ben)
    assert (await texts(ben), await hours_of(ben)) == (["old"], None)
    assert ben.laptop.sidecar.node.history.open[bytes.fromhex(ben.topic_id)].expiring is None


@in_town
async def test_a_new_or_shorter_period_needs_discard_and_an_admin(town):
    ada, ben = await group(town, hours=None)
    await say(ada, "old")
    assert await reasons_against(ada, 48) == ["messages"]
    with pytest.raises(NotPermitted):
        await ben.call("group.set_expiry", hours=48, discard=True)
    changes = len(heard(ben, "group.changed"))
    assert (await ada.call("group.set_expiry", hours=48, discard=True))["notes"] == []
    await sleep(2)
    assert (await hours_of(ben), len(heard(ben, "group.changed"))) == (48, changes + 1)
    assert await reasons_against(ada, 24) == ["messages"]
    for hours in (48, 72, None):
        await ada.call("group.set_expiry", hours=hours)
        assert await hours_of(ada) == hours


@in_town
async def test_an_admin_who_has_not_caught_up_does_not_know_that_the_group_is_empty(town):
    ada, ben = await group(town, hours=None)
    await off(ben)
    await sleep(5)
    assert await reasons_against(ada, 24) == ["messages"]
    await ada.call("group.set_expiry", hours=24, discard=True)
    assert not await is_sent(ada, 1)


@pytest.mark.parametrize("ahead_s", [0, -YEAR_S, YEAR_S], ids=["right", "behind", "ahead"])
@in_town
async def test_what_was_held_stays_for_one_period_whatever_the_admins_clock(town, ahead_s):
    ada, ben = await group(town, hours=None)
    await say(ben, "old")
    await off(ada, ben)
    await sleep(100 * HOUR_S)
    ada.laptop.ahead_s = ahead_s
    await on(ada)
    await ada.call("group.set_expiry", hours=24, discard=True)
    await off(ada)
    ada.laptop.ahead_s = 0
    await on(ada, ben)
    await later(23, ada, ben)
    assert (len(stored(ada)), await texts(ben)) == (1, ["old"])
    await later(2, ada, ben)
    assert stored(ada) == stored(ben) == []


@in_town
async def test_the_replaced_period_still_ends_a_message_sooner(town):
    ada, ben = await group(town, hours=48)
    await say(ada, "first")
    await later(10, ada, ben)
    await say(ada, "second")
    await later(30, ada, ben)
    await ada.call("group.set_expiry", hours=24, discard=True)
    await sleep(2)
    await later(9, ada, ben)
    assert (await texts(ben), len(stored(ben))) == (["second"], 1)


@in_town
async def test_a_clock_that_is_a_year_ahead_hides_and_erases_nothing(town):
    ada, ben = await group(town)
    await say(ada, "fresh")
    await off(ben)
    ben.laptop.ahead_s = YEAR_S
    await say(ada, "missed")
    await sleep(200)  # Until then it would be delivered as a live message.
    await on(ben)
    await sleep(CHECK_S)
    assert (await texts(ben), len(stored(ben))) == ([], 1)
    assert await texts(ada) == ["fresh", "missed"]
    ben.laptop.ahead_s = 0
    await sleep(CHECK_S)
    assert await texts(ben) == ["fresh", "missed"]


@in_town
async def test_two_wrong_clocks_erase_their_copies_and_fetch_them_again(town):
    ada, ben, cem = await group(town, 2)
    await say(ada, "fresh")
    await off(ada, ben, cem)
    ben.laptop.ahead_s = cem.laptop.ahead_s = YEAR_S
    await on(ben, cem)
    assert stored(ben) == stored(cem) == []
    await off(ben, cem)
    ben.laptop.ahead_s = 0
    await on(ada, ben)
    assert await texts(ada) == await texts(ben) == ["fresh"]


@in_town
async def test_a_message_of_a_slow_clock_is_unsent_until_it_is_erased_and_then_expired(town):
    ada, ben = await group(town)
    await later(100, ada, ben)
    await off(ada, ben)
    ben.laptop.ahead_s = -30 * HOUR_S
    await on(ben)
    name = await say(ben, "lost")
    await off(ben)
    ben.laptop.ahead_s = 0
    await on(ben)
    assert (await texts(ben), await is_sent(ben, 1)) == ([], False)
    assert await refusal(ben) == ["unsent"]
    await on(ada)
    await sleep(CHECK_S)
    assert [one.state for one in heard(ben, "topic.published") if one.message_id == name][-1] == "expired"
    assert (await is_sent(ben), stored(ada), stored(ben)) == (True, [], [])


@in_town
async def test_a_fast_clock_lets_no_leave_lose_an_unsent_message(town):
    ada, ben = await group(town)
    await off(ada)
    await say(ben, "only here")
    await off(ben)
    ben.laptop.ahead_s = YEAR_S
    await on(ada, ben)
    assert (await is_sent(ben, 10), await refusal(ben)) == (False, ["unsent"])


@in_town
async def test_a_clock_far_behind_two_neighbours_cannot_publish(town):
    _, ben, _ = await group(town, 2)
    ben.laptop.ahead_s = -13 * HOUR_S
    with pytest.raises(NotPermitted) as refused:
        await say(ben, "early")
    assert refused.value.details == {"needs": "clock"}
    ben.laptop.ahead_s = -11 * HOUR_S
    await say(ben, "in time")


@in_town
async def test_after_a_partition_the_milder_change_wins(town):
    ada, ben = await group(town, hours=48)
    await ada.call("group.set_role", endpoint_id=ben.laptop.id, role="admin")
    await say(ada, "kept")
    await off(ben)
    await ada.call("group.set_expiry", hours=24, discard=True)
    await off(ada)
    await on(ben)
    await ben.call("group.set_expiry", hours=96)
    assert await hours_of(ben) == 96
    await later(50, ada, ben)
    for one in (ada, ben):
        assert (await hours_of(one), await texts(one)) == (96, ["kept"])


@pytest.mark.parametrize("has_slept", [False, True], ids=["restarted", "woken"])
@in_town
async def test_back_after_months_it_hides_at_once_and_a_lifted_period_erases_nothing(town, has_slept):
    ada, ben = await group(town)
    await say(ada, "old")
    await off(ada, ben)
    await on(ada)
    await ada.call("group.set_expiry", hours=None)
    await off(ada)
    if has_slept:
        await on(ben)
        ben.laptop.sleep()
        await sleep(2_000 * HOUR_S)
        ben.laptop.wake(has_clock_stopped=False)
    else:
        await later(2_000, ben)
    assert await texts(ben) == []
    await sleep(CHECK_S)
    await on(ada)
    await sleep(CHECK_S)
    assert (await texts(ben), heard(ben, "topic.retracted")) == (["old"], [])


@in_town
async def test_a_keeper_without_visitors_erases_after_running_for_a_whole_period(town, monkeypatch):
    monkeypatch.setattr(expiry, "HOUR_MS", 10_000)  # The period is four minutes.
    (ada,) = await group(town, 0)
    keeper = await keeper_of(town, ada)
    await say(ada, "old")
    await off(ada)
    await later(1, keeper)
    await sleep(180)
    assert len(stored(keeper)) == 1
    await sleep(120)
    assert stored(keeper) == []


@in_town
async def test_a_restored_profile_hides_at_once_and_erases_after_a_neighbour(town):
    ada, ben = await group(town)
    await say(ada, "old")
    backup = town.new_folder() / "backup"
    await ben.laptop.call("profile.backup", path=str(backup), unencrypted=True)
    (envelope,) = stored(ben)
    await later(30, ada, ben)
    await off(ada, ben)
    shutil.rmtree(ben.laptop._profile)
    restore(backup, ben.laptop._profile, None, lambda *_: None)
    await on(ben)
    assert (await texts(ben), stored(ben)) == ([], [envelope])
    await on(ada)
    await sleep(CHECK_S)
    assert (stored(ada), stored(ben), files_with(ben, envelope)) == ([], [], [])


@in_town
async def test_on_a_full_disk_it_hides_and_erases_once_there_is_room(town):
    ada, ben = await group(town)
    await say(ada, "old")
    (envelope,) = stored(ben)
    await off(ada, ben)
    await sleep(30 * HOUR_S)
    await on(ben)
    with full_disk(ben.laptop):
        await on(ada)
        await sleep(CHECK_S)
        assert (await texts(ben), stored(ben)) == ([], [envelope])
    await sleep(CHECK_S)
    assert (stored(ben), files_with(ben, envelope), len(heard(ben, "topic.retracted"))) == ([], [], 1)


@in_town
async def test_a_kill_while_erasing_leaves_the_rest_to_the_next_run(town, monkeypatch):
    monkeypatch.setattr(expiring, "STEP_ROWS", 2)
    ada, ben = await group(town)
    names = {await send(ada, b"%d" % number) for number in range(12)}
    await sleep(5)
    envelopes = stored(ben)
    await off(ada, ben)
    await sleep(30 * HOUR_S)
    for one in (ada, ben):
        await one.laptop.start()
    while len(heard(ben, "topic.retracted")) < 6:  # noqa: ASYNC110 - the kill must come between two steps
        await sleep(0.001)
    assert stored(ben)
    await ben.laptop.kill()
    await on(ben)
    await sleep(CHECK_S)
    assert (stored(ben), files_with(ben, *envelopes)) == ([], [])
    assert {one.message_id for one in heard(ben, "topic.retracted")} == names


@in_town
async def test_edits_and_reactions_are_hidden_with_their_message_and_erased_by_their_own_dates(town):
    ada, ben = await group(town)
    old = await send(ada, {"text": "old"})
    await later(12, ada, ben)
    new = await send(ada, {"text": "new"})
    await sleep(2)
    for name in (old, new):
        await ada.call("topic.edit", message_id=name, fields={"text": "edited"})
        await ben.call("topic.react", message_id=name, emoji="+")
    await sleep(3)
    assert len(await listed(ben)) == 6
    await later(13, ada, ben)
    cem = await guest(town, ada)
    for one in (ben, cem):
        await one.call("topic.follow", past=True)
        await sleep(3)
        assert (len(stored(one)), len(await listed(one)), len(heard(one, "topic.entry"))) == (5, 3, 3)
        assert [row["message_id"] for row in await listed(one, folded=True)] == [new]
        assert len(await listed(one, search="edited")) == await count(one, folded=True, search="edited") == 1
    await later(12, ada, ben, cem)
    assert stored(ben) == []


@in_town
async def test_an_open_list_follows_and_only_its_two_persons_hear_of_a_private_message(town):
    ada, ben, cem = await group(town, 2)
    to_ben = (await ben.call("group.members"))["person"]
    public, private = await send(ada, b"to all"), await send(ada, b"to ben", person=to_ben)
    await sleep(3)
    cursors = {}
    for one in (ben, cem):
        for is_private in (None, True):
            cursors[one, is_private] = (await one.call("topic.follow", with_person=is_private))["cursor"]
    for one in (ada, ben, cem):
        one.laptop.sleep()
    await sleep(25 * HOUR_S)
    for one in (ada, ben, cem):
        one.laptop.wake(has_clock_stopped=False)
    await sleep(2 * CHECK_S)
    for (one, is_private), cursor in cursors.items():
        gone = {
            it.message_id
            for it in heard(one, "topic.entry")
            if it.cursor == cursor and it.kind == "retraction"
        }
        assert gone == ({public, private} if one is ben and is_private else {public})
        assert (stored(one), [it.message_id for it in heard(one, "topic.retracted")]) == ([], [public])


@in_town
async def test_expired_messages_of_a_device_that_has_left_hold_up_no_leave(town):
    ada, ben, cem = await group(town, 2)
    await off(ada)
    await say(cem, "orphan")
    await succeeds(cem)
    await off(cem)
    await sleep(5)
    assert await refusal(ben) == ["unsent"]
    await later(25, ben)
    assert len(stored(ben)) == 1
    await succeeds(ben)


@in_town
async def test_the_call_names_who_has_not_shown_a_version(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    await ada.call("group.set_role", endpoint_id=ben.laptop.id, role="admin")
    await sleep(2)
    await off(ben)
    cem = await guest(town, ada)
    await off(cem)
    await on(ben)
    (note,) = (await ben.call("group.set_expiry", hours=24))["notes"]
    assert (note["code"], note["values"]) == ("may_not_erase", {"endpoint_ids": [cem.laptop.id]})
