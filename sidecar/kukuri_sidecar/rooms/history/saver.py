"""Adds to the saver the history's files of version 1: those that an old profile has, and the spare file."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from itertools import islice

import anyio

from kukuri_sidecar.node.storage.database import ERRORS, Values, classify
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.sqlite_damage import readable_rows
from kukuri_sidecar.node.storage.trouble import Trouble
from kukuri_sidecar.rooms.history import old_files
from kukuri_sidecar.rooms.history.files import SPARE_SUFFIX, other_names
from kukuri_sidecar.rooms.history.ledger import SORTED
from kukuri_sidecar.rooms.history.side_table import SideTable
from kukuri_sidecar.rooms.history.store import HistoryStore
from kukuri_sidecar.rooms.replication.saver import IMPORT_ROWS, Saver


class HistorySaver(Saver):
    """The saver of a history."""

    _store: HistoryStore

    def __init__(self, profile: Profile, store: HistoryStore) -> None:
        name = store.database.name
        self._spare = name + SPARE_SUFFIX
        self._spared = 0  # The spare file has the unsaved rows up to this arrival number.
        super().__init__(profile, store, *other_names(name))

    async def _import_file(self, name: str) -> bool:
        if name == self._damaged:
            tables = [(one.name, "key", partial(_take_values, one)) for one in self._store.side_tables]
            imported = [await self._import_table(name, *one) for one in tables]
            imported.append(await self._import_table(name, "acked", "source", self._store.acked.salvage))
            return all(imported) and await super()._import_file(name)
        old = await self._writer.call(old_files.read, self._profile.path / name)
        if old.damage:
            self._warn(old.damage)
        self._read[name] = bool(old.damage)
        await self._add_old(old)
        return True

    async def _import_table(
        self, name: str, table: str, key: str, take: Callable[[list[Values]], None]
    ) -> bool:
        """No neighbour has these rows."""
        if not (path := self._profile.path / name).is_file():
            return True
        found = readable_rows(path, table, key)
        try:
            while rows := await self._writer.call(lambda: list(islice(found, IMPORT_ROWS))):
                take([row for row in rows if list(map(type, row)) == [bytes, bytes]])
                if not await self._store.settle():
                    return False
        finally:
            await self._writer.call(found.close)
        return True

    async def _add_old(self, old: old_files.OldFile) -> None:
        store = self._store
        # If the disk fails, the rows stay in memory.
        while old.rows:
            for kind, position, content in old.rows[-IMPORT_ROWS:][::-1]:
                store.add(kind, position, content, SORTED)
            del old.rows[-IMPORT_ROWS:]
            await store.settle()
            await anyio.lowlevel.checkpoint()
        if not store.limits.forever_bytes:
            store.bury(old.tombstones, old.floor_ms)

    async def _bypass(self) -> Trouble:
        """Put the unsaved rows into a second file, while another program locks the first."""
        rows = [row for row in self._store.unsaved.values() if row.arrival > self._spared]
        try:
            if rows:
                await self._writer.call(old_files.append, self._profile, self._spare, rows)
                self._spared = rows[-1].arrival
                if self._spare not in self._unread:
                    self._read.setdefault(self._spare, False)
        except ERRORS as exc:
            return classify(exc)
        return Trouble.BYPASSED


def _take_values(table: SideTable, rows: list[Values]) -> None:
    table.unsaved = dict(rows) | table.unsaved
