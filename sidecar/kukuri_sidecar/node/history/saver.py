"""Keeps one topic's archive on disk: in its history file, or in a spare file while that one is locked.

SQLite's WAL mode would get us past a reader but not past a writer. Its log would also keep evicted messages
and grow for as long as the reader stays.
"""

from __future__ import annotations

import logging

import anyio

from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.node.history.database import HistoryDatabase
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.trouble import Trouble
from kukuri_sidecar.proto.history.archive import TOMBSTONE, Archive
from kukuri_sidecar.wire.history import position_at

_log = logging.getLogger(__name__)


class Saver:
    """Loads and saves ``archive``, and reports failures in ``profile.troubles``. Make one call at a time."""

    def __init__(self, profile: Profile, name: str, archive: Archive, wall_ms: WallMs) -> None:
        self._profile = profile
        self._name = name
        self._archive = archive
        self._wall_ms = wall_ms
        self._main = HistoryDatabase(profile, name)
        self._spare = HistoryDatabase(profile, f"{name}.spare")
        # The file that holds everything but the archive's pending changes.
        self._current: HistoryDatabase | None = None

    @property
    def warning(self) -> str | None:
        """A warning if a file was damaged."""
        return self._main.warning or self._spare.warning

    @property
    def is_unread(self) -> bool:
        """Whether saved messages may be missing from the archive, because a file could not be read."""
        return self._main.is_unread or self._spare.is_unread

    def load(self, now: float) -> bool:
        """Fill the archive; return whether a save is due. Blocks: call it in a thread."""
        self._archive.merge(_rows_of(self._main), now, self._wall_ms())
        if spare_rows := _rows_of(self._spare):
            self._archive.merge(spare_rows, now, self._wall_ms())
        return bool(spare_rows or self.warning or self._main.trouble or self._spare.trouble)

    async def save(self, *, is_retry: bool) -> bool:
        """Write the archive's changes; return False if a retry is needed.

        A file that has failed is only tried again if ``is_retry`` is set.
        """
        main, spare = self._main, self._spare
        for database in (main, spare):
            if database.is_unread and is_retry:
                rows = await anyio.to_thread.run_sync(_rows_of, database)
                self._archive.merge(rows, anyio.current_time(), self._wall_ms())
        was_current = self._current is main
        if await self._write(main, is_retry):
            if not was_current and not spare.is_unread:
                await anyio.to_thread.run_sync(spare.remove)
            trouble = spare.trouble if spare.is_unread else None
        elif main.trouble is Trouble.BUSY:
            trouble = Trouble.BYPASSED if await self._write(spare, is_retry) else spare.trouble
        else:
            trouble = main.trouble
        if trouble and trouble is not self._profile.troubles.get(self._name):
            _log.warning("%s", trouble)
        self._profile.report(self._name, trouble)
        return trouble is None

    async def _write(self, database: HistoryDatabase, is_retry: bool) -> bool:
        if database.is_unread or (database.trouble and not is_retry):
            return False
        is_current, self._current = self._current is database, None
        changes = self._archive.take_changes()
        if not (is_current and await anyio.to_thread.run_sync(database.update, *changes)):
            self._archive.take_changes()
            if not await anyio.to_thread.run_sync(database.save, self._archive.rows.copy()):
                return False
        self._current = database
        self._profile.writes += 1
        return True


def _rows_of(database: HistoryDatabase) -> dict[bytes, bytes]:
    rows = database.load()
    # If damage has cost the floor, the newest tombstone would take its place and block the lost messages.
    return rows | {position_at(0): TOMBSTONE} if database.warning else rows
