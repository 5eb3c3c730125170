"""What a room with `free_files` deletes, and all that it must not delete, on real processes."""

import os
import sqlite3
from contextlib import closing, suppress

import anyio
import pytest

from e2e.groups import bring, create, pause, put, shows, texts
from e2e.hosts import refused, until
from e2e.kept_files import add, fetch, kept, naming, share
from e2e.test_group_late import meet, remove_unheard
from e2e.test_private_topics import join
from kukuri_sidecar.wire.room_files import MAX_NAMES
from peers.sidecar import RpcError, node
from sim.devices import b64

pytestmark = pytest.mark.anyio

STORE_BYTES = 16_000
SMALL = {"limits": {"blob_store_bytes": STORE_BYTES}}
ROOM = {"topic": "album", "mode": "signed", "history": {}, "state": {}, "free_files": True}


def picture():
    return os.urandom(1_000)


async def held(host, topic=None):
    return {one["hash"] for one in (await host.call("blob.list", topic_id=topic))["blobs"]}


async def goes(host, file, topic=None):
    async def is_gone():
        return file["hash"] not in await held(host, topic)

    await until(is_gone, "freeing")


async def say(host, topic, file):
    return file | await host.publish(topic, naming(file), if_isolated="queue")


async def retract(host, topic, *messages):
    for one in messages:
        await host.call("topic.retract", topic_id=topic, message_id=one["message_id"])


async def given_up(host, topic):
    """Return a file whose entry was deleted."""
    file = await add(host, topic, picture())
    await put(host, topic, old=naming(file))
    await put(host, topic, old=None)
    return file


async def keeps_only(host, *files):
    """Ask for more than is free until that is refused, so that all goes that may go."""

    async def is_so():
        return await held(host) == {one["hash"] for one in files}

    while True:
        usage = await host.call("blob.usage")
        size = STORE_BYTES - usage["stored_bytes"] - usage["trash_bytes"] + 1
        try:
            await host.call("blob.remove", hash=(await add(host, None, bytes(size)))["hash"])
        except RpcError as error:
            assert error.kind == "limit_reached"  # noqa: PT017 - it ends the loop
            break
    await until(is_so, "freeing")  # A file at a path takes no room, and goes a moment after its message.


@pytest.mark.long
async def test_a_retracted_picture_leaves_every_member_who_has_asked_for_that(tmp_path):
    async with node(data_dir=str(tmp_path)) as ada, node() as ben, node(config=SMALL) as cy:
        topic = await create(ada)
        await join(ada, topic_id=topic, free_files=True)
        await bring(ada, topic, ben, free_files=True)
        await bring(ada, topic, cy)
        file = await share(ada, topic, picture())
        for host in (ben, cy):
            await host.wait("topic.message", message_id=file["message_id"])
            await fetch(host, topic, file)
        await retract(ada, topic, file)
        await goes(ada, file)
        await goes(ben, file)
        await cy.wait("topic.retracted")
        await keeps_only(cy, file)
        await fetch(ben, topic, file)  # A download that ends after the retraction.
        await goes(ben, file)
    assert not list(tmp_path.glob(f"blobs/{file['hash']}*"))


async def test_a_file_stays_while_it_is_named_and_if_it_never_was():
    async with node(config=SMALL) as ada:
        topic, content = await join(ada, **ROOM), picture()
        never = await add(ada, topic, picture())
        twice, in_state, once = [await share(ada, topic, picture()) for _ in range(3)]
        again = await share(ada, topic, content)
        await add(ada, topic, content)
        second = await say(ada, topic, twice)
        await put(ada, topic, avatar=naming(in_state))
        replaced = await given_up(ada, topic)
        await retract(ada, topic, twice, in_state, again, once)
        await goes(ada, once)
        await refused(ada, "limit_reached", "blob.add", data_b64=b64(bytes(STORE_BYTES + 1)))
        assert replaced["hash"] in await held(ada)
        await keeps_only(ada, never, twice, in_state, again)
        await retract(ada, topic, second, await say(ada, topic, again))
        await put(ada, topic, avatar=b"none")
        await keeps_only(ada, never)


async def test_a_file_stays_for_another_room():
    async with node(config=SMALL) as ada:
        topic, other = await join(ada, **ROOM), await join(ada, **ROOM | {"topic": "other"})
        plain = await join(ada, topic="plain")
        fetched, loose, passed_on = files = [await share(ada, topic, picture()) for _ in range(3)]
        content = await fetch(ada, plain, fetched)
        await fetch(ada, None, loose)
        await say(ada, other, passed_on)
        await retract(ada, topic, *files)
        for file in (fetched, loose):
            await goes(ada, file, topic)
        await keeps_only(ada, *files)
        assert await held(ada, topic) == {passed_on["hash"]}
        assert await fetch(ada, plain, fetched) == content


