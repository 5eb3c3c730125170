"""The event loop neither flushes nor waits for a flush, and one thread writes all databases."""

import json
import os

import pytest

from disk.kit import ALWAYS, check_files, comes_true, databases, peak_mb, room
from e2e.groups import bring, create, entries, invite, put, reads, roles, say, shows, texts
from e2e.hosts import until
from e2e.kept_files import PICTURE, kept, share
from kits.room_secrets import KEY_HEX
from peers.serve import serving
from peers.sidecar import LOOPBACK, node

pytestmark = pytest.mark.anyio


def check_threads(disk):
    assert disk.flushes
    assert (disk.loops, disk.loop_flushes, disk.writers) == (1, 0, 1)


@pytest.mark.long
async def test_every_flush_takes_half_a_second(disk):
    async with disk.node() as ada, node() as ben:
        group, album = await create(ada), await room(ben, key_hex=KEY_HEX, remember=False)
        await bring(ada, group, ben)
        await ada.call("topic.join", invitation=await invite(ben, album, role="keeper"), mirror={})
        await ben.wait("topic.neighbor_up", topic_id=album)
        disk.flush_ms = 500
        picture = await share(ben, album, PICTURE)
        await put(ada, group, item=b"milk")
        said = await say(ada, group, b"hello")
        await shows(ben, group, item=b"milk")
        await reads(ben, group, b"hello")
        await ada.call("topic.retract", topic_id=group, message_id=said["message_id"])
        await ada.call("group.remove", topic_id=group, endpoint_id=ben.endpoint_id)

        async def is_kept():
            return await kept(ben, album, picture) == "kept"

        await until(is_kept, "kept file", 90)
        disk.flush_ms = 0
        for topic in (group, album):
            await ada.call("topic.leave", topic_id=topic, discard=True)
    check_threads(disk)


async def test_reads_are_answered_while_a_flush_hangs(disk):
    async with disk.node() as ada:
        group = await create(ada)
        await say(ada, group, b"hello")
        await put(ada, group, item=b"milk")
        for method, params in (
            ("state.set", {"topic_id": group, "key": "item", "value_b64": "bWlsaw=="}),
            ("topic.invite", {"topic_id": group}),
            ("group.create", {"name": "another"}),
        ):
            disk.flush_ms = ALWAYS
            request = await ada.send(method, **params)
            await comes_true(lambda: disk.flushing, "flush")
            assert (await ada.call("topic.list"))["topics"]
            assert await texts(ada, group) == [b"hello"]
            assert await entries(ada, group) == {"item": b"milk"}
            assert ada.endpoint_id in await roles(ada, group)
            disk.flush_ms = 0
            await ada.answer(request)
    check_threads(disk)


@pytest.mark.long
@pytest.mark.real_start
async def test_64_active_rooms(disk):
    async with disk.node() as ada:
        topics = [await room(ada, f"room {number}", max_message_bytes=65_536) for number in range(64)]
        for turn in range(4):
            for topic in topics:
                await say(ada, topic, bytes([turn]) * 2_000)
                await put(ada, topic, item=(value := bytes([turn]) * 50_000))
                assert len(await texts(ada, topic)) == turn + 1
                assert await entries(ada, topic) == {"item": value}
        print(f"{disk.flushes} flushes, {disk.loop_flushes} on the loop, {peak_mb(ada.process):.1f} MB")
        assert peak_mb(ada.process) < 100
    check_threads(disk)
    check_files(disk.path)


@pytest.mark.slow
@pytest.mark.timeout(1_800)
@pytest.mark.real_start
async def test_a_keeper_of_1000_rooms(disk, tmp_path, monkeypatch):
    monkeypatch.setattr("peers.serve.START_S", 600)  # It first makes 2,000 files.
    listed, config = tmp_path / "invitations", tmp_path / "config.json"
    config.write_text(json.dumps(LOOPBACK))
    keys, invitations = [os.urandom(32).hex() for _ in range(1_000)], []
    async with node() as ada:
        for key in keys:
            topic = await room(ada, key_hex=key, remember=False)
            invitations.append(await invite(ada, topic, role="keeper"))
            await ada.call("topic.leave", topic_id=topic)
    listed.write_text("\n".join(invitations))
    options = (f"--data-dir={disk.path}", f"--invitations={listed}", f"--config={config}", "--files=1M")
    async with serving("keeper", *options, prefix=disk.prefix) as keeper:
        address = f"{keeper.line['endpoint_id']}@{keeper.line['addresses'][0]}"
        for start in range(0, len(keys), 50):
            await visit(disk, address, keys[start : start + 50])
        peak = peak_mb(keeper.process)
    print(f"{disk.flushes} flushes, {disk.loop_flushes} on the loop, {peak:.1f} MB")
    check_threads(disk)
    check_files(disk.path)
    assert peak < 256


async def visit(disk, keeper, keys):
    """Write to these rooms, and stay until the keeper has flushed that."""
    async with node() as member:
        topics = [await room(member, key_hex=key, remember=False, bootstrap=[keeper]) for key in keys]
        for topic in topics:
            await say(member, topic, bytes(2_000))
            await put(member, topic, item=bytes(2_000))
        files = [path for path in databases(disk.path) if any(topic in path.name for topic in topics)]
        assert len(files) == 2 * len(topics)
        author = bytes.fromhex(member.endpoint_id)
        for path in files:
            await comes_true(lambda: author in path.read_bytes(), "checkpoint", 120)  # noqa: B023
