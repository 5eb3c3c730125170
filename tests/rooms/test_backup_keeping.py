"""What a nightly backup says of a profile, and which earlier backups it keeps or replaces."""

import errno
import io
import os
import shutil
import sqlite3
import subprocess
import tarfile
from contextlib import closing, suppress
from random import Random

import anyio
import pytest
from blake3 import blake3

from e2e import groups
from e2e.hosts import until
from kits.backup_kit import MESSAGES, NOTES, PICTURES, failing_sqlite, fill, night, put_notes, quiet
from kukuri_sidecar.assembly.servers.enrolled_table import TABLE_FILE, EnrolledTable, Row
from kukuri_sidecar.errors import DiskFull
from kukuri_sidecar.node.storage import identity
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.rooms.backup import archive, databases, earlier, encryption, restoring, summary, writing
from kukuri_sidecar.rooms.backup.amounts import Amount
from kukuri_sidecar.rooms.backup.archive import SMALL_BYTES, packed, unpacked
from kukuri_sidecar.rooms.backup.new_device import settle_device
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.rooms.backup.trees import is_tree_of
from kukuri_sidecar.wire.bao import GROUP_BYTES, group_values, tree_of
from kukuri_sidecar.wire.chaining_values import chunk_values
from kukuri_sidecar.wire.hashes import content_hash
from peers.sidecar import ROOT, RpcError, command, named, node

INDEX, STATE, HISTORY = "room-files.sqlite", "state-*.sqlite", "history-*.sqlite2"
FILES = PICTURES + 2


@pytest.fixture
def anyio_backend():
    return "asyncio"


@pytest.fixture(autouse=True)
def cheap_keys(monkeypatch):
    monkeypatch.setattr(encryption, "stretch", lambda password, salt: content_hash(password + salt))


async def has_noted(folder):
    """Wait for the rows that SQLite 3.40 takes for damage in a profile of 0.4.0."""

    async def is_so():
        with (
            suppress(sqlite3.Error),
            closing(sqlite3.connect(f"file:{folder / INDEX}?mode=ro", uri=True)) as sql,
        ):
            return sql.execute("SELECT count(*) FROM written").fetchone()[0] == PICTURES

    await until(is_so, "the noted files")


@pytest.fixture(scope="module")
def lived(tmp_path_factory):
    async def live():
        async with node(data_dir=named(folder / "old")) as ada:
            await fill(ada, folder / "album")
            await has_noted(folder / "old")
            return await ada.call(
                "profile.backup", path=named(folder / "backup"), files=True, unencrypted=True
            )

    folder = tmp_path_factory.mktemp("lived")
    assert not anyio.run(live)["damaged"]
    assert restore(folder / "backup", folder / "whole", None, quiet) == []
    return folder / "whole"


@pytest.fixture
def ada(lived, tmp_path):
    return shutil.copytree(lived, tmp_path / "ada")


@pytest.fixture
def ben(lived, tmp_path):
    folder = shutil.copytree(lived, tmp_path / "ben")
    (folder / "identity.json").write_text(f'{{"version":1,"secret_key_hex":"{"1" * 64}"}}')
    return folder


def topic_of(folder):
    return min(folder.glob("group-*.log")).stem.removeprefix("group-")


def change(folder, pattern, script):
    with closing(sqlite3.connect(min(folder.glob(pattern)))) as sql:
        sql.executescript(script)


def zero(path, start=0, size=None):
    with path.open("r+b") as file:
        file.seek(start)
        file.write(bytes(size or path.stat().st_size - start))


def lose_keys(folder, count):
    change(folder, STATE, f"DELETE FROM slots WHERE slot IN (SELECT slot FROM slots LIMIT {count})")  # noqa: S608


def lose_messages(folder, count):
    change(folder, HISTORY, f"DELETE FROM entries WHERE rowid IN (SELECT rowid FROM entries LIMIT {count})")  # noqa: S608


def lose_files(folder, count):
    for record in sorted(folder.glob("blobs/*.data"))[:count]:
        for path in folder.glob(f"blobs/{record.stem}.*"):
            path.unlink()