async def test_paths_of_the_user_stay_and_so_does_a_folder_that_another_file_is_served_from(tmp_path):
    contents = {tmp_path / name / "photo": picture() for name in ("linked", "copied", "lent")}
    async with node(config=SMALL) as ada:
        topic, files = await join(ada, **ROOM), []
        for path, content in contents.items():
            path.parent.mkdir()
            path.write_bytes(content)
            for one in (path, path.parent):
                added = await ada.call("blob.add", topic_id=topic, path=str(one), copy=len(files) > 1)
                files.append(await say(ada, topic, added))
        await ada.call("blob.get", topic_id=topic, ticket=files[2]["ticket"], path=str(tmp_path / "saved"))
        lent = await ada.call("blob.get", topic_id=topic, ticket=files[-1]["ticket"])
        borrower = await ada.call("blob.add", path=os.path.join(lent["path"], "photo"), collection=True)
        await retract(ada, topic, *files)
        await keeps_only(ada, lent, borrower)
    assert {path: path.read_bytes() for path in contents} == contents
    assert (tmp_path / "saved").read_bytes() == contents[tmp_path / "copied" / "photo"]


async def test_a_file_stays_while_its_value_can_be_written_back():
    async with node(config=SMALL) as ada, node() as dan, node() as eve:
        topic = await create(ada)
        await join(ada, topic_id=topic, free_files=True)
        file = await add(ada, topic, picture())
        await put(ada, topic, logo=naming(file))
        await given_up(ada, topic)
        await bring(ada, topic, dan)
        await bring(ada, topic, eve)
        await meet(eve, topic, dan)
        await remove_unheard(ada, topic, eve)
        await put(eve, topic, logo=None)
        await shows(dan, topic)
        await pause(eve, topic)
        await meet(ada, topic, dan)
        await shows(ada, topic)
        await keeps_only(ada, file)
        await ada.call("group.revert", topic_id=topic, endpoint_id=eve.endpoint_id)
        await keeps_only(ada, file)
        await put(ada, topic, logo=None)
        await keeps_only(ada)


async def test_the_file_of_an_expired_message_goes_only_on_request():
    async def has_expired():
        return len(await texts(ada, topic)) <= 4

    async with node(config=SMALL) as ada, node() as ben:
        topic = await join(ada, **ROOM | {"history": {"max_messages": 4}})
        await join(ben, **ROOM, bootstrap=[ada.address])
        await ada.wait("topic.neighbor_up")
        file = await share(ada, topic, picture())
        await keeps_only(ada, file)
        for number in range(8):
            await ada.publish(topic, bytes([number]), if_isolated="queue")
        await retract(ada, topic, await say(ada, topic, file))
        current = await share(ada, topic, picture())
        await until(has_expired, "expiry")
        await keeps_only(ada, file, current)
        await join(ada, topic_id=topic, free_files="expired")
        await keeps_only(ada, current)


@pytest.mark.long
async def test_a_paused_room_frees_nothing_and_the_option_is_remembered(tmp_path):
    async with node(config=SMALL, data_dir=str(tmp_path)) as ada:
        topic = await join(ada, **ROOM, remember=True)
        file = await given_up(ada, topic)
        await pause(ada, topic)
        await keeps_only(ada, file)
        await join(ada, topic_id=topic, free_files=False)
        await keeps_only(ada, file)
        await join(ada, topic_id=topic, free_files=True, remember=True)
        await given_up(ada, topic)
    async with node(config=SMALL, data_dir=str(tmp_path)) as ada:
        await keeps_only(ada)


async def test_what_was_named_while_the_option_was_off_is_read_first(tmp_path):
    async with node(config=SMALL, data_dir=str(tmp_path)) as ada:
        topic = await join(ada, **ROOM)
        in_state, in_message, spare = [await given_up(ada, topic) for _ in range(3)]
    async with node(config=SMALL, data_dir=str(tmp_path)) as ada:
        await join(ada, **ROOM | {"free_files": None}, max_message_bytes=65_536)
        others = [await add(ada, topic, bytes([number])) for number in range(MAX_NAMES)]
        for one in others:
            await ada.call("blob.remove", hash=one["hash"])
        for number in range(300):
            await put(ada, topic, **{f"key{number}": b"text"})
        await put(ada, topic, album=naming([one["ticket"] for one in (*others, in_state)]))
        await say(ada, topic, in_message)
    async with node(config=SMALL, data_dir=str(tmp_path)) as ada:
        await join(ada, **ROOM | {"state": None})
        await keeps_only(ada, in_state, in_message, spare)
        await join(ada, **ROOM)
        await keeps_only(ada, in_state, in_message)


