"""Sealed profiles on the disk: wrong keys, kills, damage and backups."""

import errno
import json
import os
import shutil
import sqlite3
import sys
from contextlib import closing, suppress
from dataclasses import replace
from random import Random

import pytest

from kits.backup_kit import night, quiet
from kits.sealing_kit import KEY, OTHER_KEY, files_of, revealing
from kukuri_sidecar.assembly.servers.enrolled_table import EnrolledTable, Row
from kukuri_sidecar.assembly.startup import NodeOptions, begin, open_profile
from kukuri_sidecar.errors import (
    HostIdentity,
    IdentityCorrupt,
    InvalidParams,
    ProfileInUse,
    ProfileLocked,
    StorageError,
)
from kukuri_sidecar.node.storage.profile import MAX_FILE_BYTES, Profile, write_private
from kukuri_sidecar.node.storage.sealing import BLOCK_BYTES, CHECK_FILE, MAGIC, seal, unseal
from kukuri_sidecar.rooms.backup.archive import Member, packed
from kukuri_sidecar.rooms.backup.restoring import restore
from kukuri_sidecar.rooms.backup.summary import summary
from kukuri_sidecar.wire import keys
from kukuri_sidecar.wire.private_topic import TopicKeys
from peers.sidecar import LOOPBACK, ROOT

SECRETS = SEED, ROOM_KEY, ACCESS_KEY = [Random(number).randbytes(32) for number in range(3)]
ROOMS, LIST = 20, "private-topics.json"
ROOM_KEYS = [ROOM_KEY, *(bytes([number]) * 32 for number in range(1, ROOMS))]
ROW = Row(bytes(32), ACCESS_KEY, bytes(32), None, 1, 1, "kept")
FOREIGN = {"notes.json": b"{}", "topics.json.bak": b"{}", "config.json": b"{}"}


def start(folder, key=None, seed=None):
    options = NodeOptions(data_dir=folder, storage_key=key, secret_key_seed=seed, config=LOOPBACK)
    with closing(open_profile(options)) as profile:
        return begin(options, profile)


def assert_whole(folder, key):
    state = start(folder, key)
    assert (state.secret.seed, state.opened.warnings) == (SEED, ())
    assert [one.private.secret_hex for one in state.topics] == [one.hex() for one in ROOM_KEYS]
    assert EnrolledTable(folder, key).read("kept") == [ROW]


def flipped(data, *places):
    data = bytearray(data)
    for at in places:
        data[at] ^= 0x41
    return bytes(data)


def spoil(file, *places):
    file.write_bytes(flipped(file.read_bytes(), *places))


def moments(folder, work):
    """Return a copy of each state that the folder goes through, which is what a kill then leaves."""
    copies = {}

    def look(frame, event, function):
        steps = "open", "flush", "replace", "unlink", "mkdir"
        if event == "c_return" and function.__name__ in steps:
            state = tuple((one, one.is_file() and one.stat().st_size) for one in sorted(folder.rglob("*")))
            if state and state not in copies:
                copies[state] = shutil.copytree(folder, folder.with_name(f"moment-{len(copies)}"))

    sys.setprofile(look)
    try:
        work()
    finally:
        sys.setprofile(None)
    return list(copies.values())


@pytest.fixture(autouse=True)
def _cheap_passwords(monkeypatch):
    monkeypatch.setattr(keys, "ARGON_BYTES", 8 << 10)


@pytest.fixture
def plain(tmp_path):
    saved = json.loads((ROOT / "tests/compat/stored/profile-1-rooms" / LIST).read_bytes())["topics"][0]
    rooms = [
        saved
        | {"topic_id": TopicKeys(one).topic_id.hex(), "private": saved["private"] | {"secret_hex": one.hex()}}
        for one in ROOM_KEYS
    ]
    text = json.dumps({"version": 1, "topics": rooms}).encode()
    identity = json.dumps({"version": 1, "secret_key_hex": SEED.hex()}).encode()
    files = {
        "identity.json": identity,
        LIST: text,
        f"{LIST}.2.corrupt": text[:-9],
        f".{LIST}.7.sidecar-tmp": text,
    }
    with closing(Profile.open(tmp_path / "profile")) as profile:
        for name, data in (files | FOREIGN).items():
            profile.write(name, data)
    EnrolledTable(profile.path).add(ROW)
    return profile.path


