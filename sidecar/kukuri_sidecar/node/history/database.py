"""An SQLite file that holds one topic's history between runs. Every method blocks: call it in a thread."""

from __future__ import annotations

import logging
import os
import sqlite3
import stat
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager, suppress
from itertools import islice
from pathlib import Path
from typing import TypeVar

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.sqlite_damage import check_pages, is_damage, readable_rows, result_code
from kukuri_sidecar.node.storage.trouble import Trouble, trouble_of
from kukuri_sidecar.proto.history.limits import (
    DEFAULT_LIMITS,
    LONGEST_HOURS,
    MAX_BYTES,
    MAX_MESSAGES,
    HistoryLimits,
)
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.history import time_of

# We wait only briefly for a lock, because the other topics and the shutdown wait behind us.
LOCK_WAIT_S = 0.05
# Rows per statement. Each statement hands the interpreter lock to the event loop, at the cost of a switch.
BATCH_ROWS = 32

_SETUP = """
PRAGMA secure_delete = ON;
CREATE TABLE IF NOT EXISTS messages (position BLOB PRIMARY KEY, envelope BLOB, checksum BLOB);
"""
_SELECT = "SELECT position, envelope, checksum FROM messages"
_ERRORS = (sqlite3.Error, OSError, StorageError, ValueError)
_TROUBLES: dict[int | None, Trouble] = {
    sqlite3.SQLITE_BUSY: Trouble.BUSY,
    sqlite3.SQLITE_LOCKED: Trouble.BUSY,
    sqlite3.SQLITE_FULL: Trouble.FULL,
}

_T = TypeVar("_T")
_log = logging.getLogger(__name__)


class HistoryDatabase:
    """Reads and writes the rows of an ``Archive``. It raises no errors; ``trouble`` tells of the last one."""

    def __init__(self, profile: Profile, name: str) -> None:
        self._profile = profile
        self._name = name
        self._path = profile.path / name
        self._is_damaged = False  # True while a damaged file still has to be moved aside as ``*.corrupt``.
        self.is_unread = False  # True after a failed ``load``: a save would delete rows that we never saw.
        self.trouble: Trouble | None = None
        self.warning: str | None = None

    def load(self) -> dict[bytes, bytes]:
        """Return the saved rows. A damaged file is renamed, and its readable rows go into a new file."""
        self.is_unread, self.trouble = False, None
        try:
            if not self._path.exists():
                return {}
            with self._connection() as database:
                check_pages(database)
                # Use ``fetchall`` so that no cursor keeps the file open after an error. We rename a damaged
                # file, and Windows cannot rename open files.
                return dict(map(_checked, database.execute(_SELECT).fetchall()))
        except _ERRORS as exc:
            if not is_damage(exc):
                self.is_unread, self.trouble = True, _trouble(exc)
                return {}
            rows = self._salvage()
            self._note_damage(exc, f"its {sum(map(bool, rows.values()))} intact messages are used")
        self.save(rows)
        return rows

    def save(self, rows: Mapping[bytes, bytes]) -> bool:
        """Make the file hold exactly ``rows``, writing only the differences; return True on success."""
        return self._write(rows, None)

    def update(self, added: Mapping[bytes, bytes], removed: Sequence[bytes]) -> bool:
        """Apply changes in one transaction; return True on success. After a failure, call ``save``."""
        return os.path.lexists(self._path) and self._write(added, removed)

    def remove(self) -> None:
        """Delete the file, if that is possible now."""
        with suppress(OSError):
            self._path.unlink(missing_ok=True)

    def _write(self, rows: Mapping[bytes, bytes], removed: Sequence[bytes] | None) -> bool:
        try:
            if self._is_damaged and os.path.lexists(self._path):
                self._profile.set_aside(self._name)
            self._is_damaged = False
            with self._connection() as database:
                # Take the lock first, so that no work is wasted while another program reads.
                database.execute("BEGIN EXCLUSIVE")
                if removed is None:
                    saved = dict(database.execute("SELECT position, length(envelope) FROM messages"))
                    removed = [position for position in saved if position not in rows]
                    rows = {key: content for key, content in rows.items() if saved.get(key) != len(content)}
                for batch in _batches(removed):
                    marks = ",".join("?" * len(batch))
                    database.execute(f"DELETE FROM messages WHERE position IN ({marks})", batch)  # noqa: S608
                for pairs in _batches(rows.items()):
                    marks = ",".join(["(?,?,?)"] * len(pairs))
                    values = [value for row in pairs for value in (*row, _checksum(*row))]
                    database.execute(f"REPLACE INTO messages VALUES {marks}", values)  # noqa: S608
        except _ERRORS as exc:
            self.trouble = _trouble(exc)
            if is_damage(exc):
                self._note_damage(exc, "it is written again from memory")
            return False
        self.trouble = None
        return True

    @contextmanager
    def _connection(self) -> Iterator[sqlite3.Connection]:
        if not self._path.exists():
            # Create the file ourselves, because SQLite would make it readable by other users.
            self._profile.write(self._name, b"")
        if not stat.S_ISREG(self._path.lstat().st_mode):
            raise sqlite3.DatabaseError("not a regular file")
        with closing(sqlite3.connect(self._path, timeout=LOCK_WAIT_S)) as database, database:
            database.executescript(_SETUP)
            yield database

    def _salvage(self) -> dict[bytes, bytes]:
        rows = []
        with suppress(OSError):
            if stat.S_ISREG(self._path.lstat().st_mode):
                for row in readable_rows(self._path, "messages", "rowid"):
                    with suppress(sqlite3.DatabaseError):
                        rows.append(_checked(row))
        return dict(rows)

    def _note_damage(self, exc: Exception, outcome: str) -> None:
        # The error's text could leak a path or a message.
        cause = getattr(exc, "sqlite_errorname", type(exc).__name__)
        self.warning = (
            f"a topic's history file is damaged ({cause}) and is kept as history-*.corrupt; {outcome}"
        )
        _log.warning("%s", self.warning)
        self._is_damaged = True


