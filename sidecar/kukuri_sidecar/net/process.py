"""Memory usage, CPU time and open file count of this process, using only the standard library."""

from __future__ import annotations

import os
import time

_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE") if hasattr(os, "sysconf") else 0


def rss_bytes() -> int | None:
    """Return the resident set size; None if /proc is unavailable (outside Linux, and in some sandboxes)."""
    try:
        with open("/proc/self/statm", "rb") as file:
            return int(file.read().split()[1]) * _PAGE_BYTES
    except OSError:
        return None


def cpu_ms() -> int:
    """Return the CPU time of all threads."""
    return time.process_time_ns() // 1_000_000


def open_fds() -> int | None:
    """Count the open file descriptors; None where the system does not list them."""
    try:
        return len(os.listdir("/dev/fd")) - 1  # exclude the descriptor that listdir itself opens
    except OSError:
        return None
