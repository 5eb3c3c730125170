"""A device that was restored with a removed key does not bring that key back, as a thief may have it too."""

from contextlib import asynccontextmanager

import anyio
import pytest

from e2e.groups import bring, create, enter, invite, lists, reads, say, texts
from e2e.hosts import refused, until
from kukuri_sidecar.rooms.groups import shared_key
from peers.sidecar import named, node

pytestmark = pytest.mark.anyio


async def stands(host, topic, standing, peer):
    async def is_so():
        return (await host.call("group.members", topic_id=topic))["standing"] == standing

    await host.call("topic.join", topic_id=topic, bootstrap=[peer.address])
    await until(is_so, f"the standing {standing}")


@asynccontextmanager
async def theft(folder, groups=1):
    """Yield Ada, her groups and Ben's first invitation. His laptop is removed, and restored in `new`."""
    backup = {"path": named(folder / "backup")}
    async with node() as ada:
        topics = [await create(ada) for _ in range(groups)]
        async with node(data_dir=named(folder / "old")) as laptop:
            for topic in topics:
                await enter(laptop, first := await invite(ada, topic))
            await laptop.call("profile.backup", unencrypted=True, **backup)
            await laptop.call("profile.restore", data_dir=named(folder / "new"), **backup)
            await laptop.call("profile.restore", data_dir=named(folder / "fresh"), new_device=True, **backup)
        for topic in topics:
            await ada.call("group.remove", topic_id=topic, endpoint_id=laptop.endpoint_id)
        yield ada, topics, first


@pytest.mark.virtual
async def test_a_new_invitation_does_not_let_the_thief_back_in(tmp_path):
    async with theft(tmp_path) as (ada, (topic,), first):
        invitation = await invite(ada, topic)
        async with node(data_dir=named(tmp_path / "new"), config={"offline": True}) as ben:
            await ben.call("topic.join", invitation=invitation)  # It has not heard of its removal yet.
            await ben.call("node.set_offline", offline=False)
            await stands(ben, topic, "removed", ada)
            for text in (invitation, await invite(ada, topic, role="device")):
                await refused(ben, "device_key_shared", "topic.join", invitation=text)
            # An app may pass its first invitation at each start, which asks for nothing.
            again = await ben.call("topic.join", invitation=first)
            assert (again["standing"], again["notes"][0]["code"]) == ("removed", "restored_key_shared")
            await anyio.sleep(1)
            await lists(ada, topic, {ada: "owner"})
        async with node(data_dir=named(tmp_path / "fresh")) as ben:
            await enter(ben, invitation)
            await say(ada, topic, b"secret")
            await reads(ben, topic, b"secret")
            async with node(data_dir=named(tmp_path / "old")) as thief:
                await stands(thief, topic, "removed", ada)
                assert await texts(thief, topic) == []


@pytest.mark.parametrize("has_left", [pytest.param(False, marks=pytest.mark.long), True])
async def test_only_same_device_joins_and_is_needed_once(tmp_path, has_left):
    async with theft(tmp_path) as (ada, (topic,), _):
        invitation = await invite(ada, topic)
        async with node(data_dir=named(tmp_path / "new")) as ben:
            await stands(ben, topic, "removed", ada)
            if has_left:
                await ben.call("topic.leave", topic_id=topic, discard=True)
                assert topic[:8] not in (tmp_path / "new" / "restored").read_text()
        async with node(data_dir=named(tmp_path / "new"), config={"offline": True}) as ben:
            await refused(ben, "device_key_shared", "topic.join", invitation=invitation)
            assert len((await ben.call("topic.list"))["topics"]) == (not has_left)
            for how in ({"same_device": True}, {}):
                joined = await ben.call("topic.join", invitation=invitation, **how)
                assert (joined["standing"], joined["notes"]) == ("waiting", [])
        async with node(data_dir=named(tmp_path / "new")) as ben:
            await stands(ben, topic, "active", ada)
            await bring(ada, await create(ada, "another"), ben)


@pytest.mark.virtual
async def test_a_removed_device_that_was_never_restored_returns_as_ever(tmp_path):
    async with theft(tmp_path) as (ada, (topic,), _), node(data_dir=named(tmp_path / "old")) as laptop:
        await stands(laptop, topic, "removed", ada)
        await bring(ada, topic, laptop)


@pytest.mark.virtual
async def test_the_oldest_of_too_many_left_groups_is_forgotten(tmp_path):
    async with theft(tmp_path, groups=2) as (ada, topics, _):
        (file := tmp_path / "new" / "restored").write_text("oldest\n" + "other\n" * (shared_key.MAX_LEFT - 2))
        async with node(data_dir=named(tmp_path / "new")) as ben:
            for topic, oldest in zip(topics, ("oldest", "other"), strict=True):
                await stands(ben, topic, "removed", ada)
                await ben.call("topic.leave", topic_id=topic, discard=True)
                assert (len(marks := file.read_text().split()), marks[0]) == (shared_key.MAX_LEFT, oldest)
            for topic in topics:
                await refused(ben, "device_key_shared", "topic.join", invitation=await invite(ada, topic))


@pytest.mark.virtual
async def test_a_backup_that_is_older_than_the_group_does_not_let_the_thief_back_in(tmp_path):
    backup = {"path": named(tmp_path / "backup")}
    async with node() as ada:
        topic = await create(ada)
        async with node(data_dir=named(tmp_path / "old")) as laptop:
            await laptop.call("profile.backup", unencrypted=True, **backup)
            await laptop.call("profile.restore", data_dir=named(tmp_path / "new"), **backup)
            await bring(ada, topic, laptop)
        await ada.call("group.remove", topic_id=topic, endpoint_id=laptop.endpoint_id)
        invitation = await invite(ada, topic)
        async with node(data_dir=named(tmp_path / "new")) as ben:
            await ben.call("topic.join", invitation=invitation)
            await stands(ben, topic, "removed", ada)
        async with node(data_dir=named(tmp_path / "new")) as ben:
            await refused(ben, "device_key_shared", "topic.join", invitation=invitation)
            await stands(ben, topic, "removed", ada)
            await lists(ada, topic, {ada: "owner"})
            await ben.call("topic.join", invitation=invitation, same_device=True)
            await stands(ben, topic, "active", ada)
