"""A group outlives its founder (docs/guides/owners.md)."""

from asyncio import sleep

import pytest

from kits.account_kit import start_with_own_key
from kukuri_sidecar.errors import LastCopy, NotPermitted
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.rooms.backup.writing import back_up
from sim.family import count, founder, guest, send, start
from sim.leavers import SITUATIONS, leaves, refusal, restart
from sim.safe_files import away, back, is_sent, keeper_of, member
from sim.timeline import Device
from sim.town.town import in_town


async def roles(device):
    return {one["person"]: one["role"] for one in (await device.call("group.members"))["people"]}


async def promote(owner, other, **params):
    return await owner.call("group.set_role", endpoint_id=other.who, role="owner", **params)


async def two_owners(town):
    ada = await founder(town)
    sue, ben = await member(town, ada), await member(town, ada)
    await promote(ada, sue)
    await sleep(5)
    return ada, sue, ben


@pytest.mark.parametrize("method", ["topic.leave", "group.remove"])
@in_town
async def test_the_founder_hands_over_at_once_and_her_successor_runs_the_group(town, method):
    ada = await founder(town)
    sue, ben = await member(town, ada), await member(town, ada)
    await send(ben, {}, person=ada.who)
    with pytest.raises(LastCopy, match=r'gone, .*\(hand the group over with `setRole\(person, "owner"\)`'):
        await ada.call("topic.leave")
    await promote(ada, sue)
    left = await ada.call(method, **{"endpoint_id": ada.who} if method == "group.remove" else {})
    assert (left["reasons"], [one for one in left.get("notes", ()) if one["code"].startswith("last")]) == (
        [],
        [],
    )
    await sleep(10)
    assert await roles(ben) == {sue.who: "owner", ben.who: "member"}
    assert (await ben.call("group.members"))["away"] == []
    assert await count(sue, with_person=True) == 0
    await sue.call("group.set_role", endpoint_id=ben.who, role="admin")
    await sleep(2)
    await guest(town, ben)
    await sue.call("group.remove", endpoint_id=ben.who)
    await restart(sue)
    assert sorted((await roles(sue)).values()) == ["member", "owner"]
    assert await refusal(sue) != []


@pytest.mark.parametrize("situation", SITUATIONS)
@in_town
async def test_an_owner_does_not_step_down_unheard_even_with_an_exported_key(town, situation):
    ada, sue, ben = await two_owners(town)
    await ada.call("group.export")
    await away(sue, ben)
    await SITUATIONS[situation](ada)
    assert await refusal(ada) == ["last_admin"]
    if situation == "restarted":
        await back(ben)
        await leaves(ada)
        await sleep(2)
        assert ada.who not in await roles(ben)


@in_town
async def test_nobody_steps_down_for_a_successor_who_has_not_shown_her_key(town):
    ada = await founder(town)
    sue, _ = await member(town, ada), await member(town, ada)
    await away(sue)
    await promote(ada, sue)
    assert await refusal(ada) == ["last_admin"]
    with pytest.raises(NotPermitted, match="setRole"):
        await ada.call("group.remove", endpoint_id=ada.who)
    await back(sue)
    await leaves(ada)


@in_town
async def test_an_owner_with_an_open_link_is_told_that_she_does_not_step_down(town):
    ada, _, ben = await two_owners(town)
    await ada.call("topic.invite", role="device")
    await ada.call("group.export")
    for dry_run in (True, False):
        assert [one["code"] for one in (await ada.call("topic.leave", dry_run=dry_run))["notes"]] == [
            "stays_owner"
        ]
    await sleep(2)
    assert (await roles(ben))[ada.who] == "owner"


@in_town
async def test_the_deputy_replaces_a_founder_whose_laptop_has_died(town):
    ada, sue, _ = await two_owners(town)
    await away(ada)
    with pytest.raises(NotPermitted, match="earlier owner"):
        await sue.call("group.remove", endpoint_id=ada.who)
    await sue.call("group.remove", endpoint_id=ada.laptop.id, device_only=True)
    again = await member(town, sue)
    await promote(sue, again)
    await sleep(5)
    people = {
        one["person"]: (one["role"], one["devices"]) for one in (await again.call("group.members"))["people"]
    }
    assert (people[ada.who], people[again.who]) == (("owner", []), ("owner", [again.laptop.id]))