def limits_to_hold(path: Path, wall_ms: int) -> HistoryLimits | None:
    """Guess the limits of a file from its content, rather too high than too low; None if it is unreadable."""
    columns = "count(*), sum(length(envelope)), min(position), max(position)"
    query = f"SELECT {columns} FROM messages WHERE length(envelope)"  # noqa: S608
    try:
        with closing(sqlite3.connect(f"{path.as_uri()}?mode=rw", uri=True, timeout=LOCK_WAIT_S)) as database:
            count, size, oldest, newest = database.execute(query).fetchone()
        # A node that stays alone can hold messages of twice its window.
        hours = count and (time_of(newest) - time_of(oldest)) // 3_600_000 // 2
    except (*_ERRORS, TypeError):
        return None
    least = DEFAULT_LIMITS
    if not count or (count <= least.max_messages and size <= least.max_bytes and hours < least.hours):
        return least
    return HistoryLimits(
        min(LONGEST_HOURS, max(least.hours, 2 * (wall_ms - time_of(oldest)) // 3_600_000)),
        min(MAX_MESSAGES, max(least.max_messages, 2 * count)),
        min(MAX_BYTES, max(least.max_bytes, 2 * size)),
    )


def _batches(items: Iterable[_T]) -> Iterator[list[_T]]:
    remaining = iter(items)
    while batch := list(islice(remaining, BATCH_ROWS)):
        yield batch


def _checksum(position: bytes, envelope: bytes) -> bytes:
    return content_hash(position + envelope)[:8]


def _checked(row: tuple[object, ...]) -> tuple[bytes, bytes]:
    """Return the row's (position, envelope), or raise DatabaseError if the checksum is wrong.

    SQLite does not detect corrupt values, and peers would ban us for sending a corrupt message.
    """
    match row:
        case (bytes(position), bytes(envelope), checksum) if checksum == _checksum(position, envelope):
            return position, envelope
    raise sqlite3.DatabaseError("wrong checksum")


def _trouble(exc: Exception) -> Trouble:
    return _TROUBLES.get(result_code(exc)) or trouble_of(exc)
