"""The files of one topic's history: migration, locks, damage and a failing disk."""

import sqlite3
from contextlib import closing, suppress

import pytest
from msgspec.structs import replace

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.database import Database
from kukuri_sidecar.node.storage.open_files import QUIET_FILES
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.trouble import Trouble
from kukuri_sidecar.proto.history.store import END, Row
from kukuri_sidecar.rooms.history import old_files
from kukuri_sidecar.rooms.history.ledger import SCHEMA
from kukuri_sidecar.rooms.history.saver import IMPORT_ROWS, HistorySaver
from kukuri_sidecar.rooms.history.store import HistoryStore
from kukuri_sidecar.rooms.persistence.memory import Memory
from kukuri_sidecar.wire.history import position_at
from kukuri_sidecar.wire.reconcile import Kind
from rooms.history.stores import NOW_MS, ROOMY, add, inline_writer, kept, position

pytestmark = pytest.mark.anyio

OLD, NEW = "history.sqlite", "history.sqlite2"
COUNT = 3 * IMPORT_ROWS
ALL = [(1, seq) for seq in range(1, COUNT + 1)]


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
def profile(tmp_path):
    with closing(Profile.open(tmp_path)) as profile:
        yield profile


@pytest.fixture
def start(profile):
    """Return a function that opens the history as a new process would."""
    writer = inline_writer(profile)

    async def start(name=NEW, *, kills=True):
        for file in writer.writing | writer.reading if kills else ():
            file.close()
        store = HistoryStore(Database(writer, name, SCHEMA), ROOMY, lambda: NOW_MS)
        await (saver := HistorySaver(profile, store)).save()
        return store, saver

    yield start
    for file in writer.writing | writer.reading:
        file.close()


def text(seq):
    return b"<%04d>" % seq + bytes(300)


def write_old(profile, numbers=ALL, empty=()):
    rows = [Row(0, Kind.MESSAGE, position(*number), 0, text(number[1])) for number in numbers]
    old_files.append(profile, OLD, rows + [Row(0, Kind.MESSAGE, one, 0, b"") for one in empty])


def names(profile):
    return sorted(
        path.name for path in profile.path.glob("history*") if path.name[-4:] not in ("-wal", "-shm")
    )


async def test_a_released_file_moves_in_with_its_tombstones_and_so_does_a_later_one(profile, start):
    write_old(profile, empty=[position_at(0), position(2, 5)])
    store, _ = await start()
    assert (kept(store), names(profile)) == (ALL, [NEW])
    assert [store.wanted(Kind.MESSAGE, [position(2, seq)])[0] for seq in (5, 6)] == [False, True]
    write_old(profile, [(1, 1), (3, 1)], empty=[position(4, 1, NOW_MS - 5)])
    store, _ = await start()
    assert (kept(store), store.floor(Kind.MESSAGE)) == ([*ALL, (3, 1)], (NOW_MS - 5).to_bytes(6))


@pytest.mark.parametrize("saves", range(1, 5))
async def test_a_kill_halfway_loses_nothing(profile, start, monkeypatch, saves):
    write_old(profile)
    commit, left = HistoryStore.commit, iter(range(saves))

    def dying(store):
        if next(left, None) is None:
            raise InterruptedError
        return commit(store)

    with monkeypatch.context() as patch:
        patch.setattr(HistoryStore, "commit", dying)
        patch.setattr("kukuri_sidecar.rooms.replication.saver.ERRORS", ())
        with suppress(InterruptedError):
            await start()
    assert kept((await start())[0]) == ALL


async def test_a_disk_that_fills_halfway_shows_all_and_keeps_the_old_file(profile, start, monkeypatch):
    write_old(profile)
    connect = sqlite3.connect

    def small(path, **options):
        database = connect(path, **options)
        database.execute("PRAGMA max_page_count = 100")
        return database

    with monkeypatch.context() as patch:
        patch.setattr(sqlite3, "connect", small)
        store, saver = await start()
    assert 0 < store.totals.count < COUNT
    assert (kept(store), names(profile), profile.worst_trouble()) == (ALL, [OLD, NEW], Trouble.FULL)
    assert [row.content for row in store.rows(Kind.MESSAGE, b"", END, 2)] == [text(COUNT), text(COUNT - 1)]
    await store.database.close()
    await saver.save()
    assert (store.totals.count, names(profile), profile.worst_trouble()) == (COUNT, [NEW], None)


