"""The folder of the store, in which an application may keep files of its own. Everything here blocks."""

from __future__ import annotations

import logging
import os
import shutil
import sys
import tempfile
from collections.abc import Container, Iterator, Mapping
from contextlib import suppress
from pathlib import Path

import msgspec

from kukuri_sidecar.node.storage.profile import DIRECTORY_MODE, FILE_MODE, backup_path, with_retries
from kukuri_sidecar.rooms.blobs import aliases
from kukuri_sidecar.rooms.blobs.long_paths import extended
from kukuri_sidecar.rooms.blobs.ownership import (
    BLOB_NAME,
    PARTIAL_NAME,
    SCRATCH_NAME,
    fits_its_name,
    is_plain,
)
from kukuri_sidecar.rooms.blobs.records import Held, Stored, Unfinished
from kukuri_sidecar.wire.bao import GROUP_BYTES
from kukuri_sidecar.wire.ids import BlobHash

DATA_SUFFIX, TREE_SUFFIX, PARTIAL_SUFFIX = ".data", ".tree", ".part"
PARTIALS = "partials.json"
FOLDERS = "folders-1"
_DATA_NAME_CHARS = 70  # of `/<hash>.data`
_HEX_CHARS = 64
_READ_BYTES = 4_096


_log = logging.getLogger(__name__)


