"""How much of a disk kept files may take, so that history and state still have room."""

from __future__ import annotations

import shutil
from math import inf
from pathlib import Path
from typing import NamedTuple

RESERVE_BYTES = 1 << 30  # the default size of one history for ever
RESERVE_DIVISOR = 4  # A small disk reserves this fraction instead.
SMALL_DIVISOR = 32  # All fetches of files below this fraction of the reserve take a quarter of it.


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


UNLIMITED = Space()


def space_at(path: Path, present: int) -> Space:
    """Return the space as it was before ``present`` bytes of a file had been written. This blocks."""
    try:
        total, _, free = shutil.disk_usage(next(one for one in (path, *path.parents) if one.exists()))
    except (OSError, StopIteration):
        return UNLIMITED
    # Some network and FUSE file systems always report 0, and on a full disk the write fails by itself.
    return Space(free + present, min(RESERVE_BYTES, total // RESERVE_DIVISOR)) if free else UNLIMITED
