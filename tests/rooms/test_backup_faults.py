"""Backups on the bad day: of damaged profiles, from bad disks, after kills, and on emulated systems."""

import errno
import io
import os
import posixpath
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing
from itertools import count
from pathlib import Path
from random import Random
from types import SimpleNamespace

import anyio
import pytest

from e2e import groups
from e2e.kept_files import PICTURE, share
from e2e.test_backup import terminal
from kits.backup_kit import failing_sqlite
from kits.needs import has
from kukuri_sidecar.errors import FileError, FileExists, HostIdentity, StorageError
from kukuri_sidecar.node.storage import profile as profiles
from kukuri_sidecar.rooms.backup import contents, databases, encryption, restoring, scratch, summary, writing
from kukuri_sidecar.rooms.backup.archive import MAX_TOPICS, Member, packed, unpacked
from kukuri_sidecar.rooms.backup.pages import pages_of
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.rooms.blobs import long_paths
from kukuri_sidecar.wire.hashes import content_hash
from peers.sidecar import ROOT, command, named, node
from rooms.test_backup_file import FILES, FOLDER, content, made, quiet

ENV = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
DATABASE = f"history-{'b' * 64}.sqlite"


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture
def cheap_keys(monkeypatch):
    monkeypatch.setattr(encryption, "stretch", lambda password, salt: content_hash(password + salt))


async def fill(ada, folder):
    topic = await groups.create(ada)
    await groups.put(ada, topic, rose=Random(1).randbytes(2000))
    await groups.say(ada, topic, Random(2).randbytes(2000))
    await groups.put(ada, topic, weed=b"green")
    await groups.put(ada, topic, weed=None)
    typo = await groups.say(ada, topic, b"typo")
    await ada.call("topic.retract", topic_id=topic, message_id=typo["message_id"])
    await share(ada, topic, PICTURE)
    for album in ("stored", "outside"):
        (folder / album).mkdir()
        for name in ("Why.txt" if os.name == "nt" else "Why?.txt", "rose"):
            (folder / album / name).write_text(album + name)
        await ada.call("blob.add", topic_id=topic, path=named(folder / album), copy=album == "stored")
    (folder / "letter").write_text("Dear Ben")
    await ada.call("blob.add", topic_id=topic, path=named(folder / "letter"), copy=False)
    return topic


@pytest.fixture(scope="module")
def lived(tmp_path_factory):
    async def live():
        async with node(data_dir=named(folder / "old")) as ada:
            await fill(ada, folder)
            await ada.call("profile.backup", path=named(folder / "backup"), files=True, unencrypted=True)

    folder = tmp_path_factory.mktemp("lived")
    anyio.run(live)
    restore(folder / "backup", folder / "whole", None, quiet)  # This one has no rows in `-wal` files.
    (folder / "whole/sealed-files/aa").mkdir(parents=True)
    (folder / "whole/sealed-files/aa/bb").write_bytes(Random(3).randbytes(2000))
    return folder / "whole"


@pytest.fixture
def old(lived, tmp_path, cheap_keys):
    return shutil.copytree(lived, tmp_path / "old")


def night(old, word="roses", report=quiet):
    return writing.back_up(
        old, old.with_name("backup"), word, report, files=True, overwrite=True, unencrypted=True
    )


def zero(path, start=0, size=None):
    data = bytearray(path.read_bytes())
    part = slice(start, size and start + size)
    data[part] = bytes(len(data[part]))
    path.write_bytes(data)


def zero_a_page(path):
    zero(path, 8192, 4096)


def zero_the_end(path):
    zero(path, -20)


def zero_in_a_row(path):
    with closing(sqlite3.connect(path)) as sql:
        value = max((row[-1] for row in sql.execute("SELECT * FROM entries")), key=len)
    zero(path, path.read_bytes().index(value[200:232]), 32)