def copies(folder):
    return {one.name: one.read_bytes() for one in folder.parent.glob("*.kept-*")}


def without_amounts(monkeypatch, folder, password=None):
    """Back up as a profile does whose amounts do not fit into the manifest."""
    with monkeypatch.context() as patch:
        patch.setattr("kukuri_sidecar.rooms.backup.archive.SMALL_BYTES", 0)
        return night(folder, password)


# --- damage that is none ------------------------------------------------------------------------------------


def test_the_index_of_an_earlier_release_is_sound_until_it_is_damaged(ada):
    change(
        ada,
        INDEX,
        """ALTER TABLE written RENAME TO new;
        CREATE TABLE written (room BLOB, anchor BLOB, hash BLOB,
            PRIMARY KEY (hash, room, anchor)) WITHOUT ROWID;
        INSERT INTO written SELECT * FROM new; DROP TABLE new""",
    )
    assert night(ada)[2:] == (False, None)
    zero(ada / INDEX, 8192, 4096)
    assert night(ada).is_damaged
    assert restore(ada.with_name("backup"), ada.with_name("new"), None, quiet) == [restoring.WAS_DAMAGED]


# --- an emptied profile -------------------------------------------------------------------------------------


def test_the_manifest_has_the_amounts(ada):
    night(ada)
    (amount,) = unpacked(iter([ada.with_name("backup").read_bytes()]))[0].amounts.values()
    assert (amount.keys, amount.messages, amount.files) == (NOTES, MESSAGES, FILES)


