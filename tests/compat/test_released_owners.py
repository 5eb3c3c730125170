"""A second owner in a group whose members and keepers have the last release."""

from asyncio import sleep

import pytest

from kukuri_sidecar.errors import NotPermitted
from sim.family import count, founder, send, start
from sim.safe_files import away, back, member
from sim.town.system import OURS, released_program
from sim.town.town import in_town

pytestmark = [pytest.mark.long, pytest.mark.last_release]


async def people(device):
    return sorted(one["role"] for one in (await device.call("group.members"))["people"])


async def old_guest(town, ada, role):
    old, link = await start(town, program=released_program()), await ada.call("topic.invite", role=role)
    old.topic_id = await old.laptop.join(invitation=link["invitation"], presence=None, remember=True)
    await sleep(3)
    return old


async def upgrade(device):
    await away(device)
    device.laptop.program = OURS
    await back(device)


@pytest.mark.parametrize("role", ["member", "keeper"])
@in_town
async def test_an_old_device_keeps_the_promotion_back_until_it_is_updated(town, role):
    ada = await founder(town)
    sue, old = await member(town, ada), await old_guest(town, ada, role)
    await send(ada, {})
    with pytest.raises(NotPermitted) as caught:
        await ada.call("group.set_role", endpoint_id=sue.who, role="owner")
    assert caught.value.details == {"needs": "update", "endpoint_ids": [old.laptop.id]}
    await upgrade(old)
    await ada.call("group.set_role", endpoint_id=sue.who, role="owner")
    await sleep(5)
    assert (await people(old)).count("owner") == 2


@in_town
async def test_after_force_an_old_member_is_fenced_and_a_newcomer_waits_until_they_are_updated(town):
    ada = await founder(town)
    sue, eve = await member(town, ada), await member(town, ada)
    old, keeper = [await old_guest(town, ada, role) for role in ("member", "keeper")]
    await send(old, {})
    await ada.call("group.set_role", endpoint_id=sue.who, role="owner", force=True)
    await ada.call("group.remove", endpoint_id=eve.who)
    newcomer = await old_guest(town, ada, "member")
    await sleep(10)
    with pytest.raises(Exception, match="only admins") as caught:
        await send(old, {})
    assert caught.value.kind == "not_permitted"
    assert (await newcomer.call("group.members"))["standing"] == "waiting"
    await send(sue, {})
    for one in (old, keeper, newcomer):
        await upgrade(one)
    await send(old, {})
    await sleep(10)
    assert await people(old) == await people(keeper) == ["member", "member", "owner", "owner"]
    assert (await count(old), await count(newcomer), await count(eve)) == (3, 3, 1)
