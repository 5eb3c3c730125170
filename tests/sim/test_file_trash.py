"""A file outlasts the time in which nothing seems to name it."""

import shutil

import anyio
import pytest

from e2e.groups import bring, create, lists, meet, pause, put, reads, remove_unheard, shows
from e2e.hosts import join, refused, until
from e2e.kept_files import PUBLIC, add, becomes, cached, fetch, kept, naming, share
from kits.freed_files import ROOM, SMALL, goes, has_trash, held, keeps_only, moderated, picture, retract, say
from kukuri_sidecar.rooms.room_files.trash import DUE_S, GRACE_S
from sim.town.host import node
from sim.town.town import in_town


async def on_disk(folder, count):
    async def is_so():
        return len([*folder.glob("**/blobs/*.data"), *folder.glob("**/sealed-files/*/*")]) == count

    await until(is_so, f"{count} files on the disks")


@pytest.mark.parametrize("role", ["keeper", "member"])
@in_town
async def test_the_only_copy_outlasts_a_move_and_a_deletion_that_is_undone(town, role):
    disk = town.new_folder()
    async with node(town) as ada, node(town, data_dir=disk) as other:
        topic, content = await create(ada), picture()
        await bring(ada, topic, other, role, mirror={})
        file = await add(ada, topic, content)
        await put(ada, topic, old=naming(file))
        await (becomes(ada, topic, file, "kept") if role == "keeper" else cached(other, file))
        await ada.call("blob.clear", topic_id=topic)
        await put(ada, topic, new=naming(file))
        await put(ada, topic, old=None)
        assert await fetch(ada, topic, file, wait=True) == content
        await ada.call("blob.clear", topic_id=topic)
        await put(ada, topic, new=None)
        await has_trash(other, 1)
        await refused(ada, "unknown_blob", "blob.get", topic_id=topic, ticket=file["ticket"])
        await put(ada, topic, new=naming(file))
        await has_trash(other, 0)
        await anyio.sleep(DUE_S)  # The member also has it as a spare copy, which comes back a moment later.
        assert await other.call("blob.clear", trash=True) == {"removed": 0}
        assert await fetch(ada, topic, file, wait=True) == content
        await put(ada, topic, new=b"replaced")
        await has_trash(other, 1)
        await refused(other, "invalid_params", "blob.clear")
        assert await other.call("blob.clear", topic_id=topic, trash=True) == {"removed": 1}
        await on_disk(disk, 0)


@in_town
async def test_a_forwarded_photo_stays_and_only_adding_it_offers_it_in_the_second_group(town):
    async with node(town, config=SMALL) as ada, node(town) as ben:
        first, second, content = await create(ada), await create(ada, "friends"), picture()
        await join(ada, topic_id=first, free_files=True)
        await bring(ada, second, ben)
        ours, theirs = await share(ada, first, content), await share(ada, first, picture())
        await say(ada, second, ours)
        await say(ben, second, theirs)
        await reads(ada, second, naming(ours), naming(theirs))
        for host in (ada, ben):
            await refused(host, "unknown_blob", "blob.get", topic_id=second, ticket=theirs["ticket"])
        await retract(ada, first, ours, theirs)
        await keeps_only(ada, ours)
        got = await ada.call("blob.get", topic_id=first, ticket=ours["ticket"])
        await ada.call("blob.add", topic_id=second, path=got["path"], copy=True)
        await goes(ada, ours, first)
        assert await fetch(ben, second, ours) == content


@in_town
async def test_a_mirror_keeps_what_it_has_forwarded(town):
    disk = town.new_folder()
    no_spares = {"limits": {"spare_bytes": 0}}  # A spare copy would keep the file too.
    async with node(town) as ada, node(town, config=no_spares, data_dir=disk) as mirror:
        first, second, content = await create(ada), await create(mirror), picture()
        await bring(ada, first, mirror, mirror={})
        files = [await share(ada, first, one) for one in (content, picture())]
        await cached(mirror, *files)
        await say(mirror, second, files[0])
        await ada.call("blob.clear", topic_id=first)
        await retract(ada, first, *files)
        await on_disk(disk, 1)
        await anyio.sleep(GRACE_S + 2 * DUE_S)
        assert await fetch(mirror, first, files[0]) == content


@in_town
async def test_a_members_trash_goes_last_or_on_request_and_is_offered_without_the_option(town):
    disk = town.new_folder()
    async with node(town) as ada, node(town, config=SMALL, data_dir=disk) as ben:
        topic = await create(ada)
        await bring(ada, topic, ben, free_files=True)
        file = await moderated(ada, topic, ben)
        await put(ada, topic, logo=naming(hers := await add(ada, topic, bytes(5_000))))
        await shows(ben, topic, logo=naming(hers))
        await fetch(ben, topic, hers)
        await put(ben, topic, logo=None)
        large = await add(ben, topic, bytes(11_000))
        await join(ben, topic_id=topic, free_files=False)
        assert await held(ben) == {file["hash"], large["hash"]}
        await join(ben, topic_id=topic, free_files=True)
        assert await ben.call("blob.clear", trash=True) == {"removed": 1}
        await on_disk(disk, 1)
        await moderated(ada, topic, ben)
        await keeps_only(ben, large)
        await on_disk(disk, 1)


