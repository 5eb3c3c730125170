"""How much of a disk kept files may take, so that history and state still have room."""

from __future__ import annotations

import os
import shutil
import tempfile
from math import inf
from pathlib import Path
from typing import NamedTuple

RESERVE_BYTES = 1 << 30  # the default size of one history for ever
RESERVE_DIVISOR = 4  # A small disk reserves this fraction instead.
SMALL_DIVISOR = 32  # All fetches of files below this fraction of the reserve take a quarter of it.
PROBE_BYTES = 4_096  # One block: some file systems keep a smaller file in its inode.


class Space(NamedTuple):
    """The free bytes of a disk, and how many of them whole files leave alone."""

    free: float = inf
    reserve: int = 0

    def shortage(self, size: int) -> float:
        """Return the bytes that must make way for a file.

        It is at most twice the size, so that another program that fills the disk does not empty a keeper.
        """
        return min(size + self.reserve - self.free, 2 * size)

    def can_receive(self, size: int, promised: int) -> bool:
        """Return whether a file can arrive before others make way, for which it borrows half the reserve."""
        is_small = size <= self.reserve // SMALL_DIVISOR
        return size + (0 if is_small else promised) <= self.free - self.reserve // 2

    def free_for_retry(self, size: int, *, is_writable: bool) -> float:
        """Return how much must be free before a file that has found the disk full is worth another try.

        A disk that seems to have room already must gain more, or the file would be fetched again and again.
        """
        return self.free + size if is_writable and self.can_receive(size, 0) else size + self.reserve // 2


UNLIMITED = Space()


def space_at(path: Path, present: int) -> Space:
    """Return the space as it was before ``present`` bytes of a file had been written. This blocks."""
    try:
        total, _, free = shutil.disk_usage(_existing(path))
    except (OSError, StopIteration):
        return UNLIMITED
    # Some network and FUSE file systems always report 0, and on a full disk the write fails by itself.
    return Space(free + present, min(RESERVE_BYTES, total // RESERVE_DIVISOR)) if free else UNLIMITED


def can_write(path: Path) -> bool:
    """Return whether a disk takes a block, which its free space does not tell under a quota. This blocks."""
    try:
        with tempfile.TemporaryFile(dir=_existing(path), buffering=0) as file:
            file.write(os.urandom(PROBE_BYTES))
            os.fsync(file.fileno())
    except (OSError, StopIteration):
        return False
    return True


def _existing(path: Path) -> Path:
    return next(one for one in (path, *path.parents) if one.exists())
