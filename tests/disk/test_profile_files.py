"""What other programs, the host and a full disk do to the databases of a running sidecar."""

import sqlite3
from contextlib import closing, suppress

import pytest

from disk.kit import Fault, check_files, comes_true, databases, is_flushed, kill, replace_by_copies, room
from e2e.groups import create, entries, invite, put, say, texts
from e2e.hosts import health_of, refused, until
from e2e.kept_files import share
from kits.room_secrets import KEY_HEX
from peers.sidecar import RpcError, node

fcntl = pytest.importorskip("fcntl")

pytestmark = [pytest.mark.anyio, pytest.mark.long]


async def write(host, topic, numbers):
    for number in numbers:
        assert not (await say(host, topic, b"%02d" % number)).get("note")
        await put(host, topic, **{str(number): b"value"})


async def has(host, topic, count):
    assert await texts(host, topic) == [b"%02d" % number for number in range(count)]
    assert await entries(host, topic) == {str(number): b"value" for number in range(count)}


async def succeeds(call):
    async def attempt():
        with suppress(RpcError):
            return [await call()]

    return (await until(attempt, "recovery"))[0]


async def test_a_copy_in_rollback_mode_works(tmp_path):
    async with node(data_dir=str(tmp_path)) as host:
        await write(host, topic := await room(host), range(5))
    for path in databases(tmp_path):
        with closing(sqlite3.connect(path)) as sql:
            sql.execute("VACUUM INTO ?", [str(tmp_path / "copy")])
        assert (tmp_path / "copy").replace(path).read_bytes()[18] == 1
    async with node(data_dir=str(tmp_path)) as host:
        await write(host, topic, range(5, 40))
        await has(host, topic, 40)
        assert not (await host.call("shutdown")).get("storage_error")
    check_files(tmp_path)


async def test_a_sync_client_costs_no_write_and_shows_in_health(tmp_path):
    async with node(data_dir=str(tmp_path)) as host:
        await write(host, topic := await create(host), range(20))
        await comes_true(lambda: is_flushed(tmp_path), "flush")
        replace_by_copies(tmp_path.glob("[!.]*"))
        await write(host, topic, range(20, 40))
        assert "synced folders" in (await health_of(host, "storage", "degraded"))["detail"]
        await kill(host)
    check_files(tmp_path)
    async with node(data_dir=str(tmp_path)) as host:
        await has(host, topic, 40)


@pytest.mark.parametrize("is_killed", [False, True])
async def test_a_start_on_a_full_disk_reads_and_later_writes(disk, is_killed):
    async with disk.node() as host:
        await write(host, topic := await create(host), range(5))
        if is_killed:
            await kill(host)
    disk.fail(Fault.FULL)
    async with disk.node() as host:
        await has(host, topic, 5)
        await refused(host, "storage_error", "state.set", topic_id=topic, key="0", value_b64="AAAA")
        await has(host, topic, 5)
        disk.fail(Fault.NONE)
        await succeeds(lambda: put(host, topic, **{"0": b"value"}))
    assert not disk.loop_flushes
    check_files(disk.path)


async def test_a_repair_waits_for_room_on_the_disk(disk):
    async with disk.node() as host:
        await write(host, topic := await room(host), range(5))
        before = await entries(host, topic)
    with closing(sqlite3.connect(*disk.path.glob("state-*.sqlite"))) as sql, sql:
        sql.execute("UPDATE totals SET json = 'damaged'")
    disk.fail(Fault.FULL)
    async with disk.node() as host:
        await refused(host, "storage_error", "state.list", topic_id=topic)
        disk.fail(Fault.NONE)
        assert await succeeds(lambda: entries(host, topic)) == before


async def test_a_mirror_erases_a_ticket_after_a_retraction_and_a_leave(tmp_path, tmp_path_factory):
    def holds(file):
        return any(file["ticket"].encode() in path.read_bytes() for path in tmp_path.glob("room-files.*"))

    async with (
        node(data_dir=str(tmp_path_factory.mktemp("ada"))) as ada,
        node(data_dir=str(tmp_path)) as mirror,
    ):
        topic = await room(ada, key_hex=KEY_HEX, remember=False)
        await mirror.call("topic.join", invitation=await invite(ada, topic), mirror={})
        first, second = await share(ada, topic, b"one"), await share(ada, topic, b"two")
        await comes_true(lambda: holds(first) and holds(second), "tickets")
        await ada.call("topic.retract", topic_id=topic, message_id=first["message_id"])
        await comes_true(lambda: holds(second) and not holds(first), "erasure", 20)
        await mirror.call("topic.leave", topic_id=topic)
        await comes_true(lambda: not holds(second), "erasure", 20)


async def test_no_transfer_touches_a_database(tmp_path):
    profile, link, twin, own = (tmp_path / name for name in ("profile", "link", "twin", "own"))
    async with node(data_dir=str(profile)) as host:
        await write(host, topic := await room(host), range(1))
        own.write_bytes(b"the application's")
        tickets = [
            (await host.call("blob.add", path=str(own), collection=one))["ticket"] for one in (False, True)
        ]
        (tmp_path / "door").symlink_to(profile)
        await host.call("topic.sync", topic_id=topic, timeout_ms=0)  # The index of files is made meanwhile.
        files = [one for one in profile.glob("*.sqlite*") if not one.name.endswith("-journal")]
        assert len(files) >= 6
        for file in files:
            link.symlink_to(file)
            twin.hardlink_to(file)
            for path in map(str, (file, link, twin, tmp_path / "door" / file.name)):
                for options in ({}, {"copy": True}, {"collection": True}):
                    details = await refused(host, "file_error", "blob.add", path=path, **options)
                    assert "database" in details["reason"]
                for ticket in tickets:
                    await refused(host, "file_error", "blob.get", ticket=ticket, path=path, overwrite=True)
            assert (await host.call("blob.add", path=str(tmp_path), skip_links=True))["files"] == 1
            link.unlink()
            twin.unlink()

        # SQLite would obey a file with this name, which the author of a collection can choose.
        (journal := tmp_path / f"{databases(profile)[0].name}-journal").write_bytes(b"false")
        named = (await host.call("blob.add", path=str(journal), collection=True))["ticket"]
        await refused(host, "file_error", "blob.get", ticket=named, path=str(profile), keep_name=True)

        # A file that has been added becomes a link, and is hashed again.
        shared_memory = next(profile.glob("*-shm"))
        link.write_bytes(bytes(shared_memory.stat().st_size))
        added = await host.call("blob.add", path=str(link))
        link.unlink()
        link.symlink_to(shared_memory)
        with pytest.raises(RpcError):
            await host.call("blob.get", ticket=added["ticket"])

        for file in (*databases(profile), *profile.glob("*-shm")):
            with file.open("r+b") as opened, pytest.raises(BlockingIOError):
                fcntl.lockf(opened, fcntl.LOCK_EX | fcntl.LOCK_NB)
        await host.call("blob.get", ticket=tickets[0], path=str(profile / "state-of-the-app.sqlite"))
        await host.call("blob.add", path=str(profile / "state-of-the-app.sqlite"))
        await has(host, topic, 1)
