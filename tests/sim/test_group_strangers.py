"""Members who have not heard of each other, and invitations that the others have not heard of."""

from asyncio import sleep

import pytest

from sim import family
from sim.timeline import Device
from sim.town.quiet import meet
from sim.town.system import OURS
from sim.town.town import in_town


async def start(town, program=OURS, *, has_dht=True):
    """Strangers find each other by the DHT. It costs much, so those who only admit them go without."""
    device = Device(await town.laptop({"enable_dht": has_dht}, program=program).start())
    await sleep(2)
    return device


async def founder(town):
    ada = await start(town, has_dht=False)
    ada.topic_id = (await ada.laptop.call("group.create", name="club"))["topic_id"]
    return ada


async def guest(town, host, role="member", program=OURS, *, has_dht=True):
    device, made = await start(town, program, has_dht=has_dht), await host.call("topic.invite", role=role)
    device.topic_id = await device.laptop.join(invitation=made["invitation"], presence=None)
    await sleep(5)
    return device


@pytest.mark.parametrize("case", ["expired", "withdrawn", "chain", "keeper", "removal"])
@pytest.mark.repeated
@in_town
async def test_members_meet_who_have_not_heard_of_each_other(town, case):
    ada = await founder(town)
    dan = await guest(town, ada, has_dht=False)
    await ada.call("group.set_role", endpoint_id=dan.laptop.id, role="admin")
    shared = await ada.call("topic.invite", uses=5)
    await sleep(1)

    async def admit(host, role="member"):
        if case in ("expired", "chain"):
            one = await start(town)
            one.topic_id = await one.laptop.join(invitation=shared["invitation"])
            assert (await one.call("group.wait", timeout_ms=120_000))["standing"] == "active"
        else:
            one = await guest(town, host, role)
        for told in (await host.call("group.invitations"))["invitations"]:
            if case == "withdrawn" and one.laptop.id in told["used_by"]:
                await host.call("group.withdraw", invitation_id=told["invitation_id"])
        await sleep(1)
        await host.laptop.quit()
        return one

    await dan.laptop.quit()
    if case == "removal":
        eve = await guest(town, ada)
        await ada.call("group.remove", endpoint_id=eve.laptop.id)
        await eve.laptop.quit()
    ben = await admit(await admit(ada) if case == "chain" else ada)
    await ben.laptop.quit()
    await dan.laptop.start()
    cem = await admit(
        await admit(dan) if case == "chain" else dan, "keeper" if case == "keeper" else "member"
    )
    await cem.laptop.quit()
    town.set_time(3 + 8 * 24)
    await ben.laptop.start()
    await sleep(10)
    await cem.laptop.start()
    await sleep(15)
    assert ben.laptop.neighbors(ben.topic_id) == {cem.laptop.id}


@pytest.mark.parametrize("case", ["both hear", "one hears", "keeper leaves", "keeper is removed"])
@pytest.mark.repeated
@in_town
async def test_members_meet_who_were_admitted_apart_after_a_departure(town, case):
    ada = await founder(town)
    dan = await guest(town, ada, has_dht=False)
    await ada.call("group.set_role", endpoint_id=dan.laptop.id, role="admin")
    eve = await guest(town, ada, "keeper" if "keeper" in case else "member", has_dht=False)
    if case == "one hears":
        await dan.laptop.quit()
    if case == "keeper is removed":
        await ada.call("group.remove", endpoint_id=eve.laptop.id)
    else:
        await eve.call("topic.leave")
    await sleep(1)
    if case == "one hears":
        await dan.laptop.start()
        await meet(town, ada.topic_id, ada.laptop, dan.laptop)
    for one in (eve, dan, ada):
        await one.laptop.quit()
    newcomers = []
    for admin in (ada, dan):
        await admin.laptop.start()
        await sleep(2)
        newcomers.append((await guest(town, admin)).laptop)
        await admin.laptop.quit()
        await newcomers[-1].quit()
    town.skip_days(9)
    for laptop in newcomers:
        await laptop.start()
    assert await town.talk([(ada.topic_id, newcomers)], 30) <= 30


@pytest.mark.parametrize("other", ["member", "keeper"])
@pytest.mark.repeated
@in_town
async def test_the_host_learns_that_an_invitation_has_been_heard_of(town, other):
    ada = await founder(town)
    dan = await guest(town, ada, other, has_dht=False)

    async def restart_and_look():
        await ada.laptop.kill()
        await ada.laptop.start()
        listed = (await ada.call("group.invitations"))["invitations"]
        events = [one for one in ada.laptop.events if getattr(one, "invitation_id", None) == name]
        return next(one["heard"] for one in listed if one["invitation_id"] == name), len(events)

    dan.laptop.router.is_up = False  # The record is sent, and never arrives.
    name = (await ada.call("topic.invite"))["invitation_id"]
    await sleep(2)
    assert await restart_and_look() == (False, 0)
    dan.laptop.router.is_up = True
    await sleep(40)
    await dan.laptop.quit()
    assert await restart_and_look() == (True, 1)
    await ada.call("group.remove", endpoint_id=dan.laptop.id)
    assert await restart_and_look() == (False, 1)


@in_town
async def test_both_diagnoses_name_an_invitation_that_is_unknown(town):
    """Without the DHT, as the town does not simulate the sockets of its probe."""
    ada = await family.founder(town)
    dan = await family.guest(town, ada)
    await dan.laptop.quit()
    invitation = (await ada.call("topic.invite"))["invitation"]
    await ada.laptop.quit()
    await dan.laptop.start()
    ben = await family.start(town)
    ben.topic_id = await ben.laptop.join(invitation=invitation)
    await sleep(60)
    for device, code in ((dan, "invitation_unknown"), (ben, "awaiting_admission")):
        findings = (await device.call("topic.diagnose"))["findings"]
        assert "password" not in str(findings)
        assert findings[0]["code"] == code
        assert "heard of" in findings[0]["message"]
