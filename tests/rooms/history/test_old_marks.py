"""The delivery marks of earlier sessions, which are read from their table when they are needed."""

import sqlite3
from contextlib import closing
from unittest.mock import Mock

import pytest

from kukuri_sidecar.node.storage.database import Database
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.trouble import Trouble
from kukuri_sidecar.proto.history.limits import HistoryLimits
from kukuri_sidecar.rooms.history.acked import CACHED_SESSIONS
from kukuri_sidecar.rooms.history.ledger import OURS, SCHEMA
from kukuri_sidecar.rooms.history.marks import Marks
from kukuri_sidecar.rooms.history.saver import IMPORT_ROWS, HistorySaver
from kukuri_sidecar.rooms.history.store import HistoryStore
from kukuri_sidecar.wire.reconcile import Kind
from rooms.history.stores import NOW_MS, ROOMY, inline_writer, position, settle

pytestmark = pytest.mark.anyio

NAME, AUTHOR, SESSIONS = "history.sqlite2", (1).to_bytes(32), IMPORT_ROWS + CACHED_SESSIONS
HALF, FULL = ("acked", "queued"), ("acked", "acked")


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
async def start(tmp_path):
    """Return a function that opens a history in which each session's first of two messages has a mark."""

    async def start():
        for file in writer.writing | writer.reading:
            file.close()
        store = HistoryStore(Database(writer, NAME, SCHEMA), ROOMY, lambda: NOW_MS)
        await (saver := HistorySaver(profile, store)).save()
        return store, saver

    with closing(Profile.open(tmp_path)) as profile:
        writer = inline_writer(profile)
        store, saver = await start()
        for session in range(SESSIONS):
            for seq in (1, 2):
                store.add(Kind.MESSAGE, position(1, seq, session=session), b"%d" % seq, OURS)
            store.acked.add(number(session, 1))
        await saver.save()
        yield start
        for file in writer.writing | writer.reading:
            file.close()


def number(session, seq):
    return position(1, seq, session=session)[6:]


def marks(store, sessions=range(SESSIONS)):
    topic = Mock()
    topic.context.secret.endpoint_id = AUTHOR
    of = Marks(topic, store, Mock(), Mock(), Mock()).of
    return [(of(AUTHOR, session, 1), of(AUTHOR, session, 2)) for session in sessions]


async def test_a_start_reads_no_mark_and_none_is_forgotten(start):
    store, _ = await start()
    assert store.work < SESSIONS / 4
    assert marks(store) == marks(store) == [HALF] * SESSIONS
    for session in range(SESSIONS):
        store.acked.add(number(session, 2))
    assert marks(store) == [FULL] * SESSIONS
    settle(store)
    assert marks(store) == marks((await start())[0]) == [FULL] * SESSIONS


@pytest.mark.parametrize("beyond", [-1, 0, 1])
async def test_only_a_few_sessions_stay_in_memory(start, beyond):
    store, _ = await start()
    marks(store, range(CACHED_SESSIONS + beyond))
    work = store.work
    assert marks(store, [0]) == [HALF]
    assert (store.work > work) == (beyond > 0)


async def test_a_meeting_reads_only_the_sessions_that_lack_a_mark(start):
    store, _ = await start()
    for session in range(1, SESSIONS):
        store.acked.add(number(session, 2))
    settle(store)
    work = store.work
    assert [at[6:] for batch in store.unacked(AUTHOR) for at in batch.values()] == [number(0, 2)]
    assert store.work - work < SESSIONS / 4


async def test_the_eviction_of_an_old_message_is_a_loss_only_without_a_mark(start):
    store, _ = await start()
    store.limits, store.is_untrimmed = HistoryLimits(1, 2, 999), True
    settle(store)
    assert store.lost == [b"2"] * (SESSIONS - 1)


async def test_a_failing_read_neither_says_queued_nor_replaces_a_mark(start, monkeypatch):
    store, saver = await start()

    def fail(*_):
        raise OSError

    with monkeypatch.context() as patch:
        patch.setattr(store.database, "query", fail)
        assert marks(store, [0]) == [(None, None)]
        store.acked.add(number(0, 2))
        await saver.save()
        assert marks(store, [0]) == [(None, "acked")]
    await saver.save()
    assert marks(store) == marks((await start())[0]) == [FULL] + [HALF] * (SESSIONS - 1)


async def test_a_full_disk_forgets_no_mark(start, monkeypatch):
    store, saver = await start()
    write = store.acked.write

    def fill(sql, changes):
        write(sql, changes)
        sql.execute("PRAGMA max_page_count = 1")
        try:
            sql.execute("CREATE TABLE filler AS SELECT zeroblob(1000000)")
        finally:
            sql.execute("PRAGMA max_page_count = 1000000")

    for session in range(0, SESSIONS, 2):
        store.acked.add(number(session, 2))
    with monkeypatch.context() as patch:
        patch.setattr(store.acked, "write", fill)
        for _ in range(2):
            await saver.save()
            assert store.database.trouble is Trouble.FULL
            assert marks(store) == [FULL, HALF] * (SESSIONS // 2)
    await saver.save()
    assert marks((await start())[0]) == [FULL, HALF] * (SESSIONS // 2)


async def test_a_repair_keeps_the_marks(start):
    store, saver = await start()
    store.database.fail(sqlite3.DatabaseError("wrong checksum"))
    await saver.save()
    assert saver.warning
    assert marks(store) == marks((await start())[0]) == [HALF] * SESSIONS


async def test_damage_to_the_marks_is_reported_when_they_are_read(start, tmp_path):
    store, _ = await start()
    [(page, size)] = store.query(
        "SELECT rootpage, page_size FROM sqlite_master, pragma_page_size WHERE name = 'acked'", ()
    )
    store.database.file.close()
    with (tmp_path / NAME).open("r+b") as file:
        file.seek((page - 1) * size)
        file.write(b"\xff" * size)
    store, saver = await start()
    assert "queued" not in marks(store, [0])[0]
    await saver.save()
    assert saver.warning
    assert len(store) == 2 * SESSIONS
