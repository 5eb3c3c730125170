"""A folder while it is downloaded, in a directory beside its target. Everything here blocks."""

from __future__ import annotations

import errno
import os
import stat
import sys
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path

from kukuri_sidecar.errors import FileExists
from kukuri_sidecar.node.storage.own_databases import refuse_database
from kukuri_sidecar.node.storage.profile import DIRECTORY_MODE, FILE_MODE, with_retries
from kukuri_sidecar.rooms.blobs.directory import PARTIAL_SUFFIX
from kukuri_sidecar.rooms.blobs.files import hash_of, naming, put_in_place, refuse_existing
from kukuri_sidecar.rooms.blobs.folders.folder import Listing, joined
from kukuri_sidecar.rooms.blobs.folders.scan import is_folder

_NEW = os.O_WRONLY | os.O_CREAT | os.O_EXCL | getattr(os, "O_BINARY", 0)  # This follows no link.


class Stage:
    """Holds the verified files under their names, and a partial file for each large one.

    The names of ``listing`` must have been checked.
    """

    def __init__(self, path: Path, listing: Listing, *, is_in_store: bool) -> None:
        self.path, self.files = path, path / "files"
        self.is_in_store = is_in_store
        self._listing = listing
        self._top = str(self.files)
        self._made: set[str] = set()
        self.is_resumed = os.path.lexists(path)
        # On Windows the files would keep the closed access list of this directory.
        path.mkdir(0o777 if sys.platform == "win32" else DIRECTORY_MODE, exist_ok=True)
        status = path.lstat()
        owners = [path.parent.stat().st_uid]
        if sys.platform != "win32":
            owners.append(os.geteuid())
        if not is_folder(status) or status.st_uid not in owners:  # The parent may be shared, as /tmp is.
            raise OSError(errno.EEXIST, "a link or another user's folder has the name of the partial folder")
        if not listing.is_one_file:
            self._make(self._top)

    def file_of(self, index: int) -> str:
        """Return the path of a file, whose folder then exists."""
        below = self._listing.below(index)
        for parent in _parents(below) if below.rpartition("/")[0] not in self._made else ():
            if parent not in self._made:
                self._make(joined(self._top, parent))
                self._made.add(parent)
        return joined(self._top, below)

    def partial_of(self, index: int) -> Path:
        """Return where a large file grows."""
        return self.path / f"{index}{PARTIAL_SUFFIX}"

    def size_if_complete(self, index: int) -> int | None:
        """Return the size of a file that an earlier call has left, and delete one that is false."""
        file = Path(self.file_of(index))
        with suppress(FileNotFoundError):
            status = file.lstat()
            if stat.S_ISREG(status.st_mode) and hash_of(file) == self._listing.hash_at(index):
                return status.st_size
            file.unlink()
        return None

    def create(self, index: int) -> int:
        """Return the descriptor of a new file. Two names that the file system takes for one are an error."""
        with naming(self._listing.name_at(index)):
            return os.open(self.file_of(index), _NEW, FILE_MODE if self.is_in_store else 0o666)

    def touch(self) -> None:
        """Keep the directory from expiring."""
        with suppress(OSError):
            os.utime(self.path)

    def put_in_place(self, target: Path, equal: Collection[int], *, overwrite: bool) -> None:
        """Give the folder its name, or move all but the ``equal`` files into the one with that name."""
        require_free(self._listing, target, overwrite=overwrite)
        if self._listing.is_one_file and not equal:
            put_in_place(self.files, target, overwrite=overwrite)
        elif not (overwrite and os.path.lexists(target)):
            with_retries(lambda: self.files.rename(target))
        else:
            for index in self._listing.indices:
                if index in equal:
                    continue
                file = Path(joined(str(target), self._listing.below(index)))
                with naming(self._listing.name_at(index)):
                    file.parent.mkdir(parents=True, exist_ok=True)
                    put_in_place(Path(self.file_of(index)), file, overwrite=True)

    def _make(self, path: str) -> None:
        try:
            os.mkdir(path, DIRECTORY_MODE if self.is_in_store else 0o777)
        except FileExistsError:
            if not is_folder(os.lstat(path)):
                raise


def require_free(listing: Listing, target: Path, *, overwrite: bool) -> None:
    """Raise FileExists unless the files can go to ``target`` without passing a link or replacing a folder."""
    refuse_database(target)
    if not overwrite:
        refuse_existing(target)
    for below in map(listing.below, listing.indices) if os.path.lexists(target) else ():
        for one in dict.fromkeys(("", *_parents(below), below)):
            try:
                status = os.lstat(joined(str(target), one))
            except FileNotFoundError:
                break
            if is_folder(status) == (one == below):
                raise FileExists("a link, file or folder is in the way at this path: choose another")


def _parents(below: str) -> Iterator[str]:
    """Yield the subfolders that lead to a file, from the top."""
    at = -1
    while (at := below.find("/", at + 1)) >= 0:
        yield below[:at]