@pytest.fixture
def sealed(plain):
    start(plain, KEY)
    return plain


def test_a_kill_at_any_step_of_the_first_start_loses_nothing(plain):
    copy = f"{LIST}.2.corrupt"
    before, date = files_of(plain), (plain / copy).stat().st_mtime_ns
    assert len(revealing(plain, *SECRETS)) == 5
    killed = moments(plain, lambda: start(plain, KEY))
    assert len(killed) > 15
    assert (plain / copy).stat().st_mtime_ns == date
    for folder in killed:
        assert (folder / "lock").is_dir() or not revealing(folder, MAGIC)
        with suppress(ProfileLocked):
            assert_whole(folder, None)
        assert_whole(folder, KEY)
        after = files_of(folder)
        assert revealing(folder, KEY, *SECRETS) == []
        assert unseal(KEY, copy, after[copy]) == before[copy]
        assert FOREIGN.items() <= after.items()


@pytest.mark.parametrize(
    "change",
    [
        lambda folder: None,
        lambda folder: shutil.rmtree(folder / "lock"),
        lambda folder: (folder / CHECK_FILE).unlink(),
        lambda folder: spoil(folder / CHECK_FILE, 0),
        lambda folder: spoil(folder / CHECK_FILE, 100, -1),
        lambda folder: (folder / CHECK_FILE).write_bytes(MAGIC + bytes(2 * BLOCK_BYTES)),
        lambda folder: (folder / "bans.json.corrupt").write_bytes(seal(OTHER_KEY, "bans.json", b"{}")),
    ],
    ids=["intact", "no lock", "no check", "bad first byte", "check lost", "check zeroed", "another's file"],
)
def test_only_the_right_key_opens_and_no_other_changes_a_byte(sealed, change):
    change(sealed)
    (sealed / ".left.sidecar-tmp").touch()
    before = files_of(sealed)
    for key, seed, reason in (None, None, "missing"), (None, SEED, "missing"), (OTHER_KEY, SEED, "wrong"):
        with pytest.raises(ProfileLocked) as raised:
            start(sealed, key, seed)
        assert raised.value.details == {"reason": reason, "data_dir": str(sealed)}
        assert files_of(sealed) == before
    assert_whole(sealed, KEY)
    assert (sealed / "lock").is_dir()


def test_the_lock_holds_from_the_start_that_seals_and_later_starts_write_nothing(plain):
    options = NodeOptions(data_dir=plain, storage_key=KEY, config=LOOPBACK)
    with closing(open_profile(options)) as profile:
        begin(options, profile)
        with pytest.raises(ProfileInUse) as raised:
            start(plain, KEY)
    assert raised.value.details == {"pid": os.getpid()}
    assert repr(KEY) not in repr((options, profile))
    before = files_of(plain)
    start(plain, KEY)
    assert files_of(plain) == before


def test_no_single_bad_byte_loses_anything(seed):
    text = Random(seed).randbytes(1500)
    data = seal(KEY, LIST, text)
    assert all(unseal(KEY, LIST, flipped(data, at)) == text for at in range(len(data)))
    assert unseal(KEY, LIST, data[:-1]) == unseal(KEY, LIST, data + b"\n") == text
    assert unseal(KEY, "topics.json", data) == data
    assert unseal(KEY, LIST, seal(KEY, LIST, b"")) == b""


def test_bad_bytes_do_not_add_up_over_several_starts(sealed):
    for at in 0, 100, -1:
        for name in "identity.json", LIST:
            spoil(sealed / name, at)
        assert_whole(sealed, KEY)


def test_worse_damage_costs_only_the_entries_that_it_hits(sealed):
    spoil(sealed / LIST, 100, 3 * BLOCK_BYTES)
    state = start(sealed, KEY)
    assert ROOMS - 4 <= len(state.topics) < ROOMS
    assert "only its intact entries" in state.opened.warnings[0]
    spoil(sealed / "identity.json", 100, -1)
    with pytest.raises(IdentityCorrupt):
        start(sealed, KEY)


