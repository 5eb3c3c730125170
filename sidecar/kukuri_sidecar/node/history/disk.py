"""What the stores of all topics share: the open files, and the round that makes their changes durable."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

import anyio

from kukuri_sidecar.node.history.files import all_names
from kukuri_sidecar.node.service import Signal
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.timer_queue import TimerQueue

if TYPE_CHECKING:
    from kukuri_sidecar.node.history.database import Database

CHECKPOINT_S = 1.0  # Changes reach the disk itself at this interval, and failures are tried again.
CLOSE_S = 30.0  # A file that was not used for this long is closed, which frees its cache.


class Disk:
    """Calls each of ``savers`` a second after a change. Without a profile it does nothing."""

    def __init__(self, profile: Profile | None, timer_queue: TimerQueue) -> None:
        self.profile = profile
        self.files: dict[Database, None] = {}
        self.savers: list[Callable[[], Awaitable[None]]] = []
        self.lock = anyio.Lock()  # This serialises the loading, saving and deleting of files.
        self.on_change: Signal[[]] = Signal()
        self._timer_queue = timer_queue
        self._has_changed = anyio.Event()

    async def run(self) -> None:
        """Keep the disk up to date until cancelled."""
        while True:
            await self._has_changed.wait()
            await anyio.sleep(CHECKPOINT_S)
            self._has_changed = anyio.Event()
            for save in self.savers:
                await save()
            self._timer_queue.set(self, anyio.current_time() + CLOSE_S, self._close_unused)

    def changed(self) -> None:
        """Have the savers called."""
        self.on_change()
        if self.profile:
            self._has_changed.set()

    async def remove(self, name: str) -> None:
        """Delete a closed database with its logs and copies. Raises StorageError."""
        if self.profile:
            async with self.lock:
                self.profile.report(name, None)
                await anyio.to_thread.run_sync(self.profile.remove, *all_names(name))

    def _close_unused(self, now: float) -> None:
        for database in list(self.files):
            if not (database.was_used or database.is_dirty or database.is_checkpointing):
                database.close()
            database.was_used = False
        if self.files:
            self._timer_queue.set(self, now + CLOSE_S, self._close_unused)