@in_town
async def test_an_owner_whose_device_another_has_removed_returns_by_her_key(town):
    ada, sue, ben = await two_owners(town)
    await sue.call("group.remove", endpoint_id=ada.laptop.id, device_only=True)
    await sleep(10)
    assert (await ada.call("group.members"))["standing"] == "removed"
    await ada.laptop.join(invitation=(await ada.call("group.export"))["recovery"], bootstrap=[ben.laptop.id])
    assert (await ada.call("group.wait"))["role"] == "owner"


@in_town
async def test_a_resigned_owners_key_admits_nobody_and_her_successors_is_an_owners(town):
    ada = await founder(town)
    sue = await member(town, ada)
    keys = [(await one.call("group.export"))["recovery"] for one in (ada, sue)]
    await promote(ada, sue)
    await leaves(ada)
    found = []
    for key in keys:
        device = await start(town)
        device.topic_id = await device.laptop.join(invitation=key, bootstrap=[sue.laptop.id])
        await sleep(10)
        members = await device.call("group.members")
        found.append((members["standing"], members["role"]))
    assert found == [("withdrawn", None), ("active", "owner")]


@in_town
async def test_a_promoted_owner_may_leave_a_device_once_she_has_exported_her_key(town):
    ada, sue, _ = await two_owners(town)
    await leaves(ada)
    await sleep(5)
    assert await refusal(sue) == ["last_admin"]
    await sue.call("group.export")
    await leaves(sue)


@in_town
async def test_an_account_lends_the_key_of_a_promoted_owner(town):
    ada, sue, ben = await two_owners(town)
    secret = (await sue.laptop.call("account.create"))["recovery"]
    await sleep(5)
    laptop = await start(town)
    laptop.topic_id = sue.topic_id
    await laptop.laptop.call("account.join", secret=(await sue.laptop.call("account.link"))["link"])
    await sleep(60)
    with pytest.raises(NotPermitted) as caught:
        await promote(laptop, ben)
    assert caught.value.details["needs"] == "person_key"
    await laptop.laptop.call("account.unlock", recovery=secret)
    await promote(laptop, ben)
    await sleep(5)
    assert (await roles(ada))[ben.who] == "owner"


@in_town
async def test_the_first_promotion_needs_the_versions_which_outlast_a_restart(town):
    ada = await founder(town)
    sue = await member(town, ada)
    await ada.call("group.set_role", endpoint_id=sue.who, role="admin")
    await away(ada)
    keeper = await keeper_of(town, sue)
    await keeper.call("topic.join", remember=True)
    await away(keeper)
    await back(ada)
    size = len(await roles(ada))
    for dry_run in (True, False):
        with pytest.raises(NotPermitted) as caught:
            await promote(ada, sue, dry_run=dry_run)
        assert caught.value.details == {"needs": "update", "endpoint_ids": [keeper.laptop.id]}
    await promote(ada, sue, dry_run=True, force=True)
    assert (await roles(ada))[sue.who] == "admin"
    await back(keeper)
    await ada.laptop.call("peer.connect", peer=keeper.laptop.id)
    await sleep(10)
    await away(keeper, sue)
    await restart(ada)
    await promote(ada, sue)
    assert list((await roles(ada)).values()) == ["owner"] * size
    assert not await is_sent(ada, 0)


@in_town
async def test_a_promoted_owner_who_is_alone_is_in_at_once_when_restored_as_a_new_device(town, tmp_path):
    ada = await founder(town)
    sue = Device(town.laptop(ada.laptop.config, router="none"))
    await start_with_own_key(sue.laptop)
    sue.topic_id = await sue.laptop.join(**await ada.laptop.invite(ada.topic_id))
    sue.who = (await sue.call("group.wait"))["person"]
    await promote(ada, sue)
    await leaves(ada)
    await sleep(5)
    await away(ada, sue)
    back_up(
        sue.laptop._profile, tmp_path / "backup", None, print, files=False, overwrite=False, unencrypted=True
    )
    sue.laptop.wipe()
    restore(tmp_path / "backup", sue.laptop._profile, None, print, new_device=True)
    await start_with_own_key(sue.laptop)
    (person,) = (await sue.call("group.wait"))["people"]
    assert (person["role"], len(person["devices"])) == ("owner", 2)