@pytest.mark.skipif(sys.platform == "win32", reason="needs file modes and links")
def test_sealing_hides_no_exposed_key_and_follows_no_link(plain, tmp_path):
    (plain / "identity.json").chmod(0o644)
    with pytest.raises(IdentityCorrupt):
        start(plain, KEY)
    (plain / "identity.json").chmod(0o600)
    (plain / "bans.json.corrupt").symlink_to(plain / "notes.json")
    assert_whole(plain, KEY)
    assert (plain / "bans.json.corrupt").read_bytes() == b"{}"
    (plain / "lock").rename(tmp_path / "elsewhere")
    (plain / "lock").symlink_to(tmp_path / "elsewhere")
    with pytest.raises(StorageError):
        start(plain, KEY)


def test_files_that_cannot_be_sealed_are_named(plain):
    os.truncate(plain / f"{LIST}.2.corrupt", MAX_FILE_BYTES + 1)
    spoil(plain / "enrolled.sqlite", 0)
    named = [one.partition(" may not be sealed")[0] for one in start(plain, KEY).opened.warnings]
    assert named == [f"{LIST}.2.corrupt", "enrolled.sqlite"]
    assert night(plain, "roses", storage_key=KEY).is_damaged


@pytest.mark.parametrize("full_at", ["", LIST])
def test_a_full_disk_fails_the_start_rather_than_leave_keys_plain(plain, monkeypatch, full_at):
    def write(path, chunks, name, **options):
        if full_at in name:
            raise OSError(errno.ENOSPC, "No space left on device")
        write_private(path, chunks, name, **options)

    with monkeypatch.context() as patch:
        patch.setattr("kukuri_sidecar.node.storage.profile.write_private", write)
        with pytest.raises(StorageError, match="space"):
            start(plain, KEY)
    assert (plain / "lock").is_dir() == bool(full_at)
    assert_whole(plain, KEY)
    assert revealing(plain, *SECRETS) == []


def test_plain_copies_by_other_programs_are_named_and_left(plain):
    names = ["identity (conflicted copy).json", f"{LIST}.bak"]
    for name in names:
        shutil.copy(plain / LIST, plain / name)
    start(plain, KEY)
    shutil.copy(plain / LIST, plain / f"{LIST}.old")
    assert [one.split("'")[1] for one in start(plain, KEY).opened.warnings] == names


def test_a_copy_without_empty_files_keeps_the_lock_that_shuts_out_releases(sealed):
    assert (sealed / "lock/lock").stat().st_size


def test_a_partly_sealed_table_keeps_every_key(sealed):
    EnrolledTable(sealed).add(second := replace(ROW, group_id=b"b" * 32))
    start(sealed, KEY)
    assert (EnrolledTable(sealed, KEY).read("kept"), revealing(sealed, ACCESS_KEY)) == ([ROW, second], [])


def test_a_key_without_a_profile_has_no_effect():
    assert begin(NodeOptions(storage_key=KEY, config=LOOPBACK), None).opened.identity == "ephemeral"


def test_a_restore_names_a_file_that_is_too_large_to_seal(plain, tmp_path, monkeypatch):
    night(plain)
    monkeypatch.setattr("kukuri_sidecar.node.storage.sealing_pass.ROOM_BYTES", 1)
    for module in "rooms.backup.restoring", "node.storage.profile":
        monkeypatch.setattr(f"kukuri_sidecar.{module}.MAX_FILE_BYTES", (plain / LIST).stat().st_size - 1)
    warnings = restore(tmp_path / "backup", tmp_path / "new", None, quiet, storage_key=KEY)
    assert any(one.startswith(f"{LIST} may not be sealed") for one in warnings)
    assert (tmp_path / "new" / LIST).read_bytes() == (plain / LIST).read_bytes()