class Directory:
    """Replaces and deletes only files that the store has made. Without a ``folder`` it is temporary."""

    def __init__(self, folder: Path | None, held: Mapping[BlobHash, Held]) -> None:
        self._folder = folder and Path(extended(folder, _DATA_NAME_CHARS))
        self.is_temporary = folder is None
        self._held = held

    def read_records(self) -> Iterator[tuple[BlobHash, Held]]:
        """Yield the records of blobs, in the order of their hashes."""
        # A Path for each of thousands of files would cost more than reading them.
        names = (one.name for one in _entries(self._folder) if one.name.endswith(".json") and _is_file(one))
        hashes = (BlobHash(bytes.fromhex(name[:_HEX_CHARS])) for name in names if BLOB_NAME.fullmatch(name))
        folder = f"{self._folder}{os.sep}"
        for blob_hash in sorted(hashes):
            try:
                held = _read_held(f"{folder}{blob_hash.hex()}.json")
            except (OSError, msgspec.DecodeError) as exc:
                _ignore(exc)
                continue
            yield blob_hash, held

    def read_partials(self) -> dict[str, Unfinished]:
        """Return the records of partial files by their path."""
        try:
            if self._folder and (file := self._folder / PARTIALS).is_file():
                return _read_partials(file)
        except (OSError, msgspec.DecodeError) as exc:
            _ignore(exc)
        return {}

    def tidy(self) -> None:
        """Delete what a crash has left without a record, and close the rest to others."""
        if (folder := self._folder) is None:
            return
        names = {one.name for one in _entries(folder) if not self._is_in_order(one)}
        with suppress(OSError):
            found = aliases.all_in(folder, self._is_sound_copy)
            aliases.delete([one for one in found if not self._has_record(one)])
            for alias in found:
                self._cut_link(alias)
        for file in map(folder.joinpath, sorted(names)):
            with suppress(OSError):  # Some file systems have no modes, and the next load tries again.
                if not (is_plain(file) and self._is_ours(file)):
                    continue
                # A record that cannot be read is among the names, and keeps its data.
                has_record = file.suffix == ".json" or self._holds(file.name) or f"{file.stem}.json" in names
                if has_record or PARTIAL_NAME.fullmatch(file.name):
                    if file.stat().st_mode & 0o077:
                        file.chmod(FILE_MODE)
                else:
                    file.unlink()

    def erase_plain(self, kept: Container[str] = ()) -> None:
        """Delete the plain copies of all private files, except those whose names are ``kept``."""
        private = {one.hex() for one, held in self._held.items() if held.is_encrypted}
        if private and self._folder:
            with suppress(OSError):
                copies = aliases.all_in(self._folder, lambda one: one.name[:_HEX_CHARS] not in private)
                aliases.delete(one for one in copies if one.name not in kept)

    def hand_on(self) -> Path | None:
        """Return a temporary folder, if there is one yet, which ``close`` then leaves to its next owner."""
        self.is_temporary = False
        return self._folder

    def adopt(self, folder: Path) -> None:
        """Use the temporary folder that another store has handed on. Call it before reading."""
        self._folder = folder

    def close(self) -> None:
        """Delete a temporary store, except for files that the host has put there."""
        if self.is_temporary and self._folder:
            with suppress(OSError):
                aliases.delete(aliases.all_in(self._folder))
                for file in sorted(self._folder.iterdir()):
                    with suppress(OSError):
                        if self._is_ours(file):
                            file.unlink()
                self._folder.rmdir()

    def file(self, name: str) -> Path:
        """Return a path in the store, whose folder then exists."""
        if self._folder is None:
            self._folder = Path(tempfile.mkdtemp(prefix="kukuri-blobs-"))
        elif not self._folder.exists():
            self._folder.mkdir(DIRECTORY_MODE)
        return self._folder / name

    def scratch(self) -> Path:
        """Return a new, empty file in the store, which is renamed or deleted later."""
        path = self.file(f"{os.urandom(8).hex()}.new")
        path.touch(FILE_MODE, exist_ok=False)
        return path

    def make_way(self, name: str) -> Path:
        """Return a path in the store that may be replaced. A damaged or foreign file there is moved aside."""
        file = self.file(name)
        if os.path.lexists(file) and not self._is_ours(file):
            backup = backup_path(file)
            with_retries(lambda: file.rename(backup))
            _log.warning("a damaged or foreign file in the blob store is kept as *%s", backup.suffix)
        return file

    def take(self, source: Path, name: str, *, is_ours: bool = False) -> None:
        """Move a file into the store, also from another disk."""
        scratch = self.scratch()
        try:
            try:
                source.replace(scratch)
            except OSError:  # `shutil.move` would also copy the mode, which exFAT refuses.
                shutil.copyfile(source, scratch)
            with suppress(OSError):  # An older sidecar may have begun the download.
                scratch.chmod(FILE_MODE)
            self._replace(scratch, name, is_ours)
        finally:
            scratch.unlink(missing_ok=True)

    def alias(self, name: str) -> Path:
        """Return the path for a copy that the host gets, whose folder then exists."""
        if not aliases.is_home(home := self.file(aliases.SUBFOLDER)):
            self.make_way(home.name).mkdir(DIRECTORY_MODE)
        return home / name

    def delete(self, blob_hash: BlobHash, held: Held) -> None:
        """Delete the files of a blob whose record is gone."""
        with suppress(OSError):
            aliases.delete(aliases.of(self.file(blob_hash.hex() + DATA_SUFFIX)))
        for suffix in _stored_suffixes(held):
            with suppress(OSError):  # Windows keeps a file that is being served; the next load deletes it.
                self.file(blob_hash.hex() + suffix).unlink()
        with suppress(OSError):
            if (tree := self.file(blob_hash.hex() + TREE_SUFFIX)).exists() and self._is_ours(tree):
                tree.unlink()

    def write(self, name: str, data: bytes, *, is_ours: bool = False) -> None:
        """Replace a file of the store atomically. ``is_ours`` if the caller knows that of the old one."""
        scratch = self.scratch()
        try:
            scratch.write_bytes(data)
            self._replace(scratch, name, is_ours)
        finally:
            scratch.unlink(missing_ok=True)

    def subfolder(self, name: str) -> Path | None:
        """Return a folder in the store, if it exists."""
        return self._folder / name if self._folder and (self._folder / name).is_dir() else None

    def _holds(self, name: str) -> bool:
        """Return whether a name begins with the hash of a blob whose record we have."""
        try:
            return bytes.fromhex(name[:_HEX_CHARS]) in self._held
        except ValueError:
            return False

    def _is_in_order(self, entry: os.DirEntry[str]) -> bool:
        """Return whether a file has a record and is closed to others. Windows has no such modes."""
        try:
            return self._holds(entry.name) and (
                sys.platform == "win32" or not entry.stat(follow_symlinks=False).st_mode & 0o077
            )
        except OSError:
            return False

    def _is_sound_copy(self, entry: os.DirEntry[str]) -> bool:
        """Return whether a copy has a record and is no hard link."""
        if not self._holds(entry.name) or entry.name.endswith(aliases.OF_FOLDER):
            return False
        try:
            return os.lstat(entry).st_nlink == 1  # On Windows, the entry does not know its links.
        except OSError:
            return False

    def _has_record(self, alias: Path) -> bool:
        is_folder = alias.suffix == f".{aliases.OF_FOLDER}"
        return self.file(f"{FOLDERS}/{alias.stem}.folder" if is_folder else f"{alias.stem}.json").exists()

    def _cut_link(self, alias: Path) -> None:
        """Replace a hard link to the data, as versions up to 0.4.0 have handed out, by a copy."""
        with suppress(OSError):
            if alias.samefile(data := self.file(alias.stem + DATA_SUFFIX)):
                alias.unlink()
                scratch = self.scratch()
                try:
                    aliases.finish(shutil.copyfile(data, scratch), data)
                    scratch.replace(alias)
                finally:
                    scratch.unlink(missing_ok=True)

    def _replace(self, scratch: Path, name: str, is_ours: bool) -> None:
        if not self.is_temporary:
            with scratch.open("r+b") as file:
                os.fsync(file.fileno())
            if sys.platform == "win32":
                from kukuri_sidecar.node.storage.windows import close_to_others

                with suppress(OSError):  # Some file systems have no access lists.
                    close_to_others(scratch)
        target = self.file(name) if is_ours else self.make_way(name)
        with_retries(lambda: scratch.replace(target))

    def _is_ours(self, file: Path) -> bool:
        """Return whether the store has made a file. Its name is not enough: a record or its content tells."""
        name = file.name
        if SCRATCH_NAME.fullmatch(name) or PARTIAL_NAME.fullmatch(name):
            return is_plain(file)
        if name == PARTIALS:
            try:
                return file.is_file() and _read_partials(file) is not None
            except msgspec.DecodeError:
                return False
        if not BLOB_NAME.fullmatch(name):
            return False
        held = self._held.get(BlobHash.from_hex(file.stem))
        if file.suffix == ".json":
            return held is not None
        if held and file.suffix in _stored_suffixes(held):
            return True
        is_the_hosts = held is not None and file.suffix == ".data"
        return not is_the_hosts and is_plain(file) and fits_its_name(file)


def _stored_suffixes(held: Held) -> list[str]:
    """Return the files that a record proves to be ours. A blob of one group need not have a tree."""
    return [*([] if held.path else [".data"]), *([TREE_SUFFIX] if held.size > GROUP_BYTES else [])]


def _entries(folder: Path | None) -> Iterator[os.DirEntry[str]]:
    if folder and folder.exists():
        with os.scandir(folder) as entries:
            yield from entries


def _is_file(entry: os.DirEntry[str]) -> bool:
    try:
        return entry.is_file()
    except OSError as exc:
        _ignore(exc)
        return False


def _ignore(exc: Exception) -> None:
    _log.warning("a file of the blob store is ignored: %s", type(exc).__name__)


def _read_held(path: str) -> Held:
    file, data = os.open(path, os.O_RDONLY | getattr(os, "O_BINARY", 0)), b""
    try:
        while more := os.read(file, _READ_BYTES + len(data)):
            data += more
    finally:
        os.close(file)
    return msgspec.json.decode(data, type=Stored).held()


def _read_partials(file: Path) -> dict[str, Unfinished]:
    return msgspec.json.decode(file.read_bytes(), type=dict[str, Unfinished])
