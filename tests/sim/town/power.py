"""A power cut, after which a profile's stores of files have only what was flushed, under flushed names.

The index of files loses its log, which only a checkpoint flushes. ``tests/disk`` cuts the other databases.
"""

import os
import shutil
import stat
from contextlib import ExitStack
from pathlib import Path
from tempfile import mkdtemp
from unittest.mock import patch

from kukuri_sidecar.rooms.room_files.constants import INDEX_FILE, SEALED_FOLDER

STORES = ("blobs", SEALED_FOLDER)


class Power(ExitStack):
    """Watches the flushes while it is entered."""

    def __enter__(self):
        self._stamps, self._names = {}, {}  # of files and of folders, by inode
        self.enter_context(patch("os.fsync", self._note))
        return self

    def _note(self, file):
        """Take a descriptor or a path."""
        if stat.S_ISDIR((status := os.stat(file)).st_mode):
            self._names[status.st_ino] = set(os.listdir(file))
        else:
            self._stamps[status.st_ino] = status.st_size, status.st_mtime_ns

    def copy(self, profile, target):
        """Copy what a cut at this instant would leave."""
        shutil.copytree(
            profile, target, ignore=lambda folder, names: self._lost(profile, Path(folder), names)
        )

    async def cut(self, laptop):
        self.copy(laptop._profile, left := Path(mkdtemp(dir=laptop._profile.parent)) / "profile")
        await laptop.kill()
        laptop._profile = left
        for path in (left, *left.rglob("*")):
            self._note(path)

    def _lost(self, profile, folder, names):
        if folder == profile:
            return [
                f"{INDEX_FILE}-wal",
                f"{INDEX_FILE}-shm",
                *self._unflushed(folder, set(STORES) & set(names)),
            ]
        return self._unflushed(folder, names) if folder.relative_to(profile).parts[0] in STORES else []

    def _unflushed(self, folder, names):
        def is_flushed(name):
            status = (folder / name).stat()
            is_whole = stat.S_ISDIR(status.st_mode) or self._stamps.get(status.st_ino) == (
                status.st_size,
                status.st_mtime_ns,
            )
            return is_whole and name in self._names.get(folder.stat().st_ino, ())

        return [name for name in names if not is_flushed(name)]
