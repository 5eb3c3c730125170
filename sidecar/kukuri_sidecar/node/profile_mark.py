"""Notices that a second sidecar has opened the profile, as on a share whose locks are local to each computer.

A node writes a random mark when it starts, and from then on only reads it. If the mark changes or goes,
another sidecar has been there. The node then overwrites that one's mark, so that it notices too. A mark that
is found at the start means nothing, because a crash or a copy leaves one as well.
"""

from __future__ import annotations

import logging
import os
from contextlib import suppress
from random import SystemRandom

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.node.service import Service
from kukuri_sidecar.node.storage.profile import FILE_MODE, LOCK_FILE, TEMPORARY_SUFFIX, Profile
from kukuri_sidecar.node.storage.trouble import Trouble
from kukuri_sidecar.node.timer_queue import TimerQueue

# Released versions delete a file of such a name when they open the profile, so we notice them too.
MARK_FILE = f".in-use{TEMPORARY_SUFFIX}"
LOOK_S = 3  # Ours: each look wakes a thread, and on a share it asks the server.
_ALARM = b"shared\n"  # It is the same for all, so that sidecars do not answer each other for ever.

_log = logging.getLogger(__name__)


class ProfileMark(Service):
    """Reports ``Trouble.SHARED`` until the process ends, as what the node has in memory stays out of date."""

    def __init__(self, profile: Profile, timers: TimerQueue) -> None:
        self._profile = profile
        self._timers = timers
        self._path = profile.path / MARK_FILE
        self._mark = b"%032x\n" % SystemRandom().getrandbits(128)
        self._is_written = False
        self._is_stopped = False
        self._due = Bell()
        self._turn = anyio.Lock(fast_acquire=True)

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Write the mark, and look at it every ``LOOK_S``."""
        await anyio.to_thread.run_sync(self._write)
        self._timers.every(LOOK_S, lambda _: self._due.ring())
        task_status.started()
        while True:
            await self._due.wait()
            async with self._turn:
                if self._is_stopped:  # After a change of identity, the mark is that of the next node.
                    return
                await anyio.to_thread.run_sync(self._look)

    async def stop(self, deadline: float) -> None:
        """Look once more, for the result of ``shutdown``, and delete the mark."""
        async with self._turn:
            if not self._is_stopped:
                self._is_stopped = True
                await anyio.to_thread.run_sync(self._leave)

    def _leave(self) -> None:
        if self._is_written:
            self._look()
        with suppress(OSError):
            self._path.unlink()

    def _look(self) -> None:
        if not self._is_written:
            self._write()
        elif self._has_changed():
            if self._mark != _ALARM:
                _log.warning("%s", Trouble.SHARED.value)
                self._profile.report(MARK_FILE, Trouble.SHARED)
                self._mark = _ALARM
            if self._has_changed():
                self._write()

    def _has_changed(self) -> bool:
        try:
            found = self._profile.read(MARK_FILE)
        except StorageError:
            return False
        # If the lock has gone too, the folder was moved or its disk is away.
        return found != self._mark and os.path.lexists(self._profile.path / LOCK_FILE)

    def _write(self) -> None:
        """Write without a flush: the mark need not survive a power cut, and closing sends it to a share."""
        self._is_written = False
        with suppress(OSError):  # A profile on a full disk can still be read. The next look tries again.
            self._path.unlink(missing_ok=True)
            with open(self._path, "xb", opener=lambda path, flags: os.open(path, flags, FILE_MODE)) as file:
                file.write(self._mark)
            self._is_written = True
