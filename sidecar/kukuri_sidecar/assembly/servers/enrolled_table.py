"""The table of a keeper's enrolled groups, which ``rooms`` also uses while the keeper runs. It blocks."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import astuple, dataclass, field, replace
from pathlib import Path
from typing import Any, Literal, NamedTuple

from kukuri_sidecar.assembly.servers.enrolled_marks import give_to_owner
from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.profile import FILE_MODE
from kukuri_sidecar.node.storage.sealed_table import TABLE_FILE, opened_key, sealed_key
from kukuri_sidecar.node.storage.sqlite_damage import is_damage
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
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
_SERIALS_SCHEMA = "CREATE TABLE IF NOT EXISTS serials (id BLOB PRIMARY KEY, serial INT) WITHOUT ROWID"
MARK_FILE = "expiry.mark"
# Each kind of data has a fixed fraction of the quota, so that pictures never push out messages.
FILES_PART, HISTORY_PART, STATE_PART, LOG_PART = 2, 4, 8, 32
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


class Change(NamedTuple):
    """Of a deleted group only the id stays, and without a state no row. The serial 0 stands for none."""

    group_id: TopicId
    state: State | None
    serial: int | None = None
    quota_bytes: int | None = None


class EnrolledTable:
    """Each method raises StorageError. Reading writes nothing, so it works on a full disk."""

    def __init__(self, folder: Path, storage_key: bytes | None = None) -> None:
        self._path, self._key = folder / TABLE_FILE, storage_key
        self._is_idle_void = False

    def exists(self) -> bool:
        """Return whether anything was ever written."""
        return os.path.lexists(self._path)

    def read(self, *states: State) -> list[Row]:
        """Return the rows in these states."""
        with self._reading() as sql:
            return [*map(self._row, _select(sql, "groups", "state", states))]

    def read_with_serials(
        self, groups: Collection[TopicId] | None
    ) -> tuple[dict[TopicId, Row], dict[TopicId, int]]:
        """Return the rows of these groups or of all, and the serials of their newest marks."""
        with self._reading() as sql:
            rows = {row.group_id: row for row in map(self._row, _select(sql, "groups", "id", groups))}
            return rows, {TopicId(one): serial for one, serial in _select(sql, "serials", "id", groups)}

    def add(self, row: Row, serial: int | None = None) -> None:
        """Save a group's whole row."""
        row = replace(row, access_key=sealed_key(self._key, row.group_id, row.access_key))
        with self._transaction() as sql:
            sql.execute("REPLACE INTO groups VALUES (?, ?, ?, ?, ?, ?, ?)", astuple(row))
            _set_serial(sql, row.group_id, serial)

    def update(self, rows: Sequence[Row]) -> None:
        """Save the quotas and the times of use."""
        with self._transaction() as sql:
            values = [(one.quota_bytes, one.used_ms, one.group_id) for one in rows]
            sql.executemany("UPDATE groups SET quota_bytes = ?, used_ms = ? WHERE id = ?", values)

    def move(self, group_id: TopicId, state: State | None, serial: int | None = None) -> None:
        """Make one change."""
        self.change([Change(group_id, state, serial)])

    def change(self, changes: Sequence[Change]) -> None:
        """Make all of these changes or none."""
        if not changes:
            return
        with self._transaction() as sql:
            for group_id, state, serial, quota_bytes in changes:
                if state is None:
                    sql.execute("DELETE FROM groups WHERE id = ?", [group_id])
                elif state == "deleted":
                    sql.execute("REPLACE INTO groups VALUES (?, x'', x'', NULL, 0, 0, ?)", [group_id, state])
                else:
                    update = (
                        "UPDATE groups SET state = ?, quota_bytes = coalesce(?, quota_bytes) WHERE id = ?"
                    )
                    sql.execute(update, [state, quota_bytes, group_id])
                _set_serial(sql, group_id, serial)

    def banned(self) -> set[TopicId]:
        """Return the ids of the deleted groups."""
        return {one.group_id for one in self.read("deleted")}

    def read_idle(self) -> tuple[float, dict[TopicId, Idle]]:
        """Return the clock and the idle groups. A copy of the table has none, as it lacks later visits."""
        with self._reading() as sql:
            clocks = [clock_s for _, clock_s, mark in _select(sql, "clock") if mark == self._mark()]
            self._is_idle_void = not clocks
            if not clocks:
                return 0.0, {}
            return clocks[0], {TopicId(row[0]): Idle(*row[1:]) for row in _select(sql, "idle")}

    def save_idle(self, clock_s: float, begun: Mapping[TopicId, Idle], ended: Sequence[TopicId]) -> None:
        """Save the clock, and the changes among the idle groups."""
        with self._transaction() as sql:
            self._path.with_name(MARK_FILE).touch(FILE_MODE)  # If the rest fails, this voids the counts.
            sql.executescript(_IDLE_SCHEMA)
            if self._is_idle_void:
                sql.execute("DELETE FROM idle")
            sql.executemany("DELETE FROM idle WHERE id = ?", [(one,) for one in ended])
            sql.executemany("REPLACE INTO idle VALUES (?, ?, ?)", [(one, *begun[one]) for one in begun])
            sql.execute("REPLACE INTO clock VALUES (0, ?, ?)", [clock_s, self._mark()])
        self._is_idle_void = False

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

    def _row(self, values: Sequence[Any]) -> Row:
        return Row(TopicId(values[0]), opened_key(self._key, *values[:2]), *values[2:7])

    @contextmanager
    def _reading(self) -> Iterator[sqlite3.Connection]:
        with (
            _typed_errors(),
            closing(sqlite3.connect(self._path if self._path.exists() else ":memory:")) as sql,
        ):
            sql.execute("BEGIN")
            yield sql

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        with _typed_errors():
            if not self._path.exists():
                self._path.touch(FILE_MODE)
                give_to_owner(self._path)
            with closing(sqlite3.connect(self._path)) as sql, sql:
                sql.executescript(_SCHEMA)
                yield sql


def _select(
    sql: sqlite3.Connection, table: str, column: str = "", values: Collection[object] | None = None
) -> list[Any]:
    """Return the rows with one of these values, or all. A table that was never written has none."""
    if not sql.execute("SELECT 1 FROM sqlite_master WHERE name = ?", [table]).fetchall():
        return []
    read = f"SELECT * FROM {table}"  # noqa: S608 - the names are constants
    if values is None:
        return sql.execute(read).fetchall()
    return [row for one in values for row in sql.execute(f"{read} WHERE {column} = ?", [one])]


def _set_serial(sql: sqlite3.Connection, group_id: TopicId, serial: int | None) -> None:
    if serial:
        sql.execute(_SERIALS_SCHEMA)
        sql.execute("REPLACE INTO serials VALUES (?, ?)", [group_id, serial])
    elif serial == 0 and _select(sql, "serials", "id", [group_id]):
        sql.execute("DELETE FROM serials WHERE id = ?", [group_id])


@contextmanager
def _typed_errors() -> Iterator[None]:
    try:
        yield
    except (sqlite3.Error, OSError) as exc:
        reason = exc.strerror if isinstance(exc, OSError) else exc
        advice = "; move that file away, which keeps the data and the bans" if is_damage(exc) else ""
        raise StorageError(f"cannot use {TABLE_FILE}: {reason}{advice}", operation="write") from exc