def halve(path):
    os.truncate(path, path.stat().st_size // 2)


def empty(path):
    os.truncate(path, 0)


def misspell(path):
    path.write_text(path.read_text().replace("topic_id", "topic_ie"))


def rekey(path):
    path.write_text(f'{{"version":1,"secret_key_hex":"{"1" * 64}"}}')


def repair(path):
    path.rename(f"{path}.corrupt")
    path.write_text('{"version":1,"topics":[]}')


VITAL = ("identity.json", "groups.json", "group-*.log", "history-*.sqlite2", "state-*.sqlite")
STORED = ("blobs/*.data", "blobs/*.json", "blobs/*/*.folder", "blobs/*/*.files/rose", "sealed-files/*/*")


@pytest.mark.parametrize(
    ("pattern", "harm", "is_damage"),
    [
        *((name, zero, True) for name in VITAL + STORED),
        *((name, harm, True) for name in VITAL[3:] for harm in (zero_a_page, zero_in_a_row, halve)),
        *((name, os.unlink, False) for name in VITAL),
        *((name, empty, name in VITAL[:3]) for name in VITAL),
        ("group-*.log", zero_the_end, True),
        ("groups.json", misspell, True),
        ("blobs/*.data", os.unlink, True),
        ("groups.json", repair, False),
        ("identity.json", rekey, False),
    ],
)
def test_the_good_backup_outlasts_later_nights(old, tmp_path, pattern, harm, is_damage):
    assert night(old)[2:] == (False, None)
    good = (tmp_path / "backup").read_bytes()
    harm(min(old.glob(pattern)))
    bad = night(old)
    assert bad.is_damaged == is_damage
    assert bad.kept_as in "".join(bad.warnings)
    assert not (is_damage and "-shared-" in bad.kept_as)  # A later backup may delete such a copy.
    assert night(old)[2:] == (is_damage, None)
    assert sorted(os.listdir(tmp_path)) == ["backup", bad.kept_as, "old"]
    assert (tmp_path / bad.kept_as).read_bytes() == good
    assert (
        restoring.WAS_DAMAGED in restore(tmp_path / "backup", tmp_path / "new", "roses", quiet)
    ) == is_damage


def test_a_new_profile_is_noticed_where_the_host_has_the_key(old):
    (old / "identity.json").unlink()
    night(old)
    for path in [path for name in VITAL[2:] for path in old.glob(name)]:
        path.unlink()
    (old / "groups.json").write_text('{"version":1,"topics":[]}')
    assert night(old).kept_as


def test_another_password_keeps_the_earlier_backup_but_a_first_one_does_not(old):
    assert [bool(night(old, word).kept_as) for word in (None, "a", "b", None)] == [False, False, True, True]


def test_a_record_that_is_being_written_is_no_damage(old):
    os.truncate(log := min(old.glob("group-*.log")), log.stat().st_size - 1)
    assert not night(old).is_damaged


def test_a_configuration_is_judged_as_the_node_reads_it(old):
    for text, is_damaged in (('{"enable_dht": false}', False), ("[]", True)):
        (old / "config.json").write_text(text)
        assert night(old).is_damaged == is_damaged


def test_what_the_application_has_set_aside_is_no_repair(old):
    night(old)
    (old / "diary.json.corrupt").touch()
    assert not night(old).kept_as


def test_a_database_is_not_taken_for_deleted_when_only_its_log_has_gone(old, monkeypatch):
    zero(path := min(old.glob("state-*.sqlite")))  # Only then is it read page by page.
    monkeypatch.setattr(Path, "exists", lambda one: one.name == f"{path.name}-wal" or os.path.exists(one))
    assert f"cannot be read: 1, such as {path.name!r}" in "".join(night(old).warnings)


def test_a_file_that_shrinks_meanwhile_fails_the_backup(tmp_path):
    def shrink(done, size):
        assert next(steps) < 100
        if done >= encryption.PIECE_BYTES:
            empty(path)

    before, steps = made(tmp_path).read_bytes(), count()
    (path := tmp_path / "old" / FOLDER / "film").write_bytes(bytes(8 * encryption.PIECE_BYTES))
    with pytest.raises(StorageError, match="changed meanwhile"):
        made(tmp_path, report=shrink, overwrite=True)
    assert (tmp_path / "backup").read_bytes() == before


def test_no_new_device_is_made_where_the_host_has_the_key(old, tmp_path):
    (old / "identity.json").unlink()
    night(old)
    with pytest.raises(HostIdentity):
        restore(tmp_path / "backup", tmp_path / "new", "roses", quiet, new_device=True)
    assert not (tmp_path / "new").exists()


def test_no_new_device_is_made_whose_admission_cannot_be_saved(old, tmp_path, monkeypatch):
    def full(path, mode="r", *more, **options):
        if mode == "ab":
            raise OSError(errno.ENOSPC, "No space left on device")
        return really_open(path, mode, *more, **options)

    night(old)
    really_open = Path.open
    monkeypatch.setattr(Path, "open", full)
    with pytest.raises(StorageError, match="not restored"):
        restore(tmp_path / "backup", tmp_path / "new", "roses", quiet, new_device=True)
    assert not (tmp_path / "new").exists()


def test_a_device_outside_its_group_admits_no_successor(old, tmp_path):
    rekey(old / "identity.json")
    night(old)
    restore(tmp_path / "backup", tmp_path / "new", "roses", quiet, new_device=True)
    log = min(old.glob("group-*.log"))
    assert (tmp_path / "new" / log.name).read_bytes() == log.read_bytes()


@pytest.mark.parametrize(
    ("name", "error"),
    [
        ("rose", OSError(errno.EIO, "Input/output error", "rose")),
        ("rose", OSError(errno.EINVAL, "Invalid argument")),
        ("groups.json", OSError(errno.EINVAL, "Invalid argument", "groups.json")),
    ],
)
def test_a_restore_skips_no_file_for_a_fault_of_the_disk(old, tmp_path, monkeypatch, name, error):
    def write(path, chunks):
        if path.name == name:
            raise error
        profiles.write_private(path, chunks)

    night(old)
    monkeypatch.setattr(restoring, "write_private", write)
    with pytest.raises(FileError):
        restore(tmp_path / "backup", tmp_path / "new", "roses", quiet)
    assert not (tmp_path / "new").exists()


def test_files_at_their_own_paths_are_counted(old):
    assert night(old).warnings == [writing.OUTSIDE.format(3)]


@pytest.mark.parametrize("step", [-1, 0, 1])
def test_the_largest_summary_fits_the_manifest(step):
    names = [f"state-{one:08x}" for one in range(MAX_TOPICS + step)]
    marks = names[: summary.LISTED_MARKS + step]
    lists = ["topics.json", "private-topics.json", "groups.json", "enrolled.sqlite"]
    largest = summary.summary("a" * 64, names + lists, marks, marks)
    read = unpacked(filter(None, packed([], largest)))[0]
    assert len(read.topics) - MAX_TOPICS == len(read.damaged) - summary.LISTED_MARKS == min(step, 0)
    assert (read == largest) == (step <= 0)


@pytest.mark.long
@pytest.mark.anyio
async def test_leaving_is_no_loss_and_cron_hears_of_a_new_or_damaged_profile(tmp_path):
    old, backup = tmp_path / "old", tmp_path / "backup"
    params = {"path": named(backup), "files": True, "overwrite": True}
    async with node(data_dir=named(old)) as ada:
        topic = await fill(ada, tmp_path)
        await ada.call("profile.backup", **params, unencrypted=True)
        await ada.call("topic.leave", topic_id=topic, discard=True)
        result = await ada.call("profile.backup", **params, unencrypted=True)
        assert (result["damaged"], result["kept_as"]) == (False, None)
    async with node(data_dir=named(tmp_path / "new")) as new:
        assert (tmp_path / (await new.call("profile.backup", **params, unencrypted=True))["kept_as"]).exists()
    assert "another identity" in await terminal(
        "backup", "--unencrypted", "--data-dir", old, "--overwrite", backup, code=1
    )
    zero(old / "identity.json")
    assert "identity.json" in await terminal(
        "backup", "--unencrypted", "--data-dir", old, tmp_path / "other", code=1
    )


def large(folder, rows=1200):
    """Return the writer of a database whose last change is only in its log."""
    folder.mkdir()
    rekey(folder / "identity.json")
    sql = sqlite3.connect(folder / DATABASE, isolation_level=None, timeout=0)
    sql.executescript("PRAGMA journal_mode = WAL; PRAGMA synchronous = OFF; CREATE TABLE rows (age, text)")
    sql.executemany("INSERT INTO rows VALUES (0, ?)", [(b"rose" * 1000,)] * rows)
    sql.executescript("PRAGMA wal_checkpoint(TRUNCATE); UPDATE rows SET age = 1 WHERE rowid % 100 = 0")
    return closing(sql)


def ages(path):
    with closing(sqlite3.connect(path)) as sql:
        assert sql.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        return sql.execute("SELECT count(*), sum(age) FROM rows").fetchone()


@pytest.mark.long
@pytest.mark.parametrize(
    ("has_log", "then"),
    [
        (True, "true"),
        (True, "rm disk/*-shm && ! cat /dev/zero > disk/filler"),
        (True, "mount -o remount,bind,ro disk"),
        (True, "rm disk/*-shm && mount -o remount,bind,ro disk"),
        (False, "mount -o remount,bind,ro disk"),
    ],
)
@pytest.mark.needs("mounts")
def test_a_full_or_read_only_disk_is_backed_up(tmp_path, has_log, then):
    (tmp_path / "secret").write_text("roses")
    with large(tmp_path / "closed"):
        shutil.copytree(tmp_path / "closed", tmp_path / "killed")
    source = "killed" if has_log else "closed"
    script = f'mkdir disk && mount -t tmpfs -o size=8m none disk && cp {source}/* disk && {then} && exec "$@"'
    words = [*command(), "backup", "--data-dir=disk", "--password-file=secret", "backup"]
    subprocess.run(["unshare", "-rm", "sh", "-c", script, "sh", *words], cwd=tmp_path, env=ENV, check=True)
    restore(tmp_path / "backup", tmp_path / "new", "roses", quiet)
    assert ages(tmp_path / "new" / DATABASE) == (1200, 12)


@pytest.mark.parametrize("free", [0, 1 << 40])
@pytest.mark.parametrize(
    "first",
    [
        "",
        "PRAGMA wal_checkpoint",
        "PRAGMA wal_checkpoint(TRUNCATE)",
        "PRAGMA cache_size = 1; BEGIN; UPDATE rows SET age = 9 WHERE rowid < 50; ROLLBACK",
    ],
)
def test_a_database_is_of_one_moment_with_or_without_a_copy(tmp_path, monkeypatch, cheap_keys, first, free):
    def write(done, size):
        if done and not done % (256 << 10):
            copies.update(old.glob(".backup*"))
            sql.executescript(
                "UPDATE rows SET age = age + 1 WHERE rowid % 50 = 0; PRAGMA wal_checkpoint(TRUNCATE)"
            )
            assert not any(b"roserose" in one.read_bytes() for one in tmp_path.iterdir() if one.is_file())

    copies = set()
    monkeypatch.setattr(databases, "shutil", SimpleNamespace(disk_usage=lambda _: SimpleNamespace(free=free)))
    with large(old := tmp_path / "old", 300) as sql, closing(profiles.Profile.open(old)):
        sql.executescript(first)
        night(old, report=write)
        if has("proc"):
            assert f":{(old / DATABASE).stat().st_ino} " in Path("/proc/locks").read_text()
    assert ages(old / DATABASE)[1] > 3
    assert bool(copies) == bool(free)
    assert not list(old.glob(".backup*"))
    restore(tmp_path / "backup", tmp_path / "new", "roses", quiet)
    assert ages(tmp_path / "new" / DATABASE) == (300, 3)


@pytest.mark.parametrize(("start", "age"), [(None, 3), (4, 0), (-20, 0)])
def test_a_damaged_log_is_left_out_as_sqlite_would(tmp_path, start, age):
    with large(tmp_path / "old", 300):
        killed = shutil.copytree(tmp_path / "old", tmp_path / "killed")
    if start:
        zero(killed / f"{DATABASE}-wal", start, 4)
    with pages_of(killed / DATABASE) as (_, pages):
        (tmp_path / "copy").write_bytes(b"".join(pages))
    assert ages(tmp_path / "copy") == ages(killed / DATABASE) == (300, age)


def test_a_log_may_be_emptied_while_it_is_read(tmp_path, monkeypatch):
    def measure(fd):
        status = os.fstat(fd)
        sql.execute("PRAGMA wal_checkpoint(TRUNCATE)")
        return status

    monkeypatch.setattr("kukuri_sidecar.rooms.backup.pages.os", SimpleNamespace(fstat=measure))
    with large(tmp_path / "old", 100) as sql, pages_of(tmp_path / "old" / DATABASE) as (_, pages):
        (tmp_path / "copy").write_bytes(b"".join(pages))
    assert ages(tmp_path / "copy") == (100, 1)


def test_a_database_that_changes_while_it_is_read_without_locks_fails_the_backup(tmp_path, monkeypatch):
    def write(done, size):
        sql.execute("UPDATE rows SET age = age + 1")

    monkeypatch.setattr(databases, "connect_to", failing_sqlite(sqlite3.SQLITE_READONLY, mode="ro"))
    with large(old := tmp_path / "old", 3) as sql:
        night(old, None)
        with pytest.raises(StorageError, match="changed meanwhile"):
            night(old, None, write)
    restore(tmp_path / "backup", tmp_path / "new", None, quiet)
    assert ages(tmp_path / "new" / DATABASE) == (3, 0)


def test_a_busy_database_is_not_read_without_locks(old, monkeypatch):
    monkeypatch.setattr(databases, "connect_to", failing_sqlite(sqlite3.SQLITE_BUSY, mode="ro"))
    with pytest.raises(StorageError, match="cannot read"):
        night(old)


@pytest.mark.parametrize("where", [{"mode": "ro"}, {"query": "total(size)"}, {"query": "SELECT checksum"}])
def test_a_database_that_fails_to_be_read_is_named(old, monkeypatch, where):
    monkeypatch.setattr(databases, "connect_to", failing_sqlite(sqlite3.SQLITE_IOERR_READ, **where))
    assert f"{min(old.glob('state-*.sqlite')).name}' (the disk fails)" in night(old).warnings[0]


@pytest.mark.long
def test_unfinished_files_go_once_their_backup_is_killed(tmp_path):
    script = (
        "from pathlib import Path; from kukuri_sidecar.rooms.backup.writing import back_up\n"
        "back_up(Path.cwd() / 'old', Path.cwd() / 'backup', 'roses', lambda done, _: done and input('\\n'),"
        " files=True, overwrite=True)"
    )
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with (
        large(old := tmp_path / "old", 300),
        subprocess.Popen([sys.executable, "-c", script], cwd=tmp_path, env=ENV, **pipes) as other,
    ):
        other.stdout.readline()
        night(old, None)
        assert len(list(tmp_path.rglob(".backup-*"))) == 4
        other.kill()
    night(old, None)
    assert not list(tmp_path.rglob(".backup-*"))


@pytest.mark.parametrize("step", [-1, 0, 1])
def test_an_unfinished_file_without_a_lock_goes_after_a_day(tmp_path, monkeypatch, step):
    left, foreign = tmp_path / f".backup-{'0' * 16}.sidecar-tmp", tmp_path / ".backup-notes"
    for path in (left, foreign):
        path.touch()
        os.utime(path, (0, 0))
    monkeypatch.setattr(scratch, "time", SimpleNamespace(time=lambda: scratch.ABANDONED_S + step))
    made(tmp_path)
    assert (left.exists(), foreign.exists()) == (step < 0, True)


@pytest.mark.needs("symlinks")
def test_a_link_is_followed(old, tmp_path):
    (tmp_path / "backup").symlink_to(Path("stick", "real"))  # Windows follows no link with a slash.
    with pytest.raises(FileError):
        night(old)
    (stick := tmp_path / "stick").mkdir()
    night(old)
    rekey(old / "identity.json")
    assert ["real", night(old).kept_as] == sorted(os.listdir(stick))
    assert (tmp_path / "backup").is_symlink()
    (stick / "real").write_text("a letter")
    with pytest.raises(FileExists):
        night(old)


@pytest.mark.parametrize(
    ("system", "name"),
    [
        *(("win32", name) for name in ("Why?.txt", "a*/b", '"a"', "a|b", "aux.c", "a.", "C:a", "..\\..\\a")),
        ("linux", "x" * 256),
    ],
)
def test_only_a_refused_name_is_skipped(tmp_path, monkeypatch, system, name):
    files = {f"{FOLDER}/{name}": b"because"} | FILES
    (tmp_path / "backup").write_bytes(
        b"".join(packed(Member(one, len(data), [data]) for one, data in files.items()))
    )
    monkeypatch.setattr(contents, "sys", SimpleNamespace(platform=system))
    assert restore(tmp_path / "backup", tmp_path / "new", None, quiet) == [restoring.SKIPPED.format(1, name)]
    assert content(tmp_path / "new") == FILES


@pytest.mark.parametrize("password", [None, "roses"])
def test_on_windows_only_a_plain_backup_is_tied_to_the_account(tmp_path, monkeypatch, cheap_keys, password):
    tied = []
    monkeypatch.setattr(profiles, "sys", SimpleNamespace(platform="win32"))
    monkeypatch.setattr(profiles, "_restrict_access", lambda fd, path: tied.append(os.fstat(fd).st_ino))
    assert (made(tmp_path, password).stat().st_ino in tied) == (not password)


def test_long_paths_of_windows_are_backed_up_and_restored(old, tmp_path, monkeypatch):
    def limited(call):
        def checked(path, *more, **options):
            if len(str(path)) >= 260 and not str(path).startswith(long_paths._PREFIX):
                raise FileNotFoundError(errno.ENOENT, "The system cannot find the path specified")
            return call(path, *more, **options)

        return checked

    (far := contents.deep(old) / FOLDER / ("d" * 200)).mkdir(parents=True)
    (far / "rose").write_text("red")
    with monkeypatch.context() as windows:
        if os.name != "nt":
            for name, value in {"_IS_WINDOWS": True, "_PREFIX": "/dev/..", "ntpath": posixpath}.items():
                windows.setattr(long_paths, name, value)
        for module, name in ((io, "open"), (os, "open"), (os, "stat"), (os, "scandir"), (os, "mkdir")):
            windows.setattr(module, name, limited(getattr(module, name)))
        backup = tmp_path / ("b" * 250)
        assert not writing.back_up(
            old, backup, None, quiet, files=True, overwrite=False, unencrypted=True
        ).is_damaged
        restore(backup, tmp_path / "new", None, quiet)
    assert content(contents.deep(tmp_path / "new/blobs")) == content(contents.deep(old / "blobs"))
