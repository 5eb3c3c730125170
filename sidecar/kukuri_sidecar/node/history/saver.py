"""Saves one topic's history: imports old and damaged files, and bypasses a locked one."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import islice
from sqlite3 import DatabaseError

import anyio

from kukuri_sidecar.node.history import old_files
from kukuri_sidecar.node.history.database import ERRORS, classify
from kukuri_sidecar.node.history.file_saver import FileSaver
from kukuri_sidecar.node.history.files import SPARE_SUFFIX, old_name
from kukuri_sidecar.node.history.ledger import SORTED
from kukuri_sidecar.node.history.store import READ_BYTES, HistoryStore, checked_row
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.sqlite_damage import readable_rows
from kukuri_sidecar.node.storage.trouble import Trouble
from kukuri_sidecar.proto.history.store import Row

IMPORT_ROWS = 256


class Saver(FileSaver):
    """The saver of a history."""

    WARNING = (
        "a topic's history file is damaged ({}) and is kept as history-*.corrupt; its intact "
        "messages are used, and neighbours supply the rest"
    )

    def __init__(self, profile: Profile, store: HistoryStore) -> None:
        name = store.database.name
        self._store = store
        self._spare = name + SPARE_SUFFIX
        self._spared = 0  # The spare file has the unsaved rows up to this arrival number.
        super().__init__(profile, store, old_name(name), old_name(name) + SPARE_SUFFIX, self._spare)

    @property
    def is_due(self) -> bool:
        """Whether ``save`` has something to do."""
        return super().is_due or bool(self._store.unsaved)

    def _flush(self) -> bool:
        return self._store.flush()

    async def _import_file(self, name: str) -> bool:
        if name == self._damaged:
            if is_done := await self._salvage():
                self._read[name] = True
            return is_done
        old = await anyio.to_thread.run_sync(old_files.read, self._profile.path / name)
        if old.damage:
            self._warn(old.damage)
        self._read[name] = bool(old.damage)
        await self._add_old(old)
        return True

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

    async def _bypass(self) -> Trouble:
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
