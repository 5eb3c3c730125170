"""Detects shutdown triggers on Linux and macOS: signals, a hang-up of stdin, and the parent's death.

PR_SET_PDEATHSIG is not used, because it fires when the thread that spawned us exits, even if the parent
process lives on.
"""

from __future__ import annotations

import errno
import os
import select
import signal
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any

assert sys.platform != "win32"  # noqa: S101 - makes mypy skip this module on Windows

PARENT_GONE = "parent gone"
# A kqueue low-water mark larger than any pipe buffer. With this mark, macOS wakes us only when stdin is full
# or closed, not whenever data arrives.
ANY_PIPE_BYTES = 1 << 30
PARENT_POLL_MS = 500  # Without a pidfd, we check at this interval whether the parent process is alive.


def watch(
    stdin_fd: int, parent_pid: int, *, on_hang_up: Callable[[], None], on_end: Callable[[str], None]
) -> None:
    """Start threads that call ``on_hang_up`` when stdin closes, and ``on_end`` on a signal or parent exit.

    The termination signals are blocked in the calling thread and in all threads that it starts later.
    """
    signals = _end_signals()
    signal.pthread_sigmask(signal.SIG_BLOCK, signals)

    def wait_for_signals() -> None:
        while True:
            on_end(signal.Signals(signal.sigwait(signals)).name)

    def wait_for_host() -> None:
        wait = _wait_by_kqueue if hasattr(select, "kqueue") else _wait_by_poll
        if wait(stdin_fd, parent_pid):
            on_end(PARENT_GONE)
        else:
            on_hang_up()

    _spawn("end-signal", wait_for_signals)
    _spawn("end-host", wait_for_host)


def _wait_by_poll(stdin_fd: int, parent_pid: int) -> bool:
    """Block until the parent process exits (return True) or stdin is closed (return False)."""
    poll = select.poll()
    # Wait only for a hang-up, not for input. A closed pipe raises POLLHUP, which poll always reports. Node.js
    # passes a socket as stdin, and a half-closed socket raises POLLRDHUP instead (Linux only).
    poll.register(stdin_fd, getattr(select, "POLLRDHUP", 0))
    if parent_pid <= 1:
        poll.poll()
        return False
    parent_fd = None
    # os.pidfd_open is missing if Python was built for old Linux kernels, as in our portable releases.
    if hasattr(os, "pidfd_open"):
        with suppress(OSError):
            parent_fd = os.pidfd_open(parent_pid)
            poll.register(parent_fd, select.POLLIN)
    # When the parent exits, the kernel reparents this process, so getppid() changes.
    while os.getppid() == parent_pid:
        if events := poll.poll(PARENT_POLL_MS if parent_fd is None else None):
            return events[0][0] == parent_fd
    return True


def _wait_by_kqueue(stdin_fd: int, parent_pid: int) -> bool:
    """Block until the parent process exits (return True) or stdin is closed (return False).

    macOS needs kqueue, because its ``poll`` reports no hang-up for an empty event mask (XNU, sys_generic.c).
    """
    bsd: Any = select  # typed as Any because mypy also runs for Linux, where select has no kqueue
    queue = bsd.kqueue()
    once = bsd.KQ_EV_ADD | bsd.KQ_EV_CLEAR
    if parent_pid > 1:
        try:
            queue.control([bsd.kevent(parent_pid, bsd.KQ_FILTER_PROC, once, bsd.KQ_NOTE_EXIT)], 0)
        except OSError as exc:
            # ESRCH means that the parent is already dead. After any other error, watch only stdin.
            if exc.errno == errno.ESRCH:
                return True
        if os.getppid() != parent_pid:
            return True
    # KQ_NOTE_LOWAT keeps ordinary input from waking this thread: the filter fires only when the pipe is full
    # or closed (XNU, sys_pipe.c). ``once`` makes it edge-triggered, so a full pipe causes no busy loop.
    hang_up = bsd.kevent(stdin_fd, bsd.KQ_FILTER_READ, once, bsd.KQ_NOTE_LOWAT, ANY_PIPE_BYTES)
    with suppress(OSError):  # if kqueue cannot watch stdin, we still get EOF when we read from it
        queue.control([hang_up], 0)
    while True:
        for event in queue.control(None, 1):
            if event.filter == bsd.KQ_FILTER_PROC:
                return True
            if event.flags & bsd.KQ_EV_EOF:
                return False


def _end_signals() -> set[signal.Signals]:
    signals = {signal.SIGTERM, signal.SIGINT}
    # If SIGHUP is already ignored, as under nohup, it must stay ignored.
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
        signals.add(signal.SIGHUP)
    return signals


def _spawn(name: str, target: Callable[[], None]) -> None:
    threading.Thread(target=target, name=name, daemon=True).start()
