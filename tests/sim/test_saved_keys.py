"""A key that the profile has, or was asked to keep, outlasts every plain call and setting."""

from asyncio import sleep

import pytest

from kukuri_sidecar.errors import AccessMismatch, HostIdentity, LimitReached, ModeMismatch, StorageError
from sim.family import founder, guest, start
from sim.timeline import Device
from sim.town.stories import WAYS
from sim.town.town import in_town

KEY_HEX = bytes(range(32)).hex()


async def restart(laptop, **config):
    await laptop.quit()
    laptop.config = {**laptop.config, **config}
    await laptop.start()


async def listed(laptop):
    return [one["topic_id"] for one in (await laptop.call("topic.list"))["topics"]]


async def crowd_out(device):
    """Restart with a limit that leaves no place for the group, and return the topic that has it."""
    other = (await device.laptop.call("topic.join", topic="other", remember=True))["topic_id"]
    await restart(device.laptop, limits={"topics": 1})
    assert await listed(device.laptop) == [other]
    return other


@in_town
async def test_an_invitation_to_a_group_beyond_the_limit_keeps_the_owners_key(town):
    ada = await founder(town)
    ben = await guest(town, ada)
    invitation = (await ada.call("topic.invite"))["invitation"]
    other = await crowd_out(ada)
    with pytest.raises(LimitReached):
        await ada.laptop.call("topic.join", invitation=invitation)
    await ada.laptop.call("topic.leave", topic_id=other)
    with pytest.raises(AccessMismatch):
        await ada.laptop.call("topic.join", invitation=invitation, access="public")
    assert await listed(ada.laptop) == []
    await ada.laptop.call("topic.join", invitation=invitation)
    await restart(ada.laptop)
    await ada.call("group.set_role", endpoint_id=ben.laptop.id, role="admin")


@in_town
async def test_a_group_beyond_the_limit_is_joined_by_its_id_unless_it_was_left(town):
    ada = await founder(town)
    await ada.laptop.call("topic.leave", topic_id=await crowd_out(ada))
    assert (await ada.call("topic.join"))["standing"] == "active"
    await restart(ada.laptop, limits={"topics": 2})
    await crowd_out(ada)
    await ada.call("topic.leave")
    await ada.laptop.call("config.set", patch={"limits": {"topics": 2}})
    assert (await ada.call("topic.join"))["access"] == "public"


@in_town
async def test_a_group_beyond_the_limit_prevents_a_new_identity(town):
    laptop = town.laptop(WAYS["no DHT"])
    laptop._seed = None  # A key from the host is never rotated.
    ada = Device(await laptop.start())
    await laptop.call("group.create", name="family")
    await crowd_out(ada)
    with pytest.raises(ModeMismatch):
        await ada.laptop.call("identity.rotate")


@in_town
async def test_remember_keeps_a_key_but_no_members_while_peers_are_not_persisted(town):
    ada, ben = (await start(town)).laptop, (await start(town)).laptop
    await restart(ada, persist_peers=False)
    await ben.call("topic.join", key_hex=KEY_HEX)
    ticket = (await ben.call("node.ticket"))["ticket"]
    joined = await ada.call("topic.join", key_hex=KEY_HEX, remember=True, state={}, bootstrap=[ticket])
    topic = joined["topic_id"]
    await ada.call("state.set", topic_id=topic, key="milk", value_b64="AAAA")
    await sleep(10)
    assert (await ada.call("topic.list"))["topics"][0]["state"] == "joined"
    await restart(ada)
    assert (await ada.call("state.get", topic_id=topic, key="milk"))["value_b64"] == "AAAA"
    assert (joined["remembered"], joined["notes"]) == (True, [])
    assert not any(ben.id in one.read_text() for one in ada._profile.glob("*.json"))


@in_town
async def test_no_group_is_made_whose_key_cannot_be_saved(town):
    ada = (await start(town)).laptop
    (ada._profile / "groups.json").mkdir()
    with pytest.raises(StorageError, match="group was not made"):
        await ada.call("group.create", name="garden")
    assert (await listed(ada), list(ada._profile.glob("group-*"))) == ([], [])
    (ada._profile / "groups.json").rmdir()
    made = await ada.call("group.create", name="garden")
    await restart(ada)
    assert await listed(ada) == [made["topic_id"]]


@in_town
async def test_asking_for_a_keeper_fails_if_a_restart_would_forget_it(town):
    ada = await founder(town)
    ticket = (await (await start(town)).laptop.call("node.ticket"))["ticket"]
    await ada.laptop.call("config.set", patch={"keepers": [ticket]})
    (file := ada.laptop._profile / "groups.json").unlink()
    file.mkdir()
    with pytest.raises(StorageError, match="would end with this process"):
        await ada.call("group.enrol")
    file.rmdir()
    await ada.call("group.enrol")


@pytest.mark.parametrize("method", ["group.create", "account.create", "topic.join"])
@in_town
async def test_keys_are_made_without_a_profile_only_on_an_ephemeral_node(town, method):
    invitation = (await (await founder(town)).call("topic.invite"))["invitation"]
    params = {"invitation": invitation} if method == "topic.join" else {"name": "garden"}
    ben = town.laptop(WAYS["no DHT"])
    ben._profile, ben.options = None, {"ephemeral": False, "client_name": "garden"}
    await ben.start()
    with pytest.raises(ModeMismatch, match="data_dir"):
        await ben.call(method, **params)
    assert await listed(ben) == []
    ben.options = {"ephemeral": True}
    await restart(ben)
    await ben.call(method, **params)


@in_town
async def test_a_profile_does_not_start_without_the_key_that_its_host_supplies(town):
    ada = await founder(town)
    seed, ada.laptop._seed = ada.laptop._seed, None
    with pytest.raises(HostIdentity, match="secret_key_hex"):
        await restart(ada.laptop)
    assert not (ada.laptop._profile / "identity.json").exists()
    ada.laptop._seed = seed
    await ada.laptop.start()
    assert (await ada.call("group.members"))["standing"] == "active"
