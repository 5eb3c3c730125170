"""The unfinished files of a backup. A lock file beside each tells whether it is still in use."""

from __future__ import annotations

import os
import re
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from kukuri_sidecar.node.storage.durable import UNFINISHED_BACKUP
from kukuri_sidecar.node.storage.profile import FILE_MODE, TEMPORARY_SUFFIX

# 0.3.0 makes no lock file and some disks have no locks, so there only a file's age tells.
ABANDONED_S = 24 * 3600
_LOCK_SUFFIX = f".lock{TEMPORARY_SUFFIX}"
_NAME = re.compile(rf"({re.escape(UNFINISHED_BACKUP)}[0-9a-f]{{16}})(\.lock)?{re.escape(TEMPORARY_SUFFIX)}")


@contextmanager
def temporary(folder: Path) -> Iterator[Path]:
    """Yield an unused path, whose file is deleted at the end."""
    path, lock = _pair(folder, UNFINISHED_BACKUP + os.urandom(8).hex())
    with ExitStack() as stack:
        fd = os.open(lock, os.O_RDWR | os.O_CREAT | os.O_EXCL, FILE_MODE)
        stack.callback(_delete, lock)
        stack.callback(os.close, fd)
        stack.callback(_delete, path)
        with suppress(OSError):
            _lock(fd)
        yield path


def remove_abandoned(folder: Path) -> None:
    """Delete what killed backups have left in a folder, as far as we may."""
    with suppress(OSError):
        for stem in sorted({found[1] for found in map(_NAME.fullmatch, os.listdir(folder)) if found}):
            path, lock = _pair(folder, stem)
            with suppress(OSError):
                if _is_abandoned(path, lock):
                    _delete(path)
                    _delete(lock)


def _is_abandoned(path: Path, lock: Path) -> bool:
    try:
        if sys.platform == "win32":
            lock.unlink()  # Windows refuses this while the file is open.
        else:
            with open(os.open(lock, os.O_RDWR | os.O_NOFOLLOW | os.O_NONBLOCK), "rb") as file:
                _lock(file.fileno())
    except (BlockingIOError, PermissionError):
        return False
    except OSError:
        return time.time() - (path if path.exists() else lock).lstat().st_mtime >= ABANDONED_S
    return True


def _lock(fd: int) -> None:
    if sys.platform != "win32":
        import fcntl

        fcntl.flock(fd, fcntl.LOCK_EX | fcntl.LOCK_NB)


def _pair(folder: Path, stem: str) -> tuple[Path, Path]:
    return folder / (stem + TEMPORARY_SUFFIX), folder / (stem + _LOCK_SUFFIX)


def _delete(path: Path) -> None:
    with suppress(OSError):
        path.unlink()
