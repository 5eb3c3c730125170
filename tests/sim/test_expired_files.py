"""The files of expired messages go from every shelf, without the trash."""

from asyncio import sleep

import pytest

from kits.enrolment_kit import app, gets, open_keeper
from kits.expiry_kit import CHECK_S, HOUR_S, YEAR_S, files_with, group, later, off, on, stored
from kukuri_sidecar.rooms.room_files.constants import SEALED_FOLDER
from sim.safe_files import add, announce, is_sent, keeper_of, member, opens, put, share, spare_bytes
from sim.timeline import Device
from sim.town.keeper import serve
from sim.town.town import in_town


def sealed(keeper):
    return [one for one in keeper.laptop._profile.rglob("*") if one.is_file() and SEALED_FOLDER in one.parts]


async def held(device):
    assert (await device.laptop.call("blob.usage"))["trash_bytes"] == 0
    return {one["hash"] for one in (await device.laptop.call("blob.list"))["blobs"]}


@pytest.mark.parametrize("free_files", [None, False])
@in_town
async def test_added_fetched_mirrored_and_kept_files_go_unless_something_else_names_them(town, free_files):
    ada, ben, mirror = await group(town, 2)
    keeper = await keeper_of(town, ada)
    for one in (ada, ben):
        await one.call("topic.join", free_files=free_files)
    await mirror.call("topic.join", mirror={})
    old, again, in_state = [await share(ada) for _ in range(3)]
    await put(ada, "photo", in_state)
    await sleep(10)
    assert all([await opens(ben, one) for one in (old, again, in_state)])
    assert all(files_with(one, old["data"]) for one in (ada, ben, mirror))
    assert len(sealed(keeper)) == 3
    everybody = ada, ben, mirror, keeper
    await later(12, *everybody)
    await announce(ben, again)
    await sleep(5)
    await later(13, *everybody)
    await sleep(15)
    for one in (ada, ben, mirror):
        assert (await held(one), files_with(one, old["data"])) == ({again["hash"], in_state["hash"]}, [])
    assert len(sealed(keeper)) == 2


@in_town
async def test_the_trash_keeps_no_file_beyond_the_period_of_its_retracted_message(town):
    ada, ben, mirror = everybody = await group(town, 2)
    keeper = await keeper_of(town, ada)
    await mirror.call("topic.join", mirror={})
    file = await share(ben)
    await sleep(10)
    assert await opens(ada, file)
    await ada.call("topic.retract", message_id=file["id"])
    await later(12, *everybody, keeper)
    assert all(files_with(one, file["data"]) for one in everybody)
    assert len(sealed(keeper)) == 1
    await later(13, *everybody, keeper)
    await sleep(15)
    assert ([files_with(one, file["data"]) for one in everybody], sealed(keeper)) == ([[], [], []], [])


@in_town
async def test_a_spare_copy_and_a_private_file_go(town):
    (ada,) = await group(town, 0)
    ben = await member(town, ada)
    file = await share(ada)
    private = await announce(ada, await add(ada, for_person=ben.who), person=ben.who)
    assert await is_sent(ada)
    assert await spare_bytes(ben)
    assert await opens(ben, private)
    await later(25, ada, ben)
    await sleep(15)
    for one in (ada, ben):
        assert (await held(one), await spare_bytes(one)) == (set(), 0)
        assert files_with(one, file["data"], private["data"]) == []


@in_town
async def test_a_fast_clock_deletes_no_file_here_or_at_a_keeper(town):
    (ada,) = await group(town, 0)
    keeper = await keeper_of(town, ada)
    file = await share(ada)
    assert await is_sent(ada)
    for wrong in (ada, keeper):
        await off(wrong)
        wrong.laptop.ahead_s = YEAR_S
        await on(wrong)
        await sleep(CHECK_S)
        assert (await held(ada), len(sealed(keeper))) == ({file["hash"]}, 1)
        await off(wrong)
        wrong.laptop.ahead_s = 0
        await on(wrong)


@in_town
async def test_an_enrolled_keeper_erases_messages_and_files(town):
    served = await open_keeper(town, files_bytes=1 << 20)
    host = await app(town, served)
    ada, keeper = Device(host.laptop), Device(served.laptop)
    ada.topic_id = keeper.topic_id = (await host.call("group.create", name="family"))["topic_id"]
    await gets(host, ada.topic_id, served)
    await ada.call("group.set_expiry", hours=24)
    await share(ada)
    assert await is_sent(ada)
    (envelope,) = stored(keeper)
    assert len(sealed(keeper)) == 1
    await off(ada, keeper)
    await sleep(25 * HOUR_S)
    await serve(served.laptop, enrol=True, files_bytes=1 << 20)
    await on(ada)
    await sleep(CHECK_S)
    assert (stored(keeper), sealed(keeper), files_with(keeper, envelope)) == ([], [], [])
