"""One file's connections, driven step by step."""

import os
import re
import shutil
import sqlite3
import stat
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from functools import partial
from pathlib import PurePosixPath, PureWindowsPath
from random import Random

import pytest

from disk.kit import check_files, replace_by_copies
from kukuri_sidecar.node.storage import open_files, sqlite_file, sqlite_scrub
from kukuri_sidecar.node.storage.open_files import BUSY_OPENINGS, QUIET_FILES
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.sqlite_file import CACHED_FILES, SqliteFile
from kukuri_sidecar.node.storage.writer import MAX_OPEN_FILES, MAX_READ_FILES, Writer

SCHEMA = "CREATE TABLE rows (key BLOB UNIQUE, value BLOB); PRAGMA user_version = 1"


@pytest.fixture
def writer(tmp_path):
    with closing(Profile.open(tmp_path)) as profile:
        yield (writer := Writer(profile))
        for file in writer.writing | writer.reading:
            file.disconnect()


def made(writer, name="one"):
    file = SqliteFile(writer, f"{name}.sqlite", SCHEMA)
    file.create()
    return file


def add(file, *rows):
    file.transact(lambda sql: sql.executemany("INSERT INTO rows VALUES (?, ?)", rows or [(None, None)]))


def count(file):
    return file.reader().execute("SELECT count(*) FROM rows").fetchall()[0][0]


def settle(file):
    while file.is_dirty:
        file.checkpoint()


@pytest.mark.repeated
@pytest.mark.parametrize("number", [QUIET_FILES + 1, QUIET_FILES, QUIET_FILES - 1])
def test_only_one_connection_of_a_file_can_write_or_checkpoint(writer, monkeypatch, number):
    writable, connect = {}, sqlite3.connect

    class Watched(sqlite3.Connection):
        def __init__(self, uri, /, **options):
            super().__init__(uri, **options)
            self.uri = uri
            assert uri.endswith("?mode=ro") or writable.setdefault(uri, self) is self

        def close(self):
            super().close()
            writable.pop(self.uri, None)

    monkeypatch.setattr(sqlite3, "connect", partial(connect, factory=Watched))
    for file in [made(writer, name) for name in range(number)]:
        add(file)
        for statement in ("DELETE FROM rows", "PRAGMA wal_checkpoint"):
            with pytest.raises(sqlite3.OperationalError):
                file.reader().execute(statement)
        settle(file)
        assert count(file) == 1
    assert len(writable) == min(number, QUIET_FILES)


@pytest.fixture
def opened(monkeypatch):
    """Each connection that was made, open or not."""
    found, connect = [], sqlite3.connect
    monkeypatch.setattr(sqlite3, "connect", lambda *a, **k: found.append(connect(*a, **k)) or found[-1])
    return found


def still_open(connections):
    def is_open(sql):
        with suppress(sqlite3.ProgrammingError):
            return sql.total_changes >= 0

    return sum(1 for sql in connections if is_open(sql))


def closed_files(writer, number):
    settle(first := made(writer, 0))
    first.close()
    for name in range(1, number):
        shutil.copy(writer.profile.path / first.name, writer.profile.path / f"{name}.sqlite")
    return [SqliteFile(writer, f"{name}.sqlite", SCHEMA) for name in range(number)]


def test_sixty_quiet_rooms_keep_few_connections(writer, opened):
    files = closed_files(writer, 120)
    for use in (SqliteFile.create, count, add):
        for file in files:
            use(file)
            assert len(writer.writing) <= QUIET_FILES
        assert still_open(opened) <= 3 * QUIET_FILES
    assert [count(file) for file in files] == [1] * 120


@pytest.mark.parametrize(("use", "most"), [(add, MAX_OPEN_FILES), (count, MAX_READ_FILES)])
@pytest.mark.parametrize("more", [-1, 0, 1])
def test_files_that_are_used_in_turn_come_to_stay_open(writer, opened, monkeypatch, use, most, more):
    rounds = 3 if more else BUSY_OPENINGS  # Openings are slow, so only one size takes the real number.
    monkeypatch.setattr(open_files, "BUSY_OPENINGS", rounds)
    files, pool = closed_files(writer, most + more), writer.writing if use is add else writer.reading
    for file in files * rounds:
        use(file)
    assert len(pool) == min(len(files), most)
    pool.age()
    opened.clear()
    for file in files:
        use(file)
    assert bool(opened) == (more > 0)


def test_openings_that_are_far_apart_make_no_file_busy(writer):
    files = closed_files(writer, 2 * QUIET_FILES)
    for _ in range(2):
        for file in files * (BUSY_OPENINGS - 1):
            count(file)
        writer.reading.age()
    assert len(writer.reading) == QUIET_FILES


def test_a_keeper_leaves_quiet_files_open(writer):
    writer.serve_keeper()
    for file in closed_files(writer, 2 * QUIET_FILES):
        file.create()
        count(file)
    assert len(writer.writing) == len(writer.reading) == 2 * QUIET_FILES