@pytest.mark.long
@pytest.mark.parametrize("lost", ["room-files.sqlite*", "state-*"])
async def test_a_lost_index_or_state_costs_no_file(tmp_path, lost):
    async with node(config=SMALL, data_dir=str(tmp_path)) as ada:
        topic = await join(ada, **ROOM, remember=True)
        file, other = await share(ada, topic, picture()), await share(ada, topic, picture())
        await put(ada, topic, logo=naming(file))
    for path in tmp_path.glob(lost):
        path.unlink()
    async with node(config=SMALL, data_dir=str(tmp_path)) as ada:
        await retract(ada, topic, file, other)
        await keeps_only(ada, file)


@pytest.mark.long
@pytest.mark.parametrize("locked", ["room-files.sqlite", "history-*.sqlite2"])
async def test_nothing_goes_while_a_file_cannot_be_written(tmp_path, locked):
    async with node(config=SMALL, data_dir=str(tmp_path)) as ada:
        topic = await join(ada, **ROOM)
        file = await share(ada, topic, picture())
        await keeps_only(ada, file)
        spare = await given_up(ada, topic)
        with closing(sqlite3.connect(next(tmp_path.glob(locked)), timeout=20)) as other:
            other.execute("BEGIN IMMEDIATE")
            await say(ada, topic, file)
            await keeps_only(ada, file, spare)


@pytest.mark.long
async def test_values_that_are_replaced_in_a_burst_give_way():
    async with node(config=SMALL) as ada:
        topic = await join(ada, **ROOM)
        files = [await add(ada, topic, picture()) for _ in range(15)]
        writes = [[{"key": "logo", "value_b64": b64(naming(one))}] for one in files]
        for call in [await ada.send("state.set", topic_id=topic, entries=one) for one in writes]:
            await ada.answer(call)
        await keeps_only(ada, files[-1])


@pytest.mark.long
@pytest.mark.needs("mounts")
async def test_old_versions_give_way_on_a_disk_that_is_smaller_than_the_store(tmp_path):
    disk, path = tmp_path / "disk", tmp_path / "film"
    disk.mkdir()
    mount = 'mount -t tmpfs -o size=30m,mode=700 none "$0" && exec "$@"'
    async with node(prefix=["unshare", "-rm", "sh", "-c", mount, str(disk)], data_dir=str(disk)) as ada:
        topic = await join(ada, **ROOM)
        for _ in range(5):
            path.write_bytes(os.urandom(8 << 20))
            file = await ada.call("blob.add", topic_id=topic, path=str(path), copy=True)
            await put(ada, topic, film=naming(file))
        assert file["hash"] in await held(ada)


@pytest.mark.parametrize(
    ("times", "store_bytes"),
    [
        pytest.param(20, 500_000, marks=pytest.mark.long),
        pytest.param(2_000, 20_000_000, marks=[pytest.mark.slow, pytest.mark.timeout(1_800)]),
    ],
)
async def test_a_picture_is_replaced_again_and_again(tmp_path, times, store_bytes):
    def member(name):
        return node(config={"limits": {"blob_store_bytes": store_bytes}}, data_dir=str(tmp_path / name))

    async def sees(host, file, content):
        assert await fetch(host, topic, file) == content
        await shows(host, topic, picture=naming(file))

    async def is_within_quota():
        return disk_bytes(next(tmp_path.glob("keeper/sealed-files/*"))) <= store_bytes

    def disk_bytes(folder):
        total = 0
        for path in folder.rglob("*"):
            with suppress(FileNotFoundError):
                total += 0 if path.name.endswith("-wal") else path.stat().st_size  # Logs come and go.
        return total

    async with member("ada") as ada, member("ben") as ben, member("cy") as cy, member("keeper") as keeper:
        topic, hosts, sizes = await create(ada), (ada, ben, cy), []
        await join(ada, topic_id=topic, free_files=True)
        for host in (ben, cy):
            await bring(ada, topic, host, free_files=True)
        await bring(ada, topic, keeper, "keeper", mirror={"max_bytes": store_bytes})
        for version in range(1, times + 1):
            author, content = hosts[version % 3], os.urandom(100_000)
            file = await add(author, topic, content)
            await put(author, topic, picture=naming(file))
            async with anyio.create_task_group() as tasks:
                for host in hosts:
                    tasks.start_soon(sees, host, file, content)
            if version % (times // 5) == 0:
                assert await kept(author, topic, file) == "kept"
                await until(is_within_quota, "a keeper within its quota")
                sizes.append(max(map(disk_bytes, tmp_path.iterdir())))
        print("the largest profile, in bytes:", sizes)
        print("the keeper:", await keeper.call("blob.usage"))
        assert max(sizes) < store_bytes + 500_000 + 300 * times  # The index keeps the latest freed hashes.
