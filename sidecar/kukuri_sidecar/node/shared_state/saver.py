"""Saves one topic's state, and moves the intact writes of a damaged file into a new one."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing, suppress
from itertools import islice
from math import inf
from sqlite3 import DatabaseError

import anyio

from kukuri_sidecar.node.history.file_saver import FileSaver
from kukuri_sidecar.node.history.store import READ_BYTES
from kukuri_sidecar.node.shared_state.merge import stored_write
from kukuri_sidecar.node.shared_state.store import StateStore
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.sqlite_damage import readable_rows
from kukuri_sidecar.wire.state import Write

IMPORT_ROWS = 64
CHECKPOINT_STEPS = 64


class StateSaver(FileSaver):
    """The saver of a state."""

    WARNING = (
        "a topic's state file is damaged ({}); its intact entries are used, and neighbours supply the rest"
    )

    def __init__(self, profile: Profile, store: StateStore, *others: str) -> None:
        super().__init__(profile, store, *others)
        self._store = store
        store.database.reuses_log = True
        # A kill may have cut an erasure short.
        if os.path.lexists(profile.path / f"{store.database.name}-wal"):
            store.database.erased()

    async def _import_file(self, name: str) -> bool:
        path, steps = self._profile.path / name, 0
        if path.is_file():
            with closing(readable_rows(path, "entries", "arrival")) as found:
                while (writes := await anyio.to_thread.run_sync(_next_intact, found)) is not None:
                    if self._store.merge(writes, inf, is_salvaged=True) is None:
                        return False
                    if not (steps := steps + 1) % CHECKPOINT_STEPS:
                        await self._checkpoint()
        self._read[name] = not path.is_file()  # A backup would keep the values that are deleted later.
        return True


def _next_intact(found: Iterator[tuple[object, ...]]) -> list[Write] | None:
    """Return the intact ones among the next rows, or None at the end. Blocks."""
    writes: list[Write] = []
    size, is_over = 0, True
    for values in islice(found, IMPORT_ROWS):
        is_over = False
        with suppress(DatabaseError, ValueError):
            _, _, position, _, mark, content = values
            writes.append(write := stored_write((position, mark, content)))
            if (size := size + sum(len(item.body) for item in write.items)) >= READ_BYTES:
                break
    return None if is_over else writes
