"""The table of a keeper's enrolled groups, which ``rooms`` also uses while the keeper runs. It blocks."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import astuple, dataclass, field, replace
from pathlib import Path
from typing import Literal, NamedTuple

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
_IDLE_SCHEMA = """
CREATE TABLE IF NOT EXISTS idle (id BLOB PRIMARY KEY, visited_s REAL, used_ms INT) WITHOUT ROWID;
CREATE TABLE IF NOT EXISTS clock (id INTEGER PRIMARY KEY, clock_s REAL, mark TEXT);
"""
MARK_FILE = "expiry.mark"
USED_STEP_MS = 3_600_000  # A finer time of use would rewrite the table all day.

# A waiting row only lets the next start clean up after a kill. An expired one is saved as waiting.
State = Literal["waiting", "kept", "expired", "deleting", "deleted"]


class Idle(NamedTuple):
    """A group's last visit on the clock of ``Expiry``, and the ``used_ms`` that its row had then."""

    visited_s: float
    used_ms: int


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
    """Each method raises StorageError. Reading groups does not make the file."""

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

    def banned(self) -> set[TopicId]:
        """Return the ids of the deleted groups."""
        if not self._path.exists():
            return set()
        with self._transaction() as sql:
            return {TopicId(one) for (one,) in sql.execute("SELECT id FROM groups WHERE state = 'deleted'")}

    def read_idle(self) -> tuple[float, dict[TopicId, Idle]]:
        """Return the clock and the idle groups. A copy of the table has none, as it lacks later visits."""
        with self._transaction() as sql:
            sql.executescript(_IDLE_SCHEMA)
            clock = sql.execute("SELECT clock_s FROM clock WHERE mark = ?", [self._mark()]).fetchone()
            if clock is None:
                sql.execute("DELETE FROM idle")
                return 0.0, {}
            return clock[0], {TopicId(row[0]): Idle(*row[1:]) for row in sql.execute("SELECT * FROM idle")}

    def save_idle(self, clock_s: float, begun: Mapping[TopicId, Idle], ended: Sequence[TopicId]) -> None:
        """Save the clock, and the changes among the idle groups."""
        with self._transaction() as sql:
            self._path.with_name(MARK_FILE).touch(FILE_MODE)
            sql.executemany("DELETE FROM idle WHERE id = ?", [(one,) for one in ended])
            sql.executemany("REPLACE INTO idle VALUES (?, ?, ?)", [(one, *begun[one]) for one in begun])
            sql.execute("REPLACE INTO clock VALUES (0, ?, ?)", [clock_s, self._mark()])

    def forget_idle(self) -> None:
        """Make the saved counts void, for a run that does not follow visits."""
        try:
            if self._mark():
                self._path.with_name(MARK_FILE).unlink()
        except OSError as exc:
            raise StorageError(f"cannot remove {MARK_FILE}: {exc.strerror}", operation="write") from exc

    def _mark(self) -> str | None:
        """No program that copies files can keep their inode and their time of change."""
        try:
            status = self._path.with_name(MARK_FILE).stat()
        except FileNotFoundError:
            return None
        return f"{status.st_ino} {status.st_ctime_ns}"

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