async def test_a_locked_file_is_not_taken_for_damaged(profile, start):
    write_old(profile, [(1, 1)])
    with closing(sqlite3.connect(profile.path / OLD)) as other:
        other.execute("BEGIN EXCLUSIVE")
        store, saver = await start()
        assert (kept(store), saver.has_unread, profile.worst_trouble()) == ([], True, Trouble.BYPASSED)
    await saver.save()
    with closing(sqlite3.connect(profile.path / NEW)) as other:
        other.execute("BEGIN EXCLUSIVE")
        store.add(Kind.MESSAGE, position(1, 2), b"spared", 0)
        store.add(Kind.RETRACTION, position(1, 1), b"r", 0)
        await saver.save()
        assert (profile.worst_trouble(), names(profile)) == (Trouble.BYPASSED, [NEW, f"{NEW}.spare"])
    store, saver = await start()
    assert (kept(store), names(profile), saver.warning, profile.worst_trouble()) == (
        [(1, 2)],
        [NEW],
        None,
        None,
    )


async def test_an_evicted_or_retracted_message_leaves_no_bytes_in_any_file(profile, start):
    store, saver = await start()
    store.limits = replace(ROOMY, max_messages=2)
    for seq in (1, 2, 3):
        add(store, 1, seq, content=text(seq))
    add(store, 1, 2, kind=Kind.RETRACTION)
    await saver.save()
    data = b"".join(path.read_bytes() for path in profile.path.glob("history*"))
    assert [text(seq)[:6] in data for seq in (1, 2, 3)] == [False, False, True]


@pytest.mark.parametrize(
    ("damage", "least"),
    [
        (lambda data: data.replace(b"<0100>", b"<01x0>"), COUNT - 1),
        (
            lambda data: (
                data[: (at := data.index(b"<0100>") // 4096 * 4096)] + bytes(4096) + data[at + 4096 :]
            ),
            700,
        ),
        (lambda data: data[: len(data) // 2], 0),
        (lambda data: b"garbage" * 100, 0),
    ],
)
async def test_a_damaged_file_keeps_its_intact_rows_under_their_numbers(profile, start, damage, least):
    write_old(profile)
    store, _ = await start()
    before = set(store.rows(Kind.MESSAGE, b"", END, COUNT))
    await store.database.close()
    profile.write(NEW, damage(profile.read(NEW)))
    store, saver = await start()
    store.rows(Kind.MESSAGE, b"", END, COUNT)
    await saver.save()
    after = set(store.rows(Kind.MESSAGE, b"", END, COUNT))
    assert (after < before, len(after) >= least, "damaged" in saver.warning) == (True, True, True)
    assert (names(profile), profile.worst_trouble()) == ([NEW, f"{NEW}.damaged.corrupt"], None)
    assert all(store.wanted(row.kind, [row.position])[0] for row in before - after)


async def test_only_so_many_files_are_open_and_each_opens_again(start):
    stores = [(await start(f"history-{number}.sqlite2", kills=False))[0] for number in range(QUIET_FILES + 1)]
    for store in stores:
        add(store, 1, 1)
    assert [store.database.file in store.database.writer.writing for store in stores] == [False] + [
        True
    ] * QUIET_FILES
    assert kept(stores[0]) == [(1, 1)]


def test_a_failed_file_stays_reported_while_others_are_written(profile: Profile) -> None:
    memory = Memory(profile)
    memory.save_topics([])
    (profile.path / "peers.json").mkdir()
    with pytest.raises(StorageError):
        memory.save_peers([])
    memory.save_bans([])
    assert profile.worst_trouble() is Trouble.FAILED
    (profile.path / "peers.json").rmdir()
    memory.save_peers([])
    assert profile.worst_trouble() is None