@in_town
async def test_a_state_that_has_refused_an_entry_frees_nothing_after_a_restart(town):
    disk = town.new_folder()
    profile, small = {"config": SMALL, "data_dir": disk}, ROOM | {"state": {"max_bytes": 2_000}}
    async with node(town) as ben:
        async with node(town, **profile) as ada:
            topic = await join(ada, **small)
            file, spare = await share(ada, topic, picture()), await share(ada, topic, picture())
            await join(ben, **PUBLIC)
            await put(ben, topic, album=naming(file) + bytes(2_500))
            await meet(ada, topic, ben)
            await ada.wait("state.synced", complete=False)
            await retract(ada, topic, file, spare)
            await pause(ben, topic)
        async with node(town, **profile) as ada:
            await join(ada, **small)
            await keeps_only(ada, file, spare)
            await join(ada, topic_id=topic, state={"max_bytes": 100_000})
            await meet(ben, topic, ada)
            await goes(ada, spare)
            await keeps_only(ada, file)


@in_town
async def test_a_mirror_deletes_nothing_while_it_is_unsure_what_the_state_names(town):
    disk = town.new_folder()
    async with node(town) as ben, node(town, data_dir=disk) as mirror:
        topic, content = await join(ben, **PUBLIC), picture()
        file, spare = await share(ben, topic, content), await share(ben, topic, picture())
        await put(ben, topic, album=naming(file) + bytes(2_500))
        await join(mirror, **PUBLIC | {"state": {"max_bytes": 2_000}}, mirror={}, bootstrap=[ben.address])
        await mirror.wait("state.synced", complete=False)
        await cached(mirror, file, spare)
        await ben.call("blob.clear", topic_id=topic)
        await retract(ben, topic, file, spare)
        await reads(mirror, topic)
        await anyio.sleep(GRACE_S + 2 * DUE_S)
        assert len([*disk.glob("blobs/*.data")]) == 2
        await join(mirror, topic_id=topic, state={"max_bytes": 100_000})
        await on_disk(disk, 1)
        assert await fetch(mirror, topic, file) == content


@in_town
async def test_what_a_removed_admin_has_retracted_and_deleted_comes_back(town):
    async with node(town) as ada, node(town) as ben, node(town) as eve, node(town) as keeper:
        topic = await create(ada)
        await bring(ada, topic, ben, free_files=True)
        await bring(ada, topic, eve)
        await bring(ada, topic, keeper, "keeper", mirror={})
        await ada.call("group.set_role", topic_id=topic, endpoint_id=eve.endpoint_id, role="admin")
        photo, logo = await add(ben, topic, picture()), await add(ben, topic, picture())
        message = await say(ben, topic, photo)
        await put(ben, topic, logo=naming(logo))
        for host in (ada, eve):
            await meet(host, topic, ben)
            await lists(host, topic, {ada: "owner", ben: "member", eve: "admin"})
            await reads(host, topic, naming(photo))
            await shows(host, topic, logo=naming(logo))
        await meet(ben, topic, keeper)
        assert [await kept(ben, topic, one) for one in (photo, logo)] == ["kept"] * 2
        await ben.call("blob.remove", hash=logo["hash"])
        await remove_unheard(ada, topic, eve)
        await retract(eve, topic, message)
        await put(eve, topic, logo=None)
        await has_trash(ben, 1)
        await has_trash(keeper, 2)
        await pause(eve, topic)
        await meet(ada, topic, ben)
        await shows(ada, topic)
        await ada.call("group.revert", topic_id=topic, endpoint_id=eve.endpoint_id)
        await cached(ben, photo)
        await has_trash(keeper, 0)
        await pause(ben, topic)
        await meet(ada, topic, keeper)
        assert all([await fetch(ada, topic, one, wait=True) for one in (photo, logo)])


@in_town
async def test_a_picture_that_its_person_retracts_leaves_every_disk_unless_it_is_sent_again(town):
    disk = town.new_folder()

    def device(name):
        return node(town, data_dir=disk / name)

    async with device("ada") as ada, device("phone") as phone, device("keeper") as keeper:
        topic = await create(ada)
        await join(ada, topic_id=topic, free_files=True)
        await bring(ada, topic, phone, "device", free_files=True, mirror={})
        await bring(ada, topic, keeper, "keeper", mirror={})
        again, by_ada, by_phone = files = [await share(ada, topic, picture()) for _ in range(3)]
        await cached(phone, *files)
        for file in files:
            await fetch(phone, topic, file)
            await becomes(ada, topic, file, "kept")
        await retract(ada, topic, again)
        await anyio.sleep(0.3)
        await say(ada, topic, again)
        await retract(ada, topic, by_ada)
        await retract(phone, topic, by_phone)
        await on_disk(disk, 3)
        assert await held(ada) == await held(phone) == {again["hash"]}
        assert await kept(ada, topic, again) == "kept"


@in_town
async def test_a_mirror_whose_state_has_gone_back_misses_no_file(town):
    disk = town.new_folder()
    profile, earlier = disk / "mirror", disk / "earlier"
    async with node(town, data_dir=profile) as mirror:
        await put(mirror, topic := await join(mirror, **PUBLIC), first=b"text")
    shutil.copytree(profile, earlier)
    async with node(town) as ada:
        await join(ada, **PUBLIC)
        lost, *files = [await add(ada, topic, picture()) for _ in range(4)]
        async with node(town, data_dir=profile) as mirror, node(town) as ben:
            await join(ben, **PUBLIC)
            await join(mirror, **PUBLIC, mirror={}, bootstrap=[ben.address])
            for value in (b"one", b"two", naming(lost)):
                await put(mirror, topic, lost=value)
            await cached(mirror, lost)
        for path in profile.glob("state-*"):
            path.unlink()
        for path in earlier.glob("state-*"):
            shutil.copy(path, profile)
        async with node(town, data_dir=profile) as mirror:
            await join(mirror, **PUBLIC)
            for file in files:
                await put(mirror, topic, **{file["hash"]: naming(file)})
            await join(mirror, **PUBLIC, mirror={}, bootstrap=[ada.address])
            await cached(mirror, lost, *files)
