"""Detects reasons to end on Linux and macOS: signals, a hang-up of stdin, and the death of the parent.

PR_SET_PDEATHSIG is not used, because it fires when the parent's *thread* ends.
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

assert sys.platform != "win32"  # noqa: S101 - mypy reads on for the others only

PARENT_GONE = "parent gone"
ANY_PIPE_BYTES = 1 << 30  # more than a pipe or a socket holds; XNU reduces it to "full"


def watch(
    stdin_fd: int, parent_pid: int, *, on_hang_up: Callable[[], None], on_end: Callable[[str], None]
) -> None:
    """Call one of the callbacks, on dedicated threads. Blocks signals for threads that start later."""
    signals = _end_signals()
    signal.pthread_sigmask(signal.SIG_BLOCK, signals)
    _spawn("end-signal", lambda: on_end(signal.Signals(signal.sigwait(signals)).name))

    def wait_for_host() -> None:
        wait = _wait_by_kqueue if hasattr(select, "kqueue") else _wait_by_poll
        if wait(stdin_fd, parent_pid):
            on_end(PARENT_GONE)
        else:
            on_hang_up()

    _spawn("end-host", wait_for_host)


def _wait_by_poll(stdin_fd: int, parent_pid: int) -> bool:
    """Return when the host application is gone; True if it was the parent that died."""
    poll = select.poll()
    # POLLHUP is reported without being requested, so nothing wakes us before the host leaves. A half-closed
    # socketpair (Node) shows POLLRDHUP instead, which exists on Linux.
    poll.register(stdin_fd, getattr(select, "POLLRDHUP", 0))
    parent_fd = -1
    if parent_pid > 1 and hasattr(os, "pidfd_open"):
        with suppress(
            OSError
        ):  # no such process or system call, or no free descriptor: stdin is still watched
            parent_fd = os.pidfd_open(parent_pid)
            poll.register(parent_fd, select.POLLIN)
        if os.getppid() != parent_pid:  # it died before the check; its pid may belong to another process now
            return True
    return poll.poll()[0][0] == parent_fd


def _wait_by_kqueue(stdin_fd: int, parent_pid: int) -> bool:
    """Do the same on macOS, whose ``poll`` reports a hang-up only on request (XNU, sys_generic.c)."""
    bsd: Any = select  # Any: the types are checked on Linux too, which lacks these functions
    queue = bsd.kqueue()
    once = bsd.KQ_EV_ADD | bsd.KQ_EV_CLEAR
    if parent_pid > 1:
        try:
            queue.control([bsd.kevent(parent_pid, bsd.KQ_FILTER_PROC, once, bsd.KQ_NOTE_EXIT)], 0)
        except OSError as exc:  # after any other error, stdin is still watched
            if exc.errno == errno.ESRCH:
                return True
        if os.getppid() != parent_pid:
            return True
    # This filter fires when a pipe holds that many bytes or its other end is closed (XNU, sys_pipe.c), so we
    # sleep while the host writes. With KQ_EV_CLEAR it fires only once for each write to a full pipe.
    hang_up = bsd.kevent(stdin_fd, bsd.KQ_FILTER_READ, once, bsd.KQ_NOTE_LOWAT, ANY_PIPE_BYTES)
    with suppress(OSError):  # a file that cannot be watched: its reader sees the end
        queue.control([hang_up], 0)
    while True:
        for event in queue.control(None, 1):
            if event.filter == bsd.KQ_FILTER_PROC:
                return True
            if event.flags & bsd.KQ_EV_EOF:
                return False


def _end_signals() -> set[signal.Signals]:
    signals = {signal.SIGTERM, signal.SIGINT}
    if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # started by nohup: keep ignoring it
        signals.add(signal.SIGHUP)
    return signals


def _spawn(name: str, target: Callable[[], None]) -> None:
    threading.Thread(target=target, name=name, daemon=True).start()