@pytest.mark.parametrize("others", [CACHED_FILES - 1, CACHED_FILES, CACHED_FILES + 1])
def test_only_the_files_that_were_read_last_keep_their_cache(writer, others):
    first, *rest = closed_files(writer, 1 + others)
    first.reader().set_trace_callback((statements := []).append)
    for file in rest:
        count(file)
    assert statements == ["PRAGMA shrink_memory"] * (others >= CACHED_FILES)


def test_a_read_does_not_wait_for_a_file_that_it_would_close(writer):
    first, *rest, last = closed_files(writer, QUIET_FILES + 2)
    count(first)
    with ThreadPoolExecutor(1) as thread, first.read_lock:
        assert thread.submit(lambda: sum(map(count, rest))).result(60) == 0
    assert first in writer.reading
    count(last)
    assert (first in writer.reading, len(writer.reading)) == (False, QUIET_FILES)


def test_checkpoints_empty_the_drives_cache_on_macos(writer):
    assert made(writer).transact(lambda sql: sql.execute("PRAGMA checkpoint_fullfsync").fetchall()) == [(1,)]


@pytest.mark.parametrize("pattern", ["*.sqlite*", "*.sqlite", "*-wal", "*-shm"])
@pytest.mark.parametrize("use", [add, count])
def test_files_are_replaced_after_only_writes_or_only_reads(writer, tmp_path, pattern, use):
    add(file := made(writer))
    file.close()
    use(file)
    replace_by_copies(tmp_path.glob(pattern))
    assert (before := count(file)) == 1 + (use is add)
    add(file)
    assert count(file) == before + 1
    file.close()
    assert count(file) == before + 1
    check_files(tmp_path)


def test_stale_copies_arrive_one_by_one(writer, tmp_path):
    add(file := made(writer))
    copies = [
        shutil.copy(tmp_path / name, tmp_path / f"{name}.old")
        for name in ("one.sqlite", "one.sqlite-wal", "one.sqlite-shm")
    ]
    file.checkpoint()
    for copy in copies:
        copy.replace(copy.with_suffix(""))
        add(file)
    assert count(file) == 4
    check_files(tmp_path)


def test_a_read_does_not_see_a_stale_copy(writer, tmp_path):
    settle(file := made(writer))
    copy = shutil.copy(tmp_path / "one.sqlite", tmp_path / "old")
    add(file)
    settle(file)
    copy.replace(tmp_path / "one.sqlite")
    assert count(file) == 1


@pytest.mark.long
def test_an_emptied_file_shrinks(writer, tmp_path):
    add(file := made(writer), *[(None, bytes(100_000))] * 1_010)
    settle(file)
    assert (tmp_path / "one.sqlite").stat().st_size > 101e6
    file.transact(lambda sql: sql.execute("DELETE FROM rows"))
    settle(file)
    assert sum(path.stat().st_size for path in tmp_path.iterdir()) < 1.2e6


def left_after_deleting(file, path, seed, *, scrubs, spare_bytes=0):
    """Return how many of 3,000 deleted values and keys are still in the bytes of the file."""
    rng = Random(seed)
    add(file, (b"spare", bytes(spare_bytes)))
    rows = [
        (b"key%05d" % n + b"." * rng.randrange(200), b"row%05d" % n * rng.randint(1, 60))
        for n in range(4_000)
    ]
    add(file, *rng.sample(rows, len(rows)))
    gone = rng.sample(rows, 3_000)
    keys = [*(row[:1] for row in gone), (b"spare",)]
    file.transact(lambda sql: sql.executemany("DELETE FROM rows WHERE key = ?", keys))
    if scrubs:
        file.erased()
    settle(file)
    assert count(file) == 1_000
    found = set(re.findall(rb"(?:key|row)\d{5}", path.read_bytes()))
    return sum(value[:8] in found for _, value in gone), sum(key[:8] in found for key, _ in gone)


def test_only_the_scrubber_erases_all_deleted_rows_and_keys(writer, tmp_path):
    without, scrubbed = (
        left_after_deleting(made(writer, scrubs), tmp_path / f"{scrubs}.sqlite", 1, scrubs=scrubs)
        for scrubs in (False, True)
    )
    print(f"rows and keys left: {without} without the scrubber, {scrubbed} with it")
    assert any(without), "this SQLite may not need the scrubber"
    assert scrubbed == (0, 0)
    check_files(tmp_path)


def test_the_scrubber_also_erases_in_small_pages(writer, tmp_path):
    file, path = made(writer, "history-1"), tmp_path / "history-1.sqlite"
    assert file.reader().execute("PRAGMA page_size").fetchall() == [(2_048,)]
    assert left_after_deleting(file, path, 1, scrubs=True) == (0, 0)
    check_files(tmp_path)


