"""Puts written data on the disk itself, and keys and databases also past the drive's cache."""

from __future__ import annotations

import errno
import os
import sys

UNFINISHED_BACKUP = ".backup-"
# The beginnings of the names of files with keys. The others are written too often to empty the drive's cache.
_KEY_FILES = (
    "identity.json",
    "topics.json",
    "private-topics.json",
    "groups.json",
    "group-",
    UNFINISHED_BACKUP,
)
_UNSUPPORTED = (errno.ENOTSUP, errno.EOPNOTSUPP, errno.EINVAL, errno.ENOTTY, errno.ENOSYS)


def sync(fd: int, name: str) -> None:
    """Flush ``fd``, which is the profile's file ``name`` or the folder that lists it. Raises OSError."""
    if sys.platform == "darwin" and (name.startswith(_KEY_FILES) or name.endswith("-wal")):
        import fcntl

        try:
            # The fsync of macOS leaves data in the drive's cache, where a power failure loses it.
            fcntl.fcntl(fd, fcntl.F_FULLFSYNC)
            return
        except OSError as exc:
            if exc.errno not in _UNSUPPORTED:  # Network file systems, for one, refuse it.
                raise
    os.fsync(fd)
