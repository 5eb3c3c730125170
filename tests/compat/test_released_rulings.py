"""The last release stores every kind of ruling that we make, and passes it on."""

from asyncio import sleep

import pytest

from kits.group_kit import contents
from kits.ruling_kit import PLAIN_LIFE, applicant, plain_life, with_every_ruling
from kukuri_sidecar.wire.rulings import AdminsOnly, Decline, Door, Hide, ReadOnly
from sim.family import founder, guest, send, start
from sim.town.system import released_program
from sim.town.town import in_town

pytestmark = pytest.mark.long


def test_it_takes_every_record_and_agrees_on_who_is_in():
    owner, program = with_every_ruling(), released_program()
    log, sizes = program.module("proto.group.log").Log(owner.log.group_id), []
    for content in contents(owner):
        assert log.add(content)
        sizes.append(len(active := program.module("proto.group.roster").Roster(log).active))
    assert sizes[-4:] == [3, 3, 1, 1]  # The approval counts, and so does the last removal.
    assert active.keys() == owner.roster.active.keys()


def test_a_group_without_rulings_has_the_same_bytes_there():
    assert plain_life(released_program().module) == PLAIN_LIFE


def membership(device):
    return device.laptop.sidecar.node.groups.open[bytes.fromhex(device.topic_id)]


@pytest.mark.last_release
@in_town
async def test_a_released_keeper_and_member_pass_rulings_on_and_hear_the_next_removal(town):
    ada, old = await founder(town), released_program()
    keeper, member = await start(town, program=old), await guest(town, ada, program=old)
    invitation = (await ada.call("topic.invite", role="keeper"))["invitation"]
    keeper.topic_id = await keeper.laptop.join(invitation=invitation, presence=None)
    ben, eve, max_ = [await guest(town, ada) for _ in range(3)]
    for one in (member, ben, eve, max_):
        await one.laptop.quit()
    await ada.call("group.set_read_only", endpoint_id=member.laptop.id, read_only=True)
    await ada.call("group.set_admins_only", admins_only=True)
    await ada.call("group.remove", endpoint_id=eve.laptop.id, hide_messages=True)
    group = membership(ada).group
    with ada.laptop._running():
        _, application = applicant(group)
        group.approve(application)
        group.decline([bytes(32), b"\1" * 32])
    await ada.call("group.withdraw", invitation_id=application.door.hex())
    await ada.call("group.remove", endpoint_id=max_.laptop.id)
    await sleep(10)
    assert group.log.rulings.keys() == {ReadOnly, AdminsOnly, Hide, Door, Decline}
    await ada.laptop.quit()
    for one in (member, ben):
        await one.laptop.start()
        await sleep(60)
    for one in (keeper, member, ben):
        assert membership(one).group.log.by_id.keys() >= group.log.by_id.keys()
        assert membership(one).group.roster.active.keys() == group.roster.active.keys()
    assert (await ben.call("group.members"))["admins_only"]
    with pytest.raises(old.module("errors").NotPermitted) as refused:
        await send(member, {})
    assert refused.value.details["ruling"] == "read_only"