def test_shrinking_moves_no_page_past_the_scrubber(writer, tmp_path, monkeypatch):
    monkeypatch.setattr(sqlite_file, "FREED_PAGES", 32)
    monkeypatch.setattr(sqlite_file, "SPARE_PAGES", 0)
    monkeypatch.setattr(sqlite_scrub, "STEP_BYTES", 64 * 4_096)
    for seed in range(3):
        file, path = made(writer, seed), tmp_path / f"{seed}.sqlite"
        assert left_after_deleting(file, path, seed, scrubs=True, spare_bytes=1 << 20) == (0, 0)
    check_files(tmp_path)


def append(file, value=b""):
    file.transact(lambda sql: (sql.execute("INSERT INTO rows VALUES (NULL, ?)", [value]), file.only_added()))


def fail(file):
    with pytest.raises(sqlite3.IntegrityError):
        add(file, (b"twice", None), (b"twice", None))


def test_a_log_of_additions_waits_until_the_file_is_idle(writer):
    settle(file := made(writer))
    append(file)
    saves = [file.save() for _ in range(sqlite_file.IDLE_SAVES + 1)]
    assert saves == ["unflushed", *["unchanged"] * (sqlite_file.IDLE_SAVES - 1), "checkpointed"]
    assert not file.is_dirty


@pytest.mark.parametrize("event", [add, fail, SqliteFile.erased, SqliteFile.close, SqliteFile.create])
def test_anything_but_a_claimed_addition_ends_the_wait(writer, tmp_path, event):
    settle(file := made(writer))
    for step in (append, event, append, SqliteFile.save):
        step(file)
    assert not (tmp_path / "one.sqlite-wal").stat().st_size


@pytest.mark.parametrize("room", [-1, 0, 1])
def test_a_long_log_does_not_wait(writer, tmp_path, monkeypatch, room):
    settle(file := made(writer))
    append(file)
    monkeypatch.setattr(sqlite_file, "WAITING_LOG_BYTES", (tmp_path / "one.sqlite-wal").stat().st_size + room)
    assert file.save() == ("unflushed" if room > 0 else "checkpointed")


def test_a_log_that_is_being_overwritten_gets_no_mark(writer, monkeypatch):
    monkeypatch.setattr(sqlite_file, "LOG_PAGES", 20)
    settle(file := made(writer))
    append(file, bytes(100_000))
    append(file)
    assert file.save() == "checkpointed"


@pytest.mark.parametrize("deletes", [False, True])
def test_after_a_kill_only_an_unmarked_log_causes_scrubbing(writer, monkeypatch, deletes):
    monkeypatch.setattr(sqlite_scrub, "STEP_BYTES", 4_096)
    settle(file := made(writer))
    append(file)
    file.save()
    if deletes:
        file.transact(lambda sql: sql.execute("DELETE FROM rows"))
    file.close()
    file = made(writer)
    assert file.save() == "checkpointed"
    assert (file.is_dirty, count(file)) == (deletes, 1 - deletes)


def test_the_name_of_each_new_log_is_flushed(writer, monkeypatch):
    file, flushed = made(writer), []
    monkeypatch.setattr(os, "fsync", lambda fd: flushed.append(stat.S_ISDIR(os.fstat(fd).st_mode)))
    for _ in range(2):
        settle(file)
        file.close()
        append(file)
        file.flush_log()
        file.flush_log()
    assert flushed == ([False] * 4 if os.name == "nt" else [True, False, False] * 2)


@pytest.mark.parametrize(
    ("limit", "app", "keeper"), [(256, 32, 32), (959, 79, 79), (960, 80, 80), (972, 80, 81), (9_999, 80, 256)]
)
def test_few_descriptors_mean_fewer_open_files(writer, monkeypatch, limit, app, keeper):
    monkeypatch.setattr(pytest.importorskip("resource"), "getrlimit", lambda _: (limit, limit))
    limited = Writer(writer.profile)
    assert limited.max_files == app
    limited.serve_keeper()
    assert limited.max_files == keeper


def test_a_database_in_memory_lasts_as_long_as_its_owner():
    add(file := made(Writer(None)))
    file.close(for_good=True)
    assert count(file) == 1
    sql = file.reader()
    del file
    with pytest.raises(sqlite3.ProgrammingError, match="closed"):
        sql.execute("SELECT 1")


@pytest.mark.parametrize(
    ("path", "uri"),
    [
        (PurePosixPath("/a b/é?#%41\\"), "file:///a%20b/%C3%A9%3F%23%2541%5C"),
        (PurePosixPath("//a/b"), "file:////a/b"),
        (PureWindowsPath(r"C:\a b\c"), "file:///C:/a%20b/c"),
        (PureWindowsPath(r"\\server\share\c"), "file:////server/share/c"),
    ],
)
def test_any_path_has_a_uri(path, uri):
    assert sqlite_file.uri_of(path, "ro") == f"{uri}?mode=ro"
