"""Flushes a store, tries again after a failure, and moves the rows of damaged and older files into it."""

from __future__ import annotations

import logging
import os
from collections.abc import Iterator

import anyio

from kukuri_sidecar.node.storage.database import ERRORS, Values, classify
from kukuri_sidecar.node.storage.names import DAMAGED_SUFFIX, LOG_SUFFIXES, REPAIRED_SUFFIX
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.sqlite_damage import readable_rows
from kukuri_sidecar.node.storage.trouble import Trouble
from kukuri_sidecar.rooms.replication.sql_store import READ_BYTES, SqlStore

IMPORT_ROWS = 256

_log = logging.getLogger(__name__)


class Saver:
    """Reports failures in ``profile.troubles``. Make one call at a time."""

    def __init__(self, profile: Profile, store: SqlStore, *others: str) -> None:
        """``others`` name files whose rows belong into the store."""
        self.warning: str | None = None
        self.is_importing = True  # Until then the store lacks rows that we have.
        self.imports = 0  # Counts the files whose rows were added.
        self._profile = profile
        self._store = store
        self._database, self._writer = store.database, store.database.writer
        self._damaged = store.database.name + DAMAGED_SUFFIX
        self._unread = [self._damaged, *others]
        self._read: dict[str, bool] = {}  # Files that go once the store is saved; True keeps a backup.

    @property
    def is_due(self) -> bool:
        """Whether ``save`` has something to do."""
        return bool(self._database.file.is_dirty or self._database.trouble or self._unread or self._read)

    @property
    def has_unread(self) -> bool:
        """Whether another file may have rows that the store lacks."""
        return bool(self._unread)

    async def save(self, *, flushes: bool = True, keeps_log: bool = False) -> None:
        """Bring the disk up to date, or report why that is not possible.

        With ``keeps_log``, a log of additions is only flushed, and the saver stays due for its checkpoint.
        """
        database = self._database
        if not self._store.is_writable:
            await self._reopen()
        trouble = await self._import()
        is_saved = await self._store.settle()
        if keeps_log and not self._read:
            await database.flush()
        elif flushes or self._read:
            await database.checkpoint()
        if database.trouble is Trouble.BUSY:
            trouble = await self._bypass()
        elif database.trouble:
            trouble = database.trouble
        elif self._read and is_saved:
            trouble = await self._remove_read() or trouble
        if trouble and trouble is not self._profile.troubles.get(database.name):
            _log.warning("%s", trouble)
        self._profile.report(database.name, trouble)

    async def _import_file(self, name: str) -> bool:
        """Add a file's rows and note it in ``_read``; return False if that has to wait. Raises ``ERRORS``."""
        path = self._profile.path / name
        if path.is_file():
            found = readable_rows(path, "entries", "arrival")
            try:
                while rows := await self._writer.call(_next_rows, found):
                    await anyio.lowlevel.checkpoint_if_cancelled()
                    if not await self._store.salvage(rows):
                        return False
            finally:
                await self._writer.call(found.close)
        self._read[name] = self._store.KEEPS_DAMAGED_FILE or not path.is_file()
        return True

    async def _bypass(self) -> Trouble:
        """Save what we can while another program locks the file."""
        return Trouble.BUSY

    async def _reopen(self) -> None:
        store, database = self._store, self._database
        for _ in range(2):  # The first attempt may find the damage that the second one repairs.
            if database.damage:
                self._warn(database.damage)
                store.is_readable, self.is_importing = False, True
                try:
                    await self._writer.call(self._move_damaged)
                except ERRORS as exc:
                    database.trouble = classify(exc)
                    return
                database.damage, self._unread = None, [*dict.fromkeys([self._damaged, *self._unread])]
            await database.open()
            if not database.trouble:
                store.load()
            if not database.damage:
                return

    def _move_damaged(self) -> None:
        folder, name = self._profile.path, self._database.name
        self._database.file.disconnect()
        if os.path.lexists(folder / self._damaged):
            self._profile.set_aside(self._damaged)
        for suffix in ("-wal", ""):
            if os.path.lexists(folder / (name + suffix)):
                (folder / (name + suffix)).replace(folder / (self._damaged + suffix))
        self._profile.remove(f"{name}-shm")

    async def _import(self) -> Trouble | None:
        """Add the rows of other files to the store. A file stays until they are saved."""
        trouble = None
        for name in self._unread[:]:
            path = self._profile.path / name
            exists = os.path.lexists(path)  # noqa: ASYNC240 - a thread would cost more, for each of 1,000 topics
            try:
                if exists and not await self._import_file(name):
                    continue
            except ERRORS as exc:
                trouble = Trouble.BYPASSED if classify(exc) is Trouble.BUSY else classify(exc)
            else:
                self._unread.remove(name)
                self.imports += name in self._read
        self.is_importing = self._damaged in self._unread
        return trouble

    async def _remove_read(self) -> Trouble | None:
        try:
            for name, keeps_backup in list(self._read.items()):
                await self._writer.call(self._remove, name, keeps_backup)
                del self._read[name]
        except ERRORS as exc:
            return classify(exc)
        return None

    def _remove(self, name: str, keeps_backup: bool) -> None:
        if keeps_backup and os.path.lexists(self._profile.path / name):
            self._profile.set_aside(name)
        elif name == self._damaged and not keeps_backup:
            self._profile.write(self._database.name + REPAIRED_SUFFIX, b"")
        self._profile.remove(name, *(name + suffix for suffix in LOG_SUFFIXES))

    def _warn(self, cause: str) -> None:
        self.warning = self._store.DAMAGE_WARNING.format(cause)
        _log.warning("%s", self.warning)


def _next_rows(found: Iterator[Values]) -> list[Values]:
    rows, size = list[Values](), 0
    for row in found:
        rows.append(row)
        size += len(row[-1]) if isinstance(row[-1], bytes) else 0
        if len(rows) == IMPORT_ROWS or size >= READ_BYTES:
            break
    return rows
