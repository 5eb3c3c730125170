"""Differences on Windows: access control lists instead of modes, and open files that cannot be replaced."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage import windows
from kukuri_sidecar.node.storage.identity import IDENTITY_FILE, from_profile
from kukuri_sidecar.node.storage.profile import PATIENCE_S, Profile

if sys.platform != "win32":
    pytest.skip("access lists of Windows", allow_module_level=True)

import ctypes
from ctypes import byref, wintypes

OWNER_AND_LIST = 5  # winnt.h: OWNER_SECURITY_INFORMATION, DACL_SECURITY_INFORMATION


@pytest.fixture
def profile(tmp_path: Path) -> Iterator[Profile]:
    opened = Profile.open(tmp_path / "profile")
    yield opened
    opened.close()


def who_may_open(path: Path) -> tuple[str, set[str]]:
    """Return the owner and every account in the access control list."""
    advapi32, size, text = ctypes.WinDLL("advapi32"), wintypes.DWORD(), wintypes.LPWSTR()
    descriptor = ctypes.create_string_buffer(4096)
    assert advapi32.GetFileSecurityW(str(path), OWNER_AND_LIST, descriptor, len(descriptor), byref(size))
    assert advapi32.ConvertSecurityDescriptorToStringSecurityDescriptorW(
        descriptor, 1, OWNER_AND_LIST, byref(text), None
    )
    owner, _, entries = (text.value or "").removeprefix("O:").partition("D:")
    return owner, {entry.rpartition(";")[2] for entry in entries.partition("(")[2].rstrip(")").split(")(")}


def test_a_key_is_for_its_owner_only(profile: Profile) -> None:
    (profile.path / "other").write_bytes(b"")
    assert len(who_may_open(profile.path / "other")[1] - {"SY"}) > 1, "else this shows nothing"
    from_profile(profile)
    owner, named = who_may_open(profile.path / IDENTITY_FILE)
    assert named - {"SY"} == {owner}  # Wine adds the system account
    assert from_profile(profile)[1] == "loaded"


def test_a_disk_without_access_lists_will_do(profile: Profile, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(path: Path) -> None:
        raise OSError(22, "Incorrect function", str(path), 1)  # as on FAT

    monkeypatch.setattr(windows, "close_to_others", refuse)
    secret, _ = from_profile(profile)
    assert from_profile(profile)[0].seed == secret.seed


def test_a_file_that_is_never_given_free_is_an_error_after_a_second(profile: Profile) -> None:
    profile.write("file", b"old")
    with (profile.path / "file").open("rb"):
        began = time.perf_counter()
        with pytest.raises(StorageError):
            profile.write("file", b"new")
        assert time.perf_counter() - began >= PATIENCE_S
    assert profile.read("file") == b"old"
    profile.write("file", b"new")


@pytest.mark.parametrize("name", ["a?b", "a*b", "a<b", 'a"b', "a|b", "x" * 300, "a\0b", "file/below"])
def test_a_folder_that_windows_forbids_is_a_storage_error(tmp_path: Path, name: str) -> None:
    (tmp_path / "file").write_bytes(b"")
    with pytest.raises(StorageError) as caught:
        Profile.open(tmp_path / name)
    assert caught.value.details == {"operation": "open"}
