"""Does for a store's file what waits for the disk: checkpoints, retries, and the repair of damage."""

from __future__ import annotations

import logging
import os
from abc import ABC, abstractmethod
from typing import Protocol

import anyio

from kukuri_sidecar.node.history.database import ERRORS, Database, classify
from kukuri_sidecar.node.history.files import DAMAGED_SUFFIX
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.trouble import Trouble

_log = logging.getLogger(__name__)


class Loadable(Protocol):
    """What a saver needs of any store."""

    database: Database
    is_readable: bool

    def load(self) -> None:
        """Read the totals, again after any failure."""


class FileSaver(ABC):
    """Reports failures in ``profile.troubles``. Make one call at a time."""

    WARNING: str  # What the host is told of damage, with a place for its cause.

    def __init__(self, profile: Profile, store: Loadable, *others: str) -> None:
        """``others`` name files whose rows belong into the store."""
        self.warning: str | None = None
        self.is_importing = True  # Until then the store lacks rows that we have.
        self.imports = 0  # Counts the files whose rows were added.
        self._profile = profile
        self._loadable = store
        self._database = store.database
        self._damaged = store.database.name + DAMAGED_SUFFIX
        self._unread = [self._damaged, *others]
        self._read: dict[str, bool] = {}  # Files that go once the store is saved; True keeps a backup.

    @property
    def is_due(self) -> bool:
        """Whether ``save`` has something to do."""
        return bool(self._database.needs_checkpoint or self._database.trouble or self._unread or self._read)

    @property
    def has_unread(self) -> bool:
        """Whether another file may have rows that the store lacks."""
        return bool(self._unread)

    async def save(self) -> None:
        """Bring the disk up to date, or report why that is not possible."""
        database = self._database
        if database.trouble or not self._loadable.is_readable:
            await self._reopen()
        trouble = await self._import()
        is_saved = self._flush()
        if database.needs_checkpoint and not database.damage:
            await self._checkpoint()
        if database.trouble is Trouble.BUSY:
            trouble = await self._bypass()
        elif database.trouble:
            trouble = database.trouble
        elif self._read and is_saved:
            trouble = await anyio.to_thread.run_sync(self._remove_read) or trouble
        if trouble and trouble is not self._profile.troubles.get(database.name):
            _log.warning("%s", trouble)
        self._profile.report(database.name, trouble)

    @abstractmethod
    async def _import_file(self, name: str) -> bool:
        """Add a file's rows and note it in ``_read``; return False if that has to wait. Raises ``ERRORS``."""

    def _flush(self) -> bool:
        """Commit the rows that wait, and return whether none is left."""
        return True

    async def _bypass(self) -> Trouble:
        """Save what we can while another program locks the file."""
        return Trouble.BUSY

    async def _reopen(self) -> None:
        store, database = self._loadable, self._database
        for _ in range(2):  # The first attempt may find the damage that the second one repairs.
            if database.damage:
                self._warn(database.damage)
                store.is_readable, self.is_importing = False, True
                database.close()
                if not await anyio.to_thread.run_sync(self._move_damaged):
                    return
                database.damage, self._unread = None, [*dict.fromkeys([self._damaged, *self._unread])]
            if database.is_open:
                database.trouble = None
            else:
                store.is_readable = False  # Keeps the event loop from the file while the thread has it.
                await anyio.to_thread.run_sync(database.create)
            if not database.trouble:
                store.load()
            if not database.damage:
                return

    def _move_damaged(self) -> bool:
        folder, name = self._profile.path, self._database.name
        try:
            if os.path.lexists(folder / self._damaged):
                self._profile.set_aside(self._damaged)
            for suffix in ("-wal", ""):
                if os.path.lexists(folder / (name + suffix)):
                    (folder / (name + suffix)).replace(folder / (self._damaged + suffix))
            self._profile.remove(f"{name}-shm")
        except ERRORS as exc:
            self._database.trouble = classify(exc)
            return False
        return True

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

    async def _checkpoint(self) -> None:
        database = self._database
        database.is_checkpointing = True
        try:
            # While our connection has the file, closing that of the thread does not lock it.
            database.query("PRAGMA user_version")
            # The first pass moves most pages while we can still write.
            for empties_log in (False, True):
                database.is_locked = empties_log
                if database.can_share:
                    is_done = await anyio.to_thread.run_sync(database.checkpoint, empties_log)
                else:
                    is_done = database.checkpoint(empties_log)
            database.is_dirty = not is_done
            self._profile.writes += 1
        except ERRORS as exc:
            database.fail(exc)
        finally:
            database.is_checkpointing = database.is_locked = False
            database.on_unlocked()

    def _remove_read(self) -> Trouble | None:
        try:
            for name, keeps_backup in list(self._read.items()):
                if keeps_backup and os.path.lexists(self._profile.path / name):
                    self._profile.set_aside(name)
                self._profile.remove(*(name + suffix for suffix in ("", "-journal", "-wal", "-shm")))
                del self._read[name]
        except ERRORS as exc:
            return classify(exc)
        return None

    def _warn(self, cause: str) -> None:
        self.warning = self.WARNING.format(cause)
        _log.warning("%s", self.warning)
