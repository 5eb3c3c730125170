"""A member and a keeper of the last release in a group whose messages expire."""

from asyncio import sleep

import pytest

from kits.expiry_kit import CHECK_S, HOUR_S, later, off, on, say, stored, texts
from sim.family import founder, guest, start
from sim.safe_files import is_sent
from sim.town.system import OURS, released_program
from sim.town.town import in_town

pytestmark = pytest.mark.long


@pytest.mark.last_release
@in_town
async def test_they_pass_the_ruling_on_are_named_and_erase_one_period_after_their_update(town):
    ada, old = await founder(town), released_program()
    keeper, member = await start(town, program=old), await guest(town, ada, program=old)
    invitation = (await ada.call("topic.invite", role="keeper"))["invitation"]
    keeper.topic_id = await keeper.laptop.join(invitation=invitation, presence=None)
    ben, eve = await guest(town, ada), await guest(town, ada)
    await off(ben, eve)
    older = sorted(one.laptop.id for one in (keeper, member))
    (note,) = (await ada.call("group.set_expiry", hours=24))["notes"]
    assert (note["code"], sorted(note["values"]["endpoint_ids"])) == ("not_erasing", older)
    findings = (await ada.call("topic.diagnose", timeout_ms=0))["findings"]
    assert [sorted(one["peers"]) for one in findings if one["code"] == "not_erasing"] == [older]
    await ada.call("group.remove", endpoint_id=eve.laptop.id)
    await say(member, "old")
    await off(ada)
    await on(ben)
    assert ((await ben.call("group.members"))["expiry_hours"], await texts(ben)) == (24, ["old"])
    assert len((await member.call("group.members"))["people"]) == 3

    await later(25, ben, member, keeper)
    await on(ada)
    await say(member, "new")
    await sleep(CHECK_S)
    assert [len(stored(one)) for one in (ada, ben, member, keeper)] == [1, 1, 2, 2]

    await off(ada, ben, member, keeper)
    member.laptop.program = keeper.laptop.program = OURS
    await on(ada, member, keeper)
    await later(23, ada, member, keeper)
    assert [len(stored(one)) for one in (member, keeper)] == [2, 2]
    await later(2, ada, member, keeper)
    assert stored(member) == stored(keeper) == []


@in_town
async def test_its_own_message_that_has_expired_unconfirmed_is_not_taken(town):
    ada = await founder(town)
    member = await guest(town, ada, program=released_program())
    await ada.call("group.set_expiry", hours=24)
    await off(ada)
    await say(member, "late")
    await off(member)
    await sleep(25 * HOUR_S)
    await on(ada, member)
    assert member.laptop.neighbors(member.topic_id)
    assert (await is_sent(member, 20), stored(ada)) == (False, [])
