"""A checkpoint waits while commits only add, and nothing is lost by that."""

from contextlib import closing

import pytest

from disk.kit import ALWAYS, check_files, comes_true, is_flushed, kill, room
from e2e.groups import entries, put, say, texts
from kukuri_sidecar.node.storage.database import Database
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.proto.history.limits import MAX_BYTES, HistoryLimits
from kukuri_sidecar.rooms.backup import pages
from kukuri_sidecar.rooms.history.ledger import SCHEMA
from rooms.history.stores import add, inline_writer, new_store

pytestmark = pytest.mark.anyio


async def test_additions_pass_a_hanging_flush_and_outlast_a_kill(disk):
    async with disk.node() as ada:
        topic = await room(ada, remember=False)
        await comes_true(lambda: is_flushed(disk.path), "checkpoint")
        await say(ada, topic, b"one")
        await put(ada, topic, a=b"1")
        await comes_true(lambda: is_flushed(disk.path), "flush")
        disk.flush_ms = ALWAYS
        await put(ada, topic, b=b"2")
        await comes_true(lambda: disk.flushing, "flush")
        await say(ada, topic, b"two")
        await put(ada, topic, c=b"3")
        await kill(ada)
    disk.flush_ms = 0
    async with disk.node() as ada:
        await say(ada, await room(ada), b"three")
        assert await texts(ada, topic) == sorted([b"one", b"two", b"three"])
        assert await entries(ada, topic) == {"a": b"1", "b": b"2", "c": b"3"}
    check_files(disk.path)


async def test_an_evicted_message_leaves_the_disk_at_the_next_flush(tmp_path):
    def files_with(text):
        return [path.name for path in tmp_path.glob("history-*") if text in path.read_bytes()]

    with closing(Profile.open(tmp_path)) as profile:
        await (database := Database(inline_writer(profile), "history-1", SCHEMA)).open()
        await database.flush()
        store = new_store(HistoryLimits(1, 1, MAX_BYTES), database)
        for number, holders in ((1, ["history-1-wal"]), (2, [])):
            add(store, 1, number, content=b"message %d" % number)
            await database.flush()
            assert files_with(b"message 1") == holders
        await database.close()


def test_a_backup_keeps_the_small_pages_behind_the_lock_byte(tmp_path, monkeypatch):
    monkeypatch.setattr(pages, "_LOCK_BYTE", 4_096)
    (path := tmp_path / "file").write_bytes(data := b"x" * 4_096 + bytes(1_024) + b"y" * 4_096)
    with pages.pages_of(path) as (_, found):
        assert b"".join(found) == data
