"""Restores after the old computer was stolen, or has left the group."""

import pytest

from e2e.groups import bring, create, enter, entries, lists, pause, put, reads, say, shows, texts
from e2e.hosts import refused, until
from e2e.test_backup import terminal
from peers.sidecar import named, node

pytestmark = [pytest.mark.anyio, pytest.mark.long]


async def copy(host, folder, **options):
    """Back the host up, restore that into the folder, and return the warnings."""
    path = named(folder.with_suffix(".backup"))
    await host.call("profile.backup", path=path, unencrypted=True)
    return (await host.call("profile.restore", path=path, data_dir=named(folder), **options))["warnings"]


async def stands(host, topic, standing, peer):
    async def is_so():
        return (await host.call("group.members", topic_id=topic))["standing"] == standing

    await host.call("topic.join", topic_id=topic, bootstrap=[peer.address])
    await until(is_so, f"the standing {standing}")


@pytest.mark.parametrize("is_removed_first", [True, False])
async def test_a_new_invitation_leaves_the_stolen_laptop_out(tmp_path, is_removed_first):
    async with node() as ada, node(data_dir=named(tmp_path / "old")) as thief:
        topic = await create(ada)
        await put(ada, topic, rose=b"red")
        stolen = (await bring(ada, topic, thief))["person"]
        await pause(ada, topic)
        await say(thief, topic, b"unsent")
        await pause(thief, topic)
        (warning,) = await copy(thief, tmp_path / "new", new_device=True)
        assert "the thief stays" in warning
        async with node(data_dir=named(tmp_path / "new")) as ben:
            assert (await entries(ben, topic), await texts(ben, topic)) == ({"rose": b"red"}, [b"unsent"])
            await ada.call("topic.join", topic_id=topic)
            if not is_removed_first:
                await stands(ben, topic, "active", ada)
            await ada.call("group.remove", topic_id=topic, endpoint_id=stolen)
            if not is_removed_first:
                await stands(ben, topic, "removed", ada)
            assert (await bring(ada, topic, ben))["person"] != stolen
            await say(ada, topic, b"secret")
            for host in (ada, ben):
                await reads(host, topic, b"unsent", b"secret")
                await lists(host, topic, {ada: "owner", ben: "member"})
            await stands(thief, topic, "removed", ada)
            await refused(thief, "removed", "group.export", topic_id=topic)
            assert await texts(thief, topic) == [b"unsent"]


async def test_an_owner_who_is_alone_goes_on_as_a_new_device(tmp_path):
    async with node(data_dir=named(tmp_path / "old")) as old:
        topic = await create(old)
        await put(old, topic, rose=b"red")
        await say(old, topic, b"before")
        await old.call("profile.backup", path=named(tmp_path / "backup"), unencrypted=True)
    said = await terminal("restore", tmp_path / "backup", "--data-dir", tmp_path / "new", "--new-device")
    assert "'family'" in said
    async with node(data_dir=named(tmp_path / "new")) as ada, node() as ben:
        await ada.call("group.remove", topic_id=topic, endpoint_id=old.endpoint_id, device_only=True)
        await put(ada, topic, tulip=b"white")
        await bring(ada, topic, ben)
        await lists(ben, topic, {ada: "owner", ben: "member"})
        await shows(ben, topic, rose=b"red", tulip=b"white")
        await reads(ben, topic, b"before")


async def test_a_restored_device_that_was_removed_is_warned(tmp_path):
    async with node() as ada:
        topic = await create(ada)
        async with node(data_dir=named(tmp_path / "old")) as old:
            await bring(ada, topic, old)
            assert await copy(old, tmp_path / "new") == []
            await ada.call("group.remove", topic_id=topic, endpoint_id=old.endpoint_id, device_only=True)
            await stands(old, topic, "removed", ada)
            assert (await old.call("topic.join", topic_id=topic))["note"] is None
            await refused(old, "removed", "group.export", topic_id=topic)
        async with node(data_dir=named(tmp_path / "new")) as ben:
            await stands(ben, topic, "removed", ada)
            assert "as a new device" in (await ben.call("topic.join", topic_id=topic))["note"]


@pytest.mark.parametrize("new_device", [False, True])
async def test_an_owner_who_has_left_on_her_old_computer_comes_back(tmp_path, new_device):
    async with node() as ben:
        async with node(data_dir=named(tmp_path / "old")) as old:
            topic = await create(old)
            await bring(old, topic, ben)
            await copy(old, tmp_path / "new", new_device=new_device)
            await old.call("topic.leave", topic_id=topic, discard=True)
            await lists(ben, topic, {ben: "member"})
        await say(ben, topic, b"meanwhile")
        await pause(ben, topic)
        async with node(data_dir=named(tmp_path / "new")) as ada:
            await say(ada, topic, b"unaware")
            await ben.call("topic.join", topic_id=topic, bootstrap=[ada.address])
            if not new_device:
                await stands(ada, topic, "removed", ben)
                await enter(ada, (await ada.call("group.export", topic_id=topic))["recovery"])
            for host in (ben, ada):
                await lists(host, topic, {ada: "owner", ben: "member"})
                await reads(host, topic, b"meanwhile", b"unaware")
            await ada.call("group.set_role", topic_id=topic, endpoint_id=ben.endpoint_id, role="admin")
            await lists(ben, topic, {ada: "owner", ben: "admin"})


async def test_a_key_of_the_application_is_not_replaced(tmp_path):
    async with node(data_dir=named(tmp_path / "old"), secret_key_hex=bytes(range(32)).hex()) as ada:
        await create(ada)
        await ada.call("profile.backup", path=(path := named(tmp_path / "backup")), unencrypted=True)
        params = {"path": path, "data_dir": named(tmp_path / "new"), "new_device": True}
        await refused(ada, "host_identity", "profile.restore", **params)
    assert not (tmp_path / "new").exists()
