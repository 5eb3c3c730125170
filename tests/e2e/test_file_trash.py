"""A file outlasts the time in which nothing seems to name it, on real processes."""

import shutil

import anyio
import pytest

from e2e.groups import bring, create, lists, pause, put, reads, shows
from e2e.hosts import refused, until
from e2e.kept_files import add, becomes, fetch, kept, naming, share
from e2e.test_free_files import ROOM, SMALL, given_up, goes, held, keeps_only, picture, retract, say
from e2e.test_group_late import meet, remove_unheard
from e2e.test_kept_files import PUBLIC, cached
from e2e.test_private_topics import join
from kukuri_sidecar.node.room_files.trash import DUE_S, GRACE_S
from peers import released
from peers.sidecar import node

pytestmark = pytest.mark.anyio


async def has_trash(host, pictures):
    async def is_so():
        return (await host.call("blob.usage"))["trash_bytes"] // 1_000 == pictures

    await until(is_so, f"{pictures} pictures in the trash")


async def on_disk(folder, count):
    async def is_so():
        return len([*folder.glob("**/blobs/*.data"), *folder.glob("**/sealed-files/*/*")]) == count

    await until(is_so, f"{count} files on the disks")


async def moderated(ada, topic, ben):
    """Return a file of Ben's that is in his trash."""
    file = await say(ben, topic, added := await add(ben, topic, picture()))
    await reads(ada, topic, naming(added))
    await retract(ada, topic, file)
    await has_trash(ben, 1)
    return file


@pytest.mark.long
@pytest.mark.parametrize("role", ["keeper", "member"])
async def test_the_only_copy_outlasts_a_move_and_a_deletion_that_is_undone(tmp_path, role):
    async with node() as ada, node(data_dir=str(tmp_path)) as other:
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
        assert await other.call("blob.clear", trash=True) == {"removed": 0}
        assert await fetch(ada, topic, file, wait=True) == content
        await put(ada, topic, new=b"replaced")
        await has_trash(other, 1)
        await refused(other, "invalid_params", "blob.clear")
        assert await other.call("blob.clear", topic_id=topic, trash=True) == {"removed": 1}
        await on_disk(tmp_path, 0)


@pytest.mark.long
async def test_tickets_that_letters_follow_count_also_where_the_last_release_has_overlooked_them(tmp_path):
    profile = {"config": SMALL, "data_dir": str(tmp_path)}
    async with released.node(commit=released.FIFTH, **profile) as ada:
        topic = await join(ada, **ROOM, remember=True)
        files = [await given_up(ada, topic) for _ in range(3)]
        # In a `Y.Array`, the next object begins with a "v".
        first, *others = [one["ticket"].encode() + b"v\4" for one in files]
        await ada.publish(topic, first, if_isolated="queue")
        await put(ada, topic, document=b"".join(others))
        await retract(ada, topic, last := await share(ada, topic, picture()))
        await goes(ada, last)
    async with node(**profile) as ada, node() as mirror:
        await keeps_only(ada, *files)
        await join(mirror, **PUBLIC, mirror={}, bootstrap=[ada.address])
        await cached(mirror, *files)


async def test_a_forwarded_photo_stays_and_only_adding_it_offers_it_in_the_second_group():
    async with node(config=SMALL) as ada, node() as ben:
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


async def test_a_mirror_keeps_what_it_has_forwarded(tmp_path):
    async with node() as ada, node(data_dir=str(tmp_path)) as mirror:
        first, second, content = await create(ada), await create(mirror), picture()
        await bring(ada, first, mirror, mirror={})
        files = [await share(ada, first, one) for one in (content, picture())]
        await cached(mirror, *files)
        await say(mirror, second, files[0])
        await ada.call("blob.clear", topic_id=first)
        await retract(ada, first, *files)
        await on_disk(tmp_path, 1)
        assert await fetch(mirror, first, files[0]) == content


