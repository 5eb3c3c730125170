"""Reserves file descriptors 0 and 1 for JSON-RPC.

This module imports almost nothing, so that it can run before any library prints to stdout.
"""

from __future__ import annotations

import os
import stat
import sys


def claim() -> tuple[int, int]:
    """Move stdin and stdout to new file descriptors, and return the new descriptors.

    fd 0 then points to the null device and fd 1 to stderr. This keeps stray prints, C libraries and child
    processes from consuming requests or corrupting responses. Raises OSError if stdin or stdout is closed.
    """
    try:
        os.fstat(2)
    except OSError:  # the process was started with stderr closed
        _move(os.open(os.devnull, os.O_WRONLY), 2)
    stdin_fd, stdout_fd = _private(0), _private(1)
    _move(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(2, 1)
    return stdin_fd, stdout_fd


def are_pipes(*fds: int) -> bool:
    """Return whether all ``fds`` are POSIX pipes or sockets, which the event loop can poll."""
    modes = [os.fstat(fd).st_mode for fd in fds]
    return os.name == "posix" and all(stat.S_ISFIFO(mode) or stat.S_ISSOCK(mode) for mode in modes)


def _private(fd: int) -> int:
    """Duplicate ``fd`` to a close-on-exec descriptor numbered 3 or higher, and return the copy."""
    if sys.platform == "win32":
        return os.dup(fd)
    import fcntl

    return fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, 3)


def _move(source: int, target: int) -> None:
    if source != target:
        os.dup2(source, target)
        os.close(source)
