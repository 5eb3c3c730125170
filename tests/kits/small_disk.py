"""A laptop of the town whose disk has little space, or none."""

import errno
import os
import shutil
from contextlib import contextmanager
from types import SimpleNamespace
from unittest.mock import patch

from sim.town.loop import RUNNING

TOTAL_BYTES, RESERVE_BYTES = 100 << 30, 1 << 30


@contextmanager
def small_disk(laptop, free, *others):
    """Yield a disk with ``free`` bytes, of which what comes into the store or the ``others`` takes.

    Without any, a flush fails. ``reported`` replaces the figure, as under a quota. ``looks`` counts them.
    """
    folders, usage, fsync = (laptop._profile / "blobs", *others), shutil.disk_usage, os.fsync

    def taken():
        return sum(one.stat().st_size for folder in folders for one in folder.rglob("*") if one.is_file())

    def left():
        return max(0, disk.free - taken() + before)

    def is_its_turn():
        return getattr(RUNNING.get(), "laptop", None) is laptop

    def report(path):
        real = usage(path)
        if not is_its_turn():
            return real
        disk.looks += 1
        return real._replace(total=TOTAL_BYTES, free=disk.reported or left())

    def flush(descriptor):
        if is_its_turn() and not left():
            raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
        fsync(descriptor)

    disk, before = SimpleNamespace(free=free, reported=None, looks=0), taken()
    with patch("shutil.disk_usage", report), patch("os.fsync", flush):
        yield disk
