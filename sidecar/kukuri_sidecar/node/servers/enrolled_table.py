"""The table of a keeper's enrolled groups, which ``rooms`` also uses while the keeper runs. It blocks."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator, Sequence
from contextlib import closing, contextmanager
from dataclasses import astuple, dataclass, field, replace
from pathlib import Path
from typing import Literal

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.profile import FILE_MODE
from kukuri_sidecar.node.storage.sealed_table import TABLE_FILE, opened_key, sealed_key
from kukuri_sidecar.wire.ids import TopicId

_SCHEMA = """
PRAGMA secure_delete = ON;
CREATE TABLE IF NOT EXISTS groups (id BLOB PRIMARY KEY, access_key BLOB, device BLOB, network TEXT,
    quota_bytes INT, used_ms INT, state TEXT) WITHOUT ROWID;
CREATE INDEX IF NOT EXISTS by_state ON groups (state);
"""

# A waiting row only lets the next start clean up after a kill.
State = Literal["waiting", "kept", "deleting", "deleted"]


@dataclass(slots=True)
class Row:
    """One group, with the device and the network that have enrolled it."""

    group_id: TopicId
    access_key: bytes = field(repr=False)
    device: bytes
    network: str | None
    quota_bytes: int
    used_ms: int
    state: State


class EnrolledTable:
    """Each method raises StorageError. Only ``add`` makes the file."""

    def __init__(self, folder: Path, storage_key: bytes | None = None) -> None:
        self._path, self._key = folder / TABLE_FILE, storage_key

    def read(self, *states: State) -> list[Row]:
        """Return the rows in these states."""
        if not self._path.exists():
            return []
        with self._transaction() as sql:
            rows = (
                row for one in states for row in sql.execute("SELECT * FROM groups WHERE state = ?", [one])
            )
            return [Row(TopicId(row[0]), opened_key(self._key, *row[:2]), *row[2:7]) for row in rows]

    def add(self, row: Row) -> None:
        """Add a group that the table does not have."""
        row = replace(row, access_key=sealed_key(self._key, row.group_id, row.access_key))
        with self._transaction() as sql:
            sql.execute("INSERT INTO groups VALUES (?, ?, ?, ?, ?, ?, ?)", astuple(row))

    def update(self, rows: Sequence[Row]) -> None:
        """Save the quotas and the times of use."""
        with self._transaction() as sql:
            values = [(one.quota_bytes, one.used_ms, one.group_id) for one in rows]
            sql.executemany("UPDATE groups SET quota_bytes = ?, used_ms = ? WHERE id = ?", values)

    def move(self, group_id: TopicId, state: State | None) -> None:
        """Change a group's state. Of a deleted one only the id stays, and with None nothing."""
        with self._transaction() as sql:
            if state is None:
                sql.execute("DELETE FROM groups WHERE id = ?", [group_id])
            elif state == "deleted":
                sql.execute("REPLACE INTO groups VALUES (?, x'', x'', NULL, 0, 0, ?)", [group_id, state])
            else:
                sql.execute("UPDATE groups SET state = ? WHERE id = ?", [state, group_id])

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        try:
            if not self._path.exists():
                self._path.touch(FILE_MODE)
            with closing(sqlite3.connect(self._path)) as sql, sql:
                sql.executescript(_SCHEMA)
                yield sql
        except (sqlite3.Error, OSError) as exc:
            reason = exc.strerror if isinstance(exc, OSError) else exc
            raise StorageError(f"cannot use {TABLE_FILE}: {reason}", operation="write") from exc
