"""A newcomer gets its first catch-up from the last release, and an upgraded member needs none."""

import pytest

from kits.newcomer_kit import BUDGET, answers_at_once, fill, get, newcomer
from sim.family import founder, guest, start
from sim.town.system import released_program
from sim.town.town import in_town

pytestmark = [pytest.mark.long, pytest.mark.last_release]


@in_town
async def test_a_released_member_supplies_a_newcomer(town):
    ada = await start(town, program=released_program())
    ada.topic_id = (await ada.laptop.call("group.create", name="family"))["topic_id"]
    await fill(ada)
    await (await guest(town, ada)).laptop.quit()  # So Ada is not the only other device.
    ben = await newcomer(town, ada)
    assert await get(ben) == BUDGET
    await ben.call("state.list")
    await answers_at_once(town, ben)
    await ben.call("state.set", key="own", value_b64=BUDGET)
    await ben.call("topic.sync", sent=True)
    assert await get(ada, "own") == BUDGET


@in_town
async def test_a_group_that_the_release_has_stored_counts_as_caught_up(town):
    ada = await founder(town)
    ben = await guest(town, ada, program=released_program())
    for device in (ada, ben):
        await device.laptop.quit()
    ben.laptop.program = ada.laptop.program
    await ben.laptop.start()
    await answers_at_once(town, ben)
