"""Keys pass the drive's cache on macOS. Linux has no F_FULLFSYNC, so these tests watch the system calls."""

import errno
import os
import stat
from types import SimpleNamespace

import pytest

from kukuri_sidecar.errors import FileError, StorageError
from kukuri_sidecar.node.storage import durable
from kukuri_sidecar.node.storage.identity import IDENTITY_FILE
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.rooms.backup.writing import back_up
from kukuri_sidecar.rooms.groups.log_file import LogFile
from kukuri_sidecar.rooms.groups.names import log_name
from kukuri_sidecar.rooms.persistence.memory import GROUPS_FILE, PEERS_FILE, PRIVATE_TOPICS_FILE, TOPICS_FILE

fcntl = pytest.importorskip("fcntl")

F_FULLFSYNC = 51  # sys/fcntl.h of macOS


@pytest.fixture
def mac(tmp_path, monkeypatch):
    """Yield a profile and the flushes that succeed; F_FULLFSYNC fails with ``error`` if that is set."""
    mac = SimpleNamespace(profile=Profile.open(tmp_path), flushes=[], error=0)

    def note(how, fd):
        mac.flushes.append(f"{how} {'folder' if stat.S_ISDIR(os.fstat(fd).st_mode) else 'file'}")

    def control(fd, command):
        assert command == F_FULLFSYNC
        if mac.error:
            raise OSError(mac.error, os.strerror(mac.error))
        note("full", fd)

    monkeypatch.setattr(durable, "sys", SimpleNamespace(platform="darwin"))
    monkeypatch.setattr(fcntl, "F_FULLFSYNC", F_FULLFSYNC, raising=False)
    monkeypatch.setattr(fcntl, "fcntl", control)
    monkeypatch.setattr(os, "fsync", lambda fd: note("plain", fd))
    yield mac
    mac.profile.close()


@pytest.mark.parametrize("name", [IDENTITY_FILE, TOPICS_FILE, PRIVATE_TOPICS_FILE, GROUPS_FILE])
def test_a_key_and_its_name_pass_the_cache(mac, name):
    mac.profile.write(name, b"key")
    assert mac.flushes == ["full file", "full folder"]


def test_so_does_each_record_of_a_group(mac):
    assert LogFile(mac.profile, log_name(bytes(32))).append([b"record"]) is None
    assert mac.flushes == ["full file", "full folder", "full file"]


def test_other_files_do_not_wait_for_that(mac):
    mac.profile.write(PEERS_FILE, b"peers")
    assert mac.flushes == ["plain file", "plain folder"]


@pytest.mark.parametrize("error", [errno.ENOTSUP, errno.EINVAL, errno.ENOTTY])
def test_a_file_system_that_refuses_it_gets_fsync(mac, error):
    mac.error = error
    mac.profile.write(IDENTITY_FILE, b"key")
    assert mac.flushes == ["plain file", "plain folder"]


def test_a_failing_disk_is_no_refusal(mac):
    mac.error = errno.EIO
    with pytest.raises(StorageError):
        mac.profile.write(IDENTITY_FILE, b"key")


def test_a_backup_passes_the_cache_before_it_replaces_another(mac, tmp_path):
    (tmp_path / PEERS_FILE).write_text("{}")
    back_up(
        tmp_path,
        backup := tmp_path / "backup",
        None,
        lambda *_: None,
        files=False,
        overwrite=True,
        unencrypted=True,
    )
    assert mac.flushes == ["full file", "full folder"]
    before, mac.error = backup.stat().st_ino, errno.EIO
    with pytest.raises(FileError):
        back_up(tmp_path, backup, None, lambda *_: None, files=False, overwrite=True, unencrypted=True)
    assert backup.stat().st_ino == before