@pytest.mark.parametrize("is_recorded", [True, False])
@pytest.mark.parametrize("step", [-1, 0, 1])
@pytest.mark.parametrize(
    ("lose", "whole", "words"),
    [(lose_keys, NOTES, "topic's state"), (lose_messages, MESSAGES, "history"), (lose_files, FILES, "files")],
)
def test_the_loss_of_half_keeps_the_earlier_backup(ada, monkeypatch, lose, whole, words, step, is_recorded):
    night(ada, "roses") if is_recorded else without_amounts(monkeypatch, ada, "roses")
    good = ada.with_name("backup").read_bytes()
    lose(ada, whole // 2 + step)
    written = night(ada, "roses")
    assert not written.is_damaged
    assert (words in "".join(written.warnings)) == (step >= 0)
    assert not night(ada, "roses").kept_as
    assert copies(ada) == ({written.kept_as: good} if step >= 0 else {})
    assert not list(ada.parent.rglob(".backup-*"))


@pytest.mark.parametrize("store", ["blobs", "sealed-files", "blobs/folders-1/*.files"])
def test_a_store_that_has_gone_keeps_the_earlier_backup(ada, store):
    if store == "sealed-files":
        (shelf := ada / store / topic_of(ada)[:32]).mkdir(parents=True)
        for number in range(FILES):
            (shelf / f"{number:02}").write_bytes(b"sealed")
    elif store != "blobs":
        lose_files(ada, PICTURES)
    night(ada)
    shutil.rmtree(min(ada.glob(store)))
    assert "of the stored files are gone" in night(ada).warnings[0]


def test_forgetting_the_files_keeps_the_backup_that_has_them(ada):
    night(ada)
    assert "made without them" in night(ada, files=False).warnings[0]
    assert [night(ada, files=files).kept_as for files in (False, True)] == [None, None]


def test_a_history_with_limits_may_empty(ada):
    change(ada, HISTORY, "UPDATE totals SET json = '{}'")
    night(ada)
    lose_messages(ada, MESSAGES)
    assert not night(ada).kept_as


@pytest.mark.parametrize("step", [-1, 0, 1])
def test_a_few_short_values_may_be_deleted(ada, step):
    size = earlier.NOTICED_VALUE_BYTES + step
    change(ada, STATE, f"UPDATE slots SET size = {size} * (slot = (SELECT min(slot) FROM slots))")  # noqa: S608
    night(ada)
    change(ada, STATE, "UPDATE slots SET size = 0")
    assert bool(night(ada).kept_as) == (step >= 0)


def test_a_topic_that_is_not_remembered_is_missed_too(ada):
    (ada / "groups.json").write_text('{"version":1,"topics":[]}')
    night(ada)
    for pattern in (STATE, HISTORY, "group-*.log"):
        min(ada.glob(pattern)).unlink()
    assert night(ada).kept_as


@pytest.mark.anyio
async def test_a_repair_and_a_deletion_keep_the_backup_but_leaving_does_not(ada):
    async def backed_up():
        result = await host.call(
            "profile.backup",
            path=named(ada.with_name("backup")),
            files=True,
            overwrite=True,
            unencrypted=True,
        )
        return result["kept_as"] and result["warnings"][0]

    async def is_repaired():
        with suppress(RpcError):
            return not await groups.entries(host, topic) and not list(ada.glob("*.damaged"))

    night(ada)
    topic = topic_of(ada)
    zero(min(ada.glob(STATE)), 0, 100)
    async with node(data_dir=named(ada)) as host:
        await until(is_repaired, "the repair")
        await put_notes(host, topic, NOTES, b"as many notes, but others")
        assert "repaired" in await backed_up()
        await put_notes(host, topic, NOTES // 2 - 1, None)
        assert not await backed_up()
        await put_notes(host, topic, NOTES, None)
        assert "deleted" in await backed_up()
        await put_notes(host, topic, NOTES, b"once more")
        assert not await backed_up()
        await host.call("topic.leave", topic_id=topic, remove_blobs=True, discard=True)
        assert not await backed_up()
    assert not list(ada.glob("state-*"))


def test_a_backup_that_cannot_be_counted_is_kept(ada, monkeypatch):
    def full(folder, size):
        raise DiskFull("the disk is full")

    without_amounts(monkeypatch, ada)
    monkeypatch.setattr(earlier, "require_space", full)
    assert "no room" in night(ada).warnings[0]


def test_a_backup_whose_databases_cannot_be_opened_is_kept(ada, monkeypatch):
    without_amounts(monkeypatch, ada)
    monkeypatch.setattr(databases, "connect_to", failing_sqlite(sqlite3.SQLITE_IOERR, mode="ro&immutable=1"))
    assert "cannot be read" in night(ada).warnings[0]


def test_a_backup_without_a_summary_is_judged_by_its_files(ada, ben):
    night(ada)
    backup = ada.with_name("backup")
    bare = b"".join(packed(unpacked(iter([backup.read_bytes()]))[1]))
    for folder, lost, is_kept in ((ada, 0, False), (ben, 0, True), (ada, NOTES, True)):
        backup.write_bytes(bare)
        lose_keys(folder, lost)
        assert bool(night(folder).kept_as) == is_kept


def test_a_false_verdict_on_the_index_excuses_no_true_one(ada):
    night(ada)
    backup = ada.with_name("backup")
    found, members = unpacked(iter([backup.read_bytes()]))
    found.amounts, found.damaged = None, [summary.mark_of(INDEX)]  # as 0.4.0 writes it
    backup.write_bytes(b"".join(packed(members, found)))
    zero(ada / INDEX)
    assert night(ada).kept_as
    assert restore(backup, ada.with_name("new"), None, quiet) == [restoring.WAS_DAMAGED]


def test_no_database_of_an_encrypted_backup_is_unpacked_beside_it(ada, monkeypatch):
    def look(done, size):
        seen.update(
            one.parent for one in ada.parent.rglob(".backup-*") if one.read_bytes().startswith(b"SQLite")
        )

    seen = set()
    without_amounts(monkeypatch, ada, "roses")
    night(ada, "roses", report=look)
    assert seen == {ada}


@pytest.mark.parametrize("step", [-1, 0, 1])
def test_amounts_are_recorded_as_long_as_earlier_releases_can_read_the_manifest(step):
    def manifest(name):
        made.amounts = {name: Amount(1)}
        with tarfile.open(fileobj=io.BytesIO(b"".join(packed([], made)))) as tar:
            return tar.extractfile(tar.next()).read()

    made = summary.summary("a" * 64, [])
    written = manifest("a" * (SMALL_BYTES + step - len(manifest(""))))
    assert len(written) <= SMALL_BYTES
    assert (b"amounts" in written) == (step <= 0)


def test_damage_beyond_the_listed_files_is_new_damage():
    names = list(map(str, range(summary.LISTED_MARKS + 2)))
    before, now = (set(summary.summary(None, [], some).damaged) for some in (names[:-1], names))
    assert not now <= before


def log_of(folder, number):
    return folder / f"group-{number:08x}{'0' * 56}.log"


def leave(folder, topic):
    for path in (*folder.glob(f"*-{topic}.*"), *folder.glob("topic-traces.json")):
        path.unlink()
    (folder / "groups.json").write_text('{"version":1,"topics":[]}')


CHANGES_AMONG_MANY = {
    "a topic is joined": (lambda ada, last: shutil.copy(log_of(ada, 1), log_of(ada, 0)), None),
    "the last one is left": (leave, None),
    "its log is lost": (lambda ada, last: (ada / f"group-{last}.log").unlink(), "the profile lacks"),
    "its state is emptied": (lambda ada, last: lose_keys(ada, NOTES), "state is gone"),
}


@pytest.mark.parametrize("step", [-1, 0, 1])
@pytest.mark.parametrize("case", CHANGES_AMONG_MANY)
def test_topics_that_the_manifest_cannot_name_are_compared_too(ada, monkeypatch, case, step):
    monkeypatch.setattr(archive, "MAX_TOPICS", 3)
    last, (happen, reason) = topic_of(ada), CHANGES_AMONG_MANY[case]
    for number in range(1, archive.MAX_TOPICS + step):
        shutil.copy(ada / f"group-{last}.log", log_of(ada, number))
    night(ada, files=False)
    before = ada.with_name("backup").read_bytes()
    happen(ada, last)
    warnings = night(ada, files=False).warnings
    assert list(copies(ada).values()) == ([before] if reason else []), warnings
    assert not reason or reason in " ".join(warnings)


@pytest.mark.parametrize("event", ["lost table", "damaged table", "lost group", "deleted group"])
def test_a_keeper_that_has_lost_enrolled_groups_keeps_the_backup(ada, event):
    (table := EnrolledTable(ada)).add(Row(bytes(32), bytes(32), bytes(32), None, 1, 1, "kept"))
    log = shutil.copy(next(ada.glob("group-*.log")), ada / f"group-{'0' * 64}.log")
    assert [night(ada, files=False).kept_as for _ in range(2)] == [None, None]
    if event == "damaged table":
        content = (ada / TABLE_FILE).read_bytes()
        (ada / TABLE_FILE).write_bytes(content[:4096].ljust(len(content), b"\0"))
    else:
        (ada / TABLE_FILE if event == "lost table" else log).unlink()
    if event == "deleted group":
        table.move(bytes(32), "deleted")
    assert bool(night(ada, files=False).kept_as) == (event != "deleted group")


# --- two devices, one path ----------------------------------------------------------------------------------


@pytest.mark.parametrize("passwords", [(None, None), ("roses", "tulips")])
@pytest.mark.parametrize("has_key", [True, False])
def test_two_devices_have_one_backup_each(ada, ben, passwords, has_key):
    for folder in () if has_key else (ada, ben):
        (folder / "identity.json").unlink()
    other = b""
    for folder, password in [*zip((ada, ben), passwords, strict=True)] * 3:
        written = night(folder, password, running_id=folder.name)
        assert copies(ada) == ({written.kept_as: other} if other else {})
        other = ada.with_name("backup").read_bytes()
    assert "replaces backup.kept-" in "".join(written.warnings)


def test_the_copy_of_a_device_that_was_emptied_stays_for_good(ada, ben, lived):
    night(ada)
    good = ada.with_name("backup").read_bytes()
    night(ben)
    lose_keys(ada, NOTES)
    name = night(ada).kept_as
    shutil.copy(min(lived.glob(STATE)), ada)
    for folder in (ben, ada) * 2:
        night(folder)
    assert (copies(ada)[name], len(copies(ada))) == (good, 2)


def test_no_other_copy_is_deleted(ada, ben):
    long, longer = "b" * 50, "b" * 51
    night(ada, to=long)
    night(ada, to=long, files=False)  # kept for a loss
    night(ada, to=longer)
    shared = night(ben, to=longer).kept_as  # of a path whose copies begin with the same letters
    shutil.copy(ada.with_name(shared), ada.with_name(shared.partition("-shared")[0]))  # as 0.4.0 names it
    before = copies(ada)
    night(ada, to=long)
    ada.with_name(longer).unlink()
    night(ada, to=longer, overwrite=False)
    assert (copies(ada), len(before)) == (before, 3)


def test_a_copy_stays_unless_its_identity_is_known(ada, ben):
    (ada / "identity.json").unlink()
    night(ada)
    name = night(ben).kept_as
    night(ada)
    assert not night(ada, running_id="ada").kept_as
    assert name in copies(ada)


def test_a_cancelled_backup_deletes_no_copy(ada, ben):
    def cancel(done, size):
        if done == size:
            raise KeyboardInterrupt

    night(ada)
    night(ben)
    before = copies(ada)
    with pytest.raises(KeyboardInterrupt):
        night(ada, report=cancel)
    assert copies(ada) == before


def test_a_backup_that_another_device_has_just_written_is_kept(ada, ben):
    def overtake(done, size):
        if done == size:
            night(ben)
            bens.append(ada.with_name("backup").read_bytes())

    bens = []
    night(ada)
    name = night(ada, report=overtake).kept_as
    assert copies(ada)[name] == bens[0]


# --- unreadable files, and trees ----------------------------------------------------------------------------


def names_in(backup):
    with tarfile.open(backup) as tar:
        return set(tar.getnames())


@pytest.fixture
def make_unreadable(request):
    def link(path):
        path.unlink()
        path.symlink_to(path.name)  # Not even root can read a link to itself.

    def hold(path):
        """Open it without sharing, as a virus scanner may."""
        import _winapi

        handle = _winapi.CreateFile(str(path), _winapi.GENERIC_READ, 0, 0, _winapi.OPEN_EXISTING, 0, 0)
        request.addfinalizer(lambda: _winapi.CloseHandle(handle))

    return hold if os.name == "nt" else link


@pytest.mark.parametrize(
    "pattern",
    [
        *("identity.json", "groups.json", "group-*.log", STATE, HISTORY, INDEX),
        *("blobs/*.data", "blobs/*.tree", "blobs/*/*.folder", "blobs/*/*.trees", "blobs/*/*.files/rose"),
    ],
)
def test_an_unreadable_file_is_named_and_the_rest_is_saved(ada, pattern, make_unreadable):
    night(ada)
    whole, path = names_in(backup := ada.with_name("backup")), min(ada.glob(pattern))
    make_unreadable(path)
    written, name = night(ada), path.relative_to(ada).as_posix()
    assert written.is_damaged
    assert f"cannot be read: 1, such as {name!r}" in written.warnings[0]
    assert names_in(ada.with_name(written.kept_as)) == whole
    assert names_in(backup) == whole - {name}
    assert night(ada)[2:] == (True, None)
    assert restoring.WAS_DAMAGED in restore(backup, ada.with_name("new"), None, quiet)


def test_a_file_that_fails_after_its_check_is_left_out_whole(ada, monkeypatch):
    def failing(file, size):
        yield next(chunks := read(file, size))
        if path.samefile(file.name):
            raise OSError(errno.EIO, "Input/output error")
        yield from chunks

    night(ada)
    whole, path, read = (
        names_in(backup := ada.with_name("backup")),
        min(ada.glob("blobs/*.data")),
        writing._chunks,
    )
    monkeypatch.setattr(writing, "_chunks", failing)
    written = night(ada)
    assert f"{path.name}' (Input/output error)" in written.warnings[0]
    assert (names_in(backup), bool(written.kept_as)) == (whole - {f"blobs/{path.name}"}, True)
    assert restore(backup, ada.with_name("new"), None, quiet) == [restoring.WAS_DAMAGED]


@pytest.mark.parametrize("step", [-1, 0, 1])
def test_unreadable_files_beyond_the_named_ones_are_counted(ada, step):
    for number in range(count := writing.NAMED_FILES + step):
        (ada / f"group-{number:064}.log").mkdir()
    warning = night(ada).warnings[0]
    assert f"read: {count}," in warning
    assert warning.count(".log") == min(count, writing.NAMED_FILES)


@pytest.mark.needs("mounts")
def test_cron_hears_which_files_it_may_not_read(ada):
    closed = [min(ada.glob(pattern)) for pattern in (STATE, "blobs/*.data", "blobs/*/*.files")]
    (foreign := ada / "blobs/lost+found").mkdir()
    for path in (*closed, foreign):
        path.chmod(0)
    # In a user namespace of its own, root too is held to the modes.
    line = [
        "unshare",
        "--user",
        *command(),
        "backup",
        "--data-dir",
        ada,
        "--unencrypted",
        ada.with_name("backup"),
    ]
    env = {**os.environ, "PYTHONPATH": str(ROOT / "sidecar")}
    ended = subprocess.run(line, env=env, capture_output=True, text=True)
    for path in (*closed, foreign):
        path.chmod(0o700)
    said = "".join(ended.stderr.split())
    assert (ended.returncode, "cannotberead:3," in said) == (1, True), ended.stderr
    assert all(path.name in said for path in closed)
    assert "identity.json" in names_in(ada.with_name("backup"))


@pytest.mark.parametrize("pattern", ["blobs/*.tree", "blobs/*/*.trees"])
@pytest.mark.parametrize(
    "harm", [zero, lambda path: zero(path, path.stat().st_size - 8), lambda path: os.truncate(path, 64)]
)
def test_a_damaged_tree_is_found(ada, pattern, harm):
    night(ada)
    harm(path := min(ada.glob(pattern)))
    written = night(ada)
    assert (written.is_damaged, bool(written.kept_as)) == (True, True)
    assert path.name in written.warnings[0]


@pytest.mark.parametrize("size", [GROUP_BYTES + 1, 600 * GROUP_BYTES])
def test_a_change_anywhere_in_a_tree_is_found(size):
    data = Random(size).randbytes(size)
    tree, blob_hash = tree_of(group_values(chunk_values(data, 0)))[0], blake3(data).digest()
    for at in (None, 0, len(tree) // 2, len(tree) - 1):
        changed = bytes(byte ^ (place == at) for place, byte in enumerate(tree))
        assert is_tree_of(blob_hash, size, io.BytesIO(b"before" + changed), 6, lambda: None) == (at is None)


@pytest.mark.long
@pytest.mark.anyio
async def test_the_trees_of_a_fetched_folder_and_file_are_sound(tmp_path):
    (album := tmp_path / "album").mkdir()
    for number in range(520):  # With so many, the list of hashes has a tree too.
        (album / str(number)).write_bytes(Random(number % 2).randbytes(40_000) if number < 4 else b"")
    async with node(data_dir=named(tmp_path / "ada")) as ada, node(data_dir=named(tmp_path / "ben")) as ben:
        await groups.bring(ada, topic := await groups.create(ada), ben)
        (tmp_path / "film").write_bytes(Random(2).randbytes(300_000))
        for name in ("album", "film"):
            added = await ada.call("blob.add", topic_id=topic, path=named(tmp_path / name), copy=False)
            await ben.call(
                "blob.get", topic_id=topic, ticket=added["ticket"], path=named(tmp_path / f"{name}2")
            )
    for name in ("ada", "ben"):
        assert len(list((tmp_path / name).rglob("*.tree*"))) == 2
        assert not night(tmp_path / name, to=f"{name}.backup").is_damaged


def test_each_new_device_keeps_the_keys_of_all_before_it(tmp_path):
    profile, seeds = Profile(tmp_path, -1), []
    for _ in range(3):
        seeds.insert(0, identity.from_profile(profile)[0].seed)
        settle_device(tmp_path, is_new=True)
        assert [one.seed for one in identity.former_keys(profile)] == seeds
    assert len(set(seeds)) == 3