@pytest.mark.long
async def test_the_author_has_his_photo_when_the_album_arrives_also_after_the_last_release(tmp_path):
    async with node() as ada:
        topic = await create(ada)
        async with node(data_dir=str(tmp_path)) as ben:
            await bring(ada, topic, ben, free_files=True, remember=True)
            file = await moderated(ada, topic, ben)
        async with released.node(commit=released.FIFTH, data_dir=str(tmp_path)) as ben:
            await retract(ben, topic, other := await share(ben, topic, picture()))
            await goes(ben, other)
            (row,) = (await ben.call("blob.list"))["blobs"]
            assert (row["hash"], row["public"], row["topic_ids"]) == (file["hash"], False, [topic])
        async with node(data_dir=str(tmp_path)) as ben:
            await meet(ben, topic, ada)
            await ben.wait("topic.neighbor_up")
            await refused(ada, "unknown_blob", "blob.get", topic_id=topic, hash=file["hash"])
            await put(ada, topic, album=naming(file))
            assert await fetch(ada, topic, file, wait=True)


@pytest.mark.long
async def test_a_members_trash_goes_last_or_on_request_and_is_offered_without_the_option(tmp_path):
    async with node() as ada, node(config=SMALL, data_dir=str(tmp_path)) as ben:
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
        await on_disk(tmp_path, 1)
        await moderated(ada, topic, ben)
        await keeps_only(ben, large)
        await on_disk(tmp_path, 1)


async def test_a_state_that_has_refused_an_entry_frees_nothing_after_a_restart(tmp_path):
    profile, small = {"config": SMALL, "data_dir": str(tmp_path)}, ROOM | {"state": {"max_bytes": 2_000}}
    async with node() as ben:
        async with node(**profile) as ada:
            topic = await join(ada, **small)
            file, spare = await share(ada, topic, picture()), await share(ada, topic, picture())
            await join(ben, **PUBLIC)
            await put(ben, topic, album=naming(file) + bytes(2_500))
            await meet(ada, topic, ben)
            await ada.wait("state.synced", complete=False)
            await retract(ada, topic, file, spare)
            await pause(ben, topic)
        async with node(**profile) as ada:
            await join(ada, **small)
            await keeps_only(ada, file, spare)
            await join(ada, topic_id=topic, state={"max_bytes": 100_000})
            await meet(ben, topic, ada)
            await goes(ada, spare)
            await keeps_only(ada, file)


async def test_a_mirror_deletes_nothing_while_it_is_unsure_what_the_state_names(tmp_path):
    async with node() as ben, node(data_dir=str(tmp_path)) as mirror:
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
        assert len([*tmp_path.glob("blobs/*.data")]) == 2
        await join(mirror, topic_id=topic, state={"max_bytes": 100_000})
        await on_disk(tmp_path, 1)
        assert await fetch(mirror, topic, file) == content


@pytest.mark.long
async def test_what_a_removed_admin_has_retracted_and_deleted_comes_back():
    async with node() as ada, node() as ben, node() as eve, node() as keeper:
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


@pytest.mark.long
async def test_a_picture_that_its_person_retracts_leaves_every_disk_unless_it_is_sent_again(tmp_path):
    def device(name):
        return node(data_dir=str(tmp_path / name))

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
        await on_disk(tmp_path, 3)
        assert await held(ada) == await held(phone) == {again["hash"]}
        assert await kept(ada, topic, again) == "kept"


@pytest.mark.long
async def test_a_mirror_whose_state_has_gone_back_misses_no_file(tmp_path):
    profile, earlier = tmp_path / "mirror", tmp_path / "earlier"
    async with node(data_dir=str(profile)) as mirror:
        await put(mirror, topic := await join(mirror, **PUBLIC), first=b"text")
    shutil.copytree(profile, earlier)
    async with node() as ada:
        await join(ada, **PUBLIC)
        lost, *files = [await add(ada, topic, picture()) for _ in range(4)]
        async with node(data_dir=str(profile)) as mirror, node() as ben:
            await join(ben, **PUBLIC)
            await join(mirror, **PUBLIC, mirror={}, bootstrap=[ben.address])
            for value in (b"one", b"two", naming(lost)):
                await put(mirror, topic, lost=value)
            await cached(mirror, lost)
        for path in profile.glob("state-*"):
            path.unlink()
        for path in earlier.glob("state-*"):
            shutil.copy(path, profile)
        async with node(data_dir=str(profile)) as mirror:
            await join(mirror, **PUBLIC)
            for file in files:
                await put(mirror, topic, **{file["hash"]: naming(file)})
            await join(mirror, **PUBLIC, mirror={}, bootstrap=[ada.address])
            await cached(mirror, lost, *files)
