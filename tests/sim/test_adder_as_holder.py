"""The device that has added a file counts as its holder when a device with a spare copy leaves."""

from asyncio import sleep

import pytest

from kits.refusal_kit import refusal, succeeds
from kits.room_secrets import PASSWORD
from sim.family import founder, guest, start
from sim.leavers import SITUATIONS
from sim.safe_files import announce, away, back, is_sent, limit, member, opens, share, spare_bytes
from sim.town.town import in_town

HOUR_S = 3_600


async def rest(seconds, *devices):
    """Let time pass with all devices off, which costs nothing."""
    await away(*devices)
    await sleep(seconds)


async def picture_at_ben(town):
    """The owner is away, so Ben takes the spare copy of Ada's picture."""
    owner = await founder(town)
    ada, ben = await member(town, owner), await member(town, owner)
    await away(owner)
    await sleep(10)
    file = await share(ada)
    assert await is_sent(ada)
    assert await spare_bytes(ben)
    return owner, ada, ben, file


@pytest.mark.parametrize("situation", SITUATIONS)
@in_town
async def test_a_receiver_leaves_an_hour_after_its_receipt(town, situation):
    owner, ada, ben, file = await picture_at_ben(town)
    await rest(HOUR_S - 200, ada, ben)
    await back(ben)
    await SITUATIONS[situation](ben)
    assert await refusal(ben) == ["files"]
    await sleep(200)
    await succeeds(ben)
    await back(ada, owner)
    await sleep(15)
    assert await opens(owner, file)


@in_town
async def test_an_adder_that_has_asked_for_its_leave_does_not_count(town):
    _, ada, ben, _ = await picture_at_ben(town)
    await rest(HOUR_S + 10, ada, ben)
    await back(ada, ben)
    assert (await ada.call("topic.leave", dry_run=True))["reasons"] == []
    await ben.laptop.kill()
    await sleep(60)
    await succeeds(ada)
    await sleep(HOUR_S + 10)
    await back(ben)
    assert len((await ben.call("group.members"))["people"]) == 3
    assert await refusal(ben) == ["files"]


@in_town
async def test_the_hour_begins_anew_with_each_receipt(town):
    _, ada, ben, _ = await picture_at_ben(town)
    await rest(HOUR_S - 200, ada, ben)
    await back(ada, ben)
    assert (await ada.call("topic.leave", dry_run=True))["reasons"] == []
    await rest(400, ada, ben)
    await back(ben)
    assert await refusal(ben) == ["files"]


@in_town
async def test_an_adder_that_has_gone_does_not_count(town):
    owner, ada, ben, file = await picture_at_ben(town)
    await rest(HOUR_S + 10, ada, ben)
    await back(owner, ben)
    await owner.call("group.remove", endpoint_id=ada.who)
    await sleep(5)
    await away(owner)
    assert await refusal(ben) == ["files"]
    await back(owner)
    await succeeds(ben)
    assert await opens(owner, file)


@in_town
async def test_a_connected_adder_is_asked_and_its_answer_is_remembered(town):
    _, ada, ben, file = await picture_at_ben(town)
    await rest(HOUR_S + 10, ada, ben)
    await back(ada, ben)
    await ada.laptop.call("blob.remove", hash=file["hash"])
    await limit(ada, spare_bytes=0)
    assert await refusal(ben) == ["files"]
    await away(ada)
    assert await refusal(ben) == ["files"]
    await back(ada)
    await limit(ada, spare_bytes=1 << 20)
    await succeeds(ben)
    assert await opens(ada, file)


@in_town
async def test_a_leaver_who_has_passed_on_a_spare_copy_is_no_adder(town):
    owner, ada, ben, _ = await picture_at_ben(town)
    await away(ada)
    await back(owner)
    cem = await guest(town, owner)
    await away(owner)
    await sleep(10)
    assert (await ben.call("topic.leave", dry_run=True))["reasons"] == []
    assert await spare_bytes(cem)
    await rest(HOUR_S + 10, ben, cem)
    await back(cem)
    assert await refusal(cem) == ["files"]


@in_town
async def test_two_adders_of_one_file_do_not_count_on_each_other(town):
    _, ada, ben, file = await picture_at_ben(town)
    (path := town.new_folder() / "same").write_bytes(file["data"])
    await announce(ben, await ben.call("blob.add", path=str(path)))
    assert await is_sent(ben)
    await rest(HOUR_S + 10, ada, ben)
    await back(ben)
    assert await refusal(ben) == ["files"]


@in_town
async def test_in_a_room_without_members_nobody_knows_whether_the_adder_has_left(town):
    ada, ben = await start(town), await start(town)
    for one in (ada, ben):
        options = {
            "history": {"forever": True},
            "remember": True,
            "bootstrap": [ada.laptop.id] * (one is ben),
        }
        one.topic_id = (await one.laptop.call("topic.join", topic="den", password=PASSWORD, **options))[
            "topic_id"
        ]
    await sleep(5)
    await share(ada)
    assert await is_sent(ada)
    await rest(HOUR_S + 10, ada, ben)
    await back(ben)
    assert await refusal(ben) == ["files"]
