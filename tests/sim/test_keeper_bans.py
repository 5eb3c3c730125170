"""`rooms --ban` beside a keeper and its members."""

import shutil
from asyncio import sleep

import pytest

from kits.operator_kit import (
    FIXED_PORT,
    app,
    enrolled,
    files_of,
    findings,
    meets,
    offer,
    open_keeper,
    rooms,
    stored,
)
from kits.sealing_kit import KEY
from kukuri_sidecar.assembly.servers.enrolled_register import Register
from kukuri_sidecar.wire.ids import TopicId
from sim.town.keeper import serve
from sim.town.town import in_town

UNKNOWN = "ab" * 32


def banned(served):
    return [one["topic_id"] for one in rooms(served.laptop._profile, banned=True)["banned"]]


@pytest.mark.parametrize("options", [{}, {"storage_key": KEY}], ids=["plain", "sealed"])
@in_town
async def test_a_ban_before_the_first_start_keeps_a_group_from_moving_in(town, options):
    ada = await app(town, old := await open_keeper(town))
    topic, other = await enrolled(ada, old), await enrolled(ada, old)
    laptop = town.laptop(FIXED_PORT, router="none")
    laptop.options = options
    assert rooms(laptop._profile, ban=topic) == {"banned": [{"topic_id": topic}]}
    new = await serve(laptop, enrol=True)
    await ada.call("config.set", patch={"keepers": [new.address], "former_keepers": [old.address]})
    await meets(ada, other, new)
    await sleep(30)
    assert (stored(new), banned(new), await findings(ada, topic)) == ({other}, [topic], ["keeper_refused"])
    rooms(laptop._profile, allow=topic)
    await meets(ada, topic, new, 300)


@pytest.mark.parametrize("is_running", [True, False])
@in_town
async def test_a_ban_erases_a_group_that_a_restored_copy_has(town, is_running):
    ada = await app(town, served := await open_keeper(town))
    topic, other = await enrolled(ada, served), await enrolled(ada, served)
    await served.laptop.quit()
    copy = shutil.copytree(folder := served.laptop._profile, town.new_folder() / "copy")
    rooms(folder, delete=topic)
    (carried,) = banned(served)
    shutil.rmtree(folder)
    shutil.copytree(copy, folder)
    if not is_running:
        rooms(folder, ban=carried)
        assert files_of(served, topic) == {}
    await meets(ada, other, served := await serve(served.laptop, enrol=True))
    rooms(folder, ban=carried)
    await sleep(5)
    assert not await offer(ada, served, topic)
    assert (stored(served), banned(served)) == ({other}, [topic])


@pytest.mark.parametrize("pause_s", [0, 5], ids=["before the keeper has read it", "later"])
@in_town
async def test_a_running_keeper_keeps_the_ban_of_an_unknown_group_that_is_then_offered(town, pause_s):
    ada = await app(town, served := await open_keeper(town))
    await enrolled(ada, served)
    rooms(served.laptop._profile, ban=UNKNOWN)
    await sleep(pause_s)
    assert not await offer(ada, served, UNKNOWN)
    await sleep(60)
    assert (banned(served), UNKNOWN in stored(served)) == ([UNKNOWN], False)
    rooms(served.laptop._profile, allow=UNKNOWN)
    await sleep(5)
    assert await offer(ada, served, UNKNOWN)


@in_town
async def test_a_group_that_enrols_while_rooms_saves_its_ban_is_erased(town):
    ada = await app(town, served := await open_keeper(town))
    topic = await enrolled(ada, served)
    Register(served.laptop._profile).decide(TopicId.from_hex(topic), "deleted")  # As for an unknown group.
    await sleep(5)
    assert (stored(served), banned(served)) == (set(), [topic])