def test_an_old_sqlite_cannot_seal_a_keepers_table_and_says_so(plain, monkeypatch):
    monkeypatch.setattr(sqlite3, "Connection", object)
    assert "SQLite 3.36" in start(plain, KEY).opened.warnings[0]
    assert EnrolledTable(plain, KEY).read("kept") == [ROW]


def test_a_backup_needs_key_and_password_and_then_opens_without_the_key(sealed, tmp_path):
    for error, password, key in (
        (InvalidParams, None, KEY),
        (ProfileLocked, "x", None),
        (ProfileLocked, "x", OTHER_KEY),
    ):
        with pytest.raises(error):
            night(sealed, password, storage_key=key)
    assert os.listdir(tmp_path) == ["profile"]
    assert night(sealed, "roses", storage_key=KEY).warnings == []
    assert restore(tmp_path / "backup", tmp_path / "new", "roses", quiet) == []
    assert_whole(tmp_path / "new", None)
    (sealed / "enrolled.sqlite").write_bytes(b"")
    assert night(sealed, "roses", storage_key=KEY).is_damaged


@pytest.mark.parametrize("new_device", [False, True])
def test_a_restore_seals_a_members_keys_before_they_reach_the_disk(plain, tmp_path, new_device):
    night(plain)
    new, options = tmp_path / "new", {"new_device": new_device, "storage_key": KEY}
    steps = moments(new, lambda: restore(tmp_path / "backup", new, None, quiet, **options))
    assert (new / "lock").is_dir()
    assert not revealing(new, *SECRETS)
    state = start(new, KEY)
    assert (state.secret.seed != SEED, len(state.topics)) == (new_device, ROOMS)
    assert not any(revealing(one, SEED, ROOM_KEY, state.secret.seed) for one in steps)


def test_a_backup_fails_if_the_profile_is_sealed_meanwhile(plain, tmp_path):
    with pytest.raises(StorageError, match="sealed meanwhile"):
        night(plain, storage_key=KEY, report=lambda *_: (plain / CHECK_FILE).exists() or start(plain, KEY))
    assert os.listdir(tmp_path) == ["profile"]


def test_sealed_files_in_the_backup_of_a_release_need_their_key(sealed, tmp_path):
    data = (sealed / "identity.json").read_bytes()
    chunks = packed([Member("identity.json", len(data), [data])], summary(None, []))
    (tmp_path / "backup").write_bytes(b"".join(chunks))
    with pytest.raises(ProfileLocked):
        restore(tmp_path / "backup", tmp_path / "new", None, quiet, storage_key=OTHER_KEY)
    assert not (tmp_path / "new").exists()
    restore(tmp_path / "backup", tmp_path / "new", None, quiet, storage_key=KEY)
    assert start(tmp_path / "new", KEY).secret.seed == SEED


WITHOUT, ANOTHER, BESIDE = "without its usual key", "is not the key", "in plain"


@pytest.mark.parametrize(
    ("has_file", "key", "starts"),
    [
        (False, None, [(SEED,), (SEED,), (ROOM_KEY, ANOTHER), (ROOM_KEY,)]),
        (False, None, [(None, WITHOUT), (None,)]),
        (True, None, [(SEED, BESIDE), (None,)]),
        (True, None, [(ROOM_KEY, ANOTHER, BESIDE)]),
        (True, KEY, [(SEED,)]),
    ],
    ids=["another", "none, no note", "moved to the host", "not the file's", "sealed"],
)
def test_a_change_of_the_devices_key_is_warned_of(plain, has_file, key, starts):
    if not has_file:
        (plain / "identity.json").unlink()
    for seed, *wanted in starts:
        warnings = start(plain, key, seed).opened.warnings
        assert all(words in one for words, one in zip(wanted, warnings, strict=True))


@pytest.mark.parametrize("has_file", [False, True])
def test_a_profile_goes_without_the_hosts_key_only_once_its_note_is_deleted(plain, has_file):
    if not has_file:
        (plain / "identity.json").unlink()
    start(plain, None, ROOM_KEY)
    with pytest.raises(HostIdentity, match=r"delete host-key\.id"):
        start(plain, None, None)
    (plain / "host-key.id").unlink()
    assert start(plain, None, None).secret.seed != ROOM_KEY
