"""Makes a profile of a backup, in a new or empty folder."""

from __future__ import annotations

import errno
import os
import shutil
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import BinaryIO

from kukuri_sidecar.errors import BackupDamaged, FileError, FileExists, ProfileLocked
from kukuri_sidecar.node.profile_mark import MARK_FILE
from kukuri_sidecar.node.storage.format import FORMAT_FILE
from kukuri_sidecar.node.storage.identity import IDENTITY_FILE
from kukuri_sidecar.node.storage.keeper_limits import save_limit
from kukuri_sidecar.node.storage.own_databases import refuse_database
from kukuri_sidecar.node.storage.profile import (
    DIRECTORY_MODE,
    LOCK_FILE,
    MAX_FILE_BYTES,
    RESTORING,
    Profile,
    lock_path,
    rename_durably,
    write_private,
)
from kukuri_sidecar.node.storage.sealing import CHECK_FILE, covers, fitting_key, seal
from kukuri_sidecar.node.storage.sealing_pass import seal_profile
from kukuri_sidecar.notes import Note
from kukuri_sidecar.rooms.backup.archive import Member, unpacked
from kukuri_sidecar.rooms.backup.contents import INDEX_NAME, NO_IDENTITY, Report, deep, fits_system
from kukuri_sidecar.rooms.backup.encryption import DAMAGED, decrypted
from kukuri_sidecar.rooms.backup.new_device import settle_device
from kukuri_sidecar.rooms.backup.summary import judge_index_again
from kukuri_sidecar.rooms.blobs.files import require_space, typed_errors

WAS_DAMAGED = Note(
    "backup_of_damaged_profile",
    "the profile was damaged when this backup was made: look for one with `.kept-` in its name",
)
SKIPPED = Note(
    "files_skipped",
    "files of stored folders that are left out, as this system refuses their names: {}, such as {!r}",
    "count",
    "name",
)
UNSEALED = Note("file_unsealed", "{}")
_REFUSED_NAME = (errno.EINVAL, errno.EILSEQ, errno.ENAMETOOLONG)
_IGNORED = {
    FORMAT_FILE,
    LOCK_FILE,
    MARK_FILE,
    RESTORING,
    ".DS_Store",
    "desktop.ini",
    "Thumbs.db",
    "lost+found",
}


def restore(
    path: Path,
    folder: Path,
    password: str | None,
    report: Report,
    *,
    new_device: bool = False,
    storage_key: bytes | None = None,
) -> list[Note]:
    """Return warnings. After a failure, the folder is as it was."""
    with typed_errors("restore"), ExitStack() as undo:
        path, folder = deep(path), deep(folder)
        if not path.is_file():
            raise FileError("there is no backup at this path", operation="restore", reason="not a file")
        refuse_database(path)
        _require_empty(folder)
        for new in [one for one in (*reversed(folder.parents), folder) if not one.exists()]:
            undo.callback(_remove_if_empty, new)
        profile = Profile.open(folder, to_restore=True)
        undo.callback(_remove_if_empty, folder / LOCK_FILE)
        undo.callback(lambda: lock_path(folder).unlink(missing_ok=True))
        undo.callback(profile.close)
        _require_empty(folder)  # An application may have been faster.
        _remove(staging := folder / RESTORING)
        undo.callback(_remove, staging)
        require_space(folder, size := path.stat().st_size)
        staging.mkdir(DIRECTORY_MODE)
        with path.open("rb") as file:
            warnings = _unpack(_reported(file, password, size, report), staging, storage_key)
        # The `backup` command of a release takes no lock, and copies sealed files as they are.
        try:
            fitting_key(staging, storage_key)
        except ProfileLocked as exc:
            del exc.details["data_dir"]  # It is the backup that is locked, and not a folder.
            raise
        report(size, size)
        notices = settle_device(staging, is_new=new_device, storage_key=storage_key)
        for name in os.listdir(staging):
            undo.callback(_remove, folder / name)
            rename_durably(staging / name, folder / name)
        if storage_key:
            undo.callback(_remove, folder / CHECK_FILE)
            warnings += [UNSEALED.of(shown=[one]) for one in seal_profile(profile, storage_key)]
        staging.rmdir()
        undo.pop_all()
        profile.note_format()
        profile.close()
    return warnings + (notices if (folder / IDENTITY_FILE).exists() else [NO_IDENTITY])


def _require_empty(folder: Path) -> None:
    if folder.exists() and not _IGNORED.issuperset(os.listdir(folder)):
        raise FileExists("the folder is not empty, and a restore replaces nothing: name a new or empty one")


def _reported(file: BinaryIO, password: str | None, size: int, report: Report) -> Iterator[bytes]:
    for chunk in decrypted(file, password):
        report(min(file.tell(), size - 1), size)
        yield chunk


def _unpack(chunks: Iterator[bytes], folder: Path, key: bytes | None) -> list[Note]:
    (summary, members), skipped, example = unpacked(chunks), 0, ""
    for member in members:
        if not (fits_system(member.name) and _create(_sealed(member, key), folder)):
            skipped, example = skipped + 1, member.name.partition(".files/")[2]
            for _ in member.chunks:
                pass
    if summary:
        judge_index_again(summary, folder / INDEX_NAME)
    if summary and (limits := summary.keeper_limits):
        save_limit(folder, "files", limits.files)
        save_limit(folder, "expire", limits.expire)
    warnings = [WAS_DAMAGED] if summary and summary.damaged else []
    return warnings + [SKIPPED.of(skipped, example)] * bool(skipped)


def _sealed(member: Member, key: bytes | None) -> Member:
    """Seal a file before it reaches the disk, unless it is too large for any sidecar to read."""
    if not (key and covers(member.name)) or member.size > MAX_FILE_BYTES:
        return member
    data = seal(key, member.name, b"".join(member.chunks))
    return Member(member.name, len(data), iter([data]))


def _create(member: Member, folder: Path) -> bool:
    """Return False if the disk refuses the name of a stored folder's file, as exFAT does on any system."""
    try:
        for parent in reversed(Path(member.name).parents):
            (folder / parent).mkdir(DIRECTORY_MODE, exist_ok=True)
        write_private(folder / member.name, member.chunks)
    except FileExistsError:
        raise BackupDamaged(DAMAGED) from None
    except OSError as exc:
        if exc.errno in _REFUSED_NAME and exc.filename and ".files/" in member.name:
            return False
        raise
    return True


def _remove(path: Path) -> None:
    shutil.rmtree(path, ignore_errors=True)
    with suppress(OSError):
        path.unlink()


def _remove_if_empty(folder: Path) -> None:
    with suppress(OSError):
        folder.rmdir()
