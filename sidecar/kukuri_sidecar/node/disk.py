"""The service that flushes changed files every second, and closes those that are not in use."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from math import inf

import anyio
from anyio.abc import TaskStatus

from kukuri_sidecar.net.bell import Bell
from kukuri_sidecar.node.service import Service, Signal
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.writer import Writer
from kukuri_sidecar.wire.ids import TopicId

CHECKPOINT_S = 1.0  # Changes reach the disk itself at this interval, and failures are tried again.
CLOSE_S = 30.0  # A file that was not used for this long is closed, which frees its cache.

Save = Callable[[], Awaitable[None]]


class Disk(Service):
    """Calls each ``Save`` a second after it was booked. Without a profile it does nothing."""

    def __init__(self, profile: Profile | None) -> None:
        self.profile = profile
        self.writer = Writer(profile)
        self.on_change: Signal[[]] = Signal()  # Fires after each commit of a history or a state.
        self.on_change_in: Signal[TopicId] = Signal()  # And this names the topic.
        self.at_stop: list[Save] = []
        self._due: dict[Save, None] = {}
        self._due_at = 0.0
        self._wake = Bell()
        self._bug: Exception | None = None

    async def run(self, *, task_status: TaskStatus[None] = anyio.TASK_STATUS_IGNORED) -> None:
        """Keep the disk up to date until cancelled."""
        writer, close_at = self.writer, anyio.current_time() + CLOSE_S
        writer.on_bug = self._fail
        task_status.started()
        while True:
            await self._wake.wait(CLOSE_S if writer.writing or writer.reading else inf)
            await anyio.sleep_until(self._due_at)
            if self._bug:
                raise self._bug
            self._wake.clear()
            due, self._due = self._due, {}
            for save in due:  # One at a time, so that a commit waits for one checkpoint at most.
                await anyio.lowlevel.checkpoint_if_cancelled()
                await save()
            if anyio.current_time() >= close_at:
                close_at = anyio.current_time() + CLOSE_S
                for file in writer.writing.copy() | writer.reading.copy():
                    if not file.was_used:
                        writer.submit(file.close)
                    file.was_used = False
                writer.writing.age()
                writer.reading.age()

    async def stop(self, deadline: float) -> None:
        """Flush and close the files, now that all services have committed what they had."""
        for save in list(self._due):  # If time runs out, what is left are checkpoints of flushed logs.
            await save()
        while self.at_stop:
            await self.at_stop.pop()()

    def book(self, save: Save) -> None:
        """Have ``save`` called within a second."""
        if self.profile:
            if not self._due:
                self._due_at = anyio.current_time() + CHECKPOINT_S
                self._wake.ring()
            self._due[save] = None

    def _fail(self, bug: Exception) -> None:
        self._bug = bug
        self._wake.ring()
