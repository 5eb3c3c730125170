"""Does for one topic's store what waits for the disk: checkpoints, retries, imports and repair."""

from __future__ import annotations

import logging
import os
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import islice
from sqlite3 import DatabaseError

import anyio

from kukuri_sidecar.node.history import old_files
from kukuri_sidecar.node.history.database import ERRORS, classify
from kukuri_sidecar.node.history.files import DAMAGED_SUFFIX, SPARE_SUFFIX, old_name
from kukuri_sidecar.node.history.ledger import SORTED
from kukuri_sidecar.node.history.store import READ_BYTES, HistoryStore, checked_row
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.sqlite_damage import readable_rows
from kukuri_sidecar.node.storage.trouble import Trouble
from kukuri_sidecar.proto.history.store import Row

IMPORT_ROWS = 256

_log = logging.getLogger(__name__)


class Saver:
    """Reports failures in ``profile.troubles``. Make one call at a time."""

    def __init__(self, profile: Profile, store: HistoryStore) -> None:
        self.warning: str | None = None
        self.is_importing = True  # Until then the store lacks rows that we have.
        self.imports = 0  # Counts the files whose rows were added.
        self._profile = profile
        self._store = store
        self._database = store.database
        name = store.database.name
        self._damaged, self._spare = name + DAMAGED_SUFFIX, name + SPARE_SUFFIX
        self._unread = [self._damaged, old_name(name), old_name(name) + SPARE_SUFFIX, self._spare]
        self._read: dict[str, bool] = {}  # Files that go once the store is saved; True if they are damaged.
        self._spared = 0  # The spare file has the unsaved rows up to this arrival number.

    @property
    def is_due(self) -> bool:
        """Whether ``save`` has something to do."""
        database = self._database
        return bool(
            database.is_dirty or database.trouble or self._unread or self._read or self._store.unsaved
        )

    @property
    def has_unread(self) -> bool:
        """Whether another file may have rows that the store lacks."""
        return bool(self._unread)

    async def save(self) -> None:
        """Bring the disk up to date, or report why that is not possible."""
        store, database = self._store, self._database
        if database.trouble or not store.is_readable:
            await self._reopen()
        trouble = await self._import()
        store.flush()
        if database.is_dirty and not database.damage:
            await self._checkpoint()
        if database.trouble is Trouble.BUSY:
            trouble = await self._write_spare()
        elif database.trouble:
            trouble = database.trouble
        elif self._read and not store.unsaved:
            trouble = await anyio.to_thread.run_sync(self._remove_read) or trouble
        if trouble and trouble is not self._profile.troubles.get(database.name):
            _log.warning("%s", trouble)
        self._profile.report(database.name, trouble)

    async def _reopen(self) -> None:
        store, database = self._store, self._database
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
                if exists and name == self._damaged:
                    if not await self._salvage():
                        continue
                    self._read[name] = True
                elif exists:
                    old = await anyio.to_thread.run_sync(old_files.read, path)
                    if old.damage:
                        self._warn(old.damage)
                    self._read[name] = bool(old.damage)
                    await self._add_old(old)
            except ERRORS as exc:
                trouble = Trouble.BYPASSED if classify(exc) is Trouble.BUSY else classify(exc)
            else:
                self._unread.remove(name)
                self.imports += name in self._read
        self.is_importing = self._damaged in self._unread
        return trouble

    async def _add_old(self, old: old_files.OldFile) -> None:
        store = self._store
        # If the disk fails, the rows stay in memory, where released sidecars kept them too.
        while old.rows:
            for kind, position, content in old.rows[-IMPORT_ROWS:][::-1]:
                store.add(kind, position, content, SORTED)
            del old.rows[-IMPORT_ROWS:]
            store.flush()
            await anyio.lowlevel.checkpoint()
        if not store.limits.forever_bytes:
            store.bury(old.tombstones, old.floor_ms)

    async def _salvage(self) -> bool:
        """Copy the intact rows of the damaged file; return False if the store cannot take them now."""
        store, path = self._store, self._profile.path / self._damaged
        if not path.is_file():
            return True
        with closing(readable_rows(path, "entries", "arrival")) as found:
            while store.flush() and store.is_readable and not self._database.trouble:
                rows = await anyio.to_thread.run_sync(_next_intact, found)
                if rows is None:
                    return True
                for row in rows:
                    store.add(row.kind, row.position, row.content, row.flags, row.arrival)
                if self._database.is_dirty and len(store) % (16 * IMPORT_ROWS) < IMPORT_ROWS:
                    await self._checkpoint()
        return False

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

    async def _write_spare(self) -> Trouble:
        """Put the unsaved rows into a second file, while another program locks the first."""
        rows = [row for row in self._store.unsaved.values() if row.arrival > self._spared]
        try:
            if rows:
                await anyio.to_thread.run_sync(old_files.append, self._profile, self._spare, rows)
                self._spared = rows[-1].arrival
                if self._spare not in self._unread:
                    self._read.setdefault(self._spare, False)
        except ERRORS as exc:
            return classify(exc)
        return Trouble.BYPASSED

    def _remove_read(self) -> Trouble | None:
        try:
            for name, is_damaged in list(self._read.items()):
                if is_damaged and os.path.lexists(self._profile.path / name):
                    self._profile.set_aside(name)
                self._profile.remove(*(name + suffix for suffix in ("", "-journal", "-wal", "-shm")))
                del self._read[name]
        except ERRORS as exc:
            return classify(exc)
        return None

    def _warn(self, cause: str) -> None:
        self.warning = (
            f"a topic's history file is damaged ({cause}) and is kept as history-*.corrupt; its intact "
            "messages are used, and neighbours supply the rest"
        )
        _log.warning("%s", self.warning)


def _next_intact(found: Iterator[tuple[object, ...]]) -> list[Row] | None:
    """Return the intact ones among the next rows, or None at the end. Blocks."""
    rows: list[Row] = []
    size, is_over = 0, True
    for values in islice(found, IMPORT_ROWS):
        is_over = False
        with suppress(DatabaseError, ValueError):
            arrival, kind, position, flags, _, mark, content = values
            rows.append(checked_row((arrival, kind, position, flags, content), mark))
            if (size := size + len(rows[-1].content)) >= READ_BYTES:
                break
    return None if is_over else rows
