"""A few of the lives of `make town`, and scripted ones that are hard."""

import pytest

from sim.town.lives import tell


async def removes_the_old_laptop_at_once(life):
    await life.happen(life.replaces_in_haste, life.ada, many_notes=True)


async def moves_while_the_friend_is_away(life):
    await life.happen(life.moves, life.ada, unheard=True)


async def joins_by_the_secret_after_a_removal(life):
    for event in (life.links, life.loses_one, life.joins_by_secret):
        await life.happen(event, life.ada)


async def comes_back_uninvited(life):
    for event in (life.leaves, life.returns):
        await life.happen(event, life.ada, room=life.club)


async def removes_a_laptop_from_a_paused_group(life):
    await life.happen(life.links, life.ada)
    await life.happen(life.loses_one, life.ada, paused=life.club)


async def is_invited_again_with_two_devices(life):
    await life.happen(life.links, life.ada)
    await life.happen(life.is_removed_and_invited, life.ada, room=life.club)


async def moves_after_a_new_invitation(life):
    await life.happen(life.is_removed_and_invited, life.ada, room=life.club)
    await life.happen(life.moves, life.ada)


async def restores_the_second_computer(life):
    for event in (life.links, life.loses_one, life.restores):
        await life.happen(event, life.ada)


async def removes_a_laptop_that_came_after_a_group(life):
    await life.happen(life.leaves, life.ada, room=life.club)
    await life.happen(life.links, life.ada)
    life.ada.devices.reverse()
    await life.happen(life.loses_one, life.ada)


async def writes_to_a_member_whose_disk_is_full(life):
    await life.happen(life.meets_a_full_disk, life.ada, room=life.club)


async def writes_to_a_keeper_whose_disk_is_full(life):
    await life.happen(life.meets_a_full_disk, life.ada, room=life.club, at_keeper=True)


async def retracts_offline_from_her_other_computer(life):
    await life.happen(life.links, life.ada)
    await life.happen(life.retracts, life.ada, room=life.club, author=life.ada.devices[1], how="offline")


async def retracts_offline_as_an_admin(life):
    await life.happen(life.retracts, life.ben, room=life.club, author=life.ada.devices[0], how="offline")


async def moves_without_the_friends_pictures(life):
    await life.happen(life.moves_with_unopened_files, life.ada, room=life.club)


WITH_UNSAVED_DATA = (
    moves_without_the_friends_pictures,
    writes_to_a_member_whose_disk_is_full,
    writes_to_a_keeper_whose_disk_is_full,
    retracts_offline_as_an_admin,
    retracts_offline_from_her_other_computer,
)
WITH_CHANGING_DEVICES = (
    removes_the_old_laptop_at_once,
    moves_while_the_friend_is_away,
    joins_by_the_secret_after_a_removal,
    comes_back_uninvited,
    removes_a_laptop_from_a_paused_group,
    is_invited_again_with_two_devices,
    moves_after_a_new_invitation,
    restores_the_second_computer,
    removes_a_laptop_that_came_after_a_group,
)


@pytest.mark.parametrize("number", [0, 1, pytest.param(2, marks=pytest.mark.long)])
def test_a_life_keeps_its_promises(number):
    events, broken, _ = tell(number)
    assert not broken, events


def test_a_life_with_unsaved_data_keeps_its_promises():
    async def script(life):
        for part in WITH_UNSAVED_DATA:
            await part(life)

    events, broken, _ = tell(0, script)
    assert not broken, events


def test_a_leave_loses_no_write_and_a_refusal_ends():
    async def script(life):
        leaves, ada, club = life.leaves_in_trouble, life.ada, life.club
        await life.happen(leaves, ada, room=club, trouble="outage", then="kill", kind="value")
        await life.happen(leaves, ada, room=club, trouble="alone", then="pause", kind="retraction")
        await life.happen(leaves, ada, room=club, trouble="offline", then="none", kind="value", discard=True)
        await life.happen(life.leaves_with_a_guest, ada, room=club)

    events, broken, counts = tell(0, script)
    assert not broken, events
    assert (counts["leaves"], counts["leaves with discard"]) == (4, 1)
    assert counts["refusals"] >= 3


def test_a_file_outlives_its_authors_word_and_any_leave():
    async def script(life):
        ada, club = life.ada, life.club
        await life.happen(life.meets_kills, ada, room=club, kind="file")
        await life.happen(life.meets_a_full_keeper, ada, room=club)
        await life.happen(
            life.leaves_in_trouble, ada, room=club, trouble="full disk", then="kill", kind="file"
        )

    events, broken, counts = tell(0, script)
    assert not broken, events
    assert counts["files that a keeper has dropped"] == counts["refusals for files"] == 1
    assert counts["files that were called sent"] >= 5


def test_lower_limits_and_a_newcomers_default_destroy_nothing():
    async def script(life):
        await life.happen(life.lowers_limits, life.ada, room=life.club, share=0.1, then="pause")
        await life.happen(life.lowers_limits, life.ada, room=life.club, share=0.5, at_keeper=True)
        await life.happen(life.welcomes, life.ada, room=life.club, line="crawling", upset="suppliers go")

    events, broken, counts = tell(0, script)
    assert not broken, events
    assert counts["lowerings that were held back"] == 2
    assert counts["reads that were too early"]


def test_a_device_returns_by_the_secret_although_its_leave_is_in_a_later_frame_of_the_log():
    async def script(life):
        await life.happen(life.links, life.ada)
        for _ in range(5):  # Each removal lengthens the log by the shares of a new key.
            await life._send_off(await life._guest(life.club), life.club)
        await life.happen(life.steps_out, life.ada, room=life.club)

    events, broken, _ = tell(0, script)
    assert not broken, events


@pytest.mark.long
@pytest.mark.parametrize("script", WITH_CHANGING_DEVICES)
def test_a_life_with_changing_devices_keeps_its_promises(script):
    events, broken, _ = tell(0, script)
    assert not broken, events
