"""The SQLite file that holds one topic's history between runs. Every method blocks: call it in a thread."""

from __future__ import annotations

import logging
import os
import sqlite3
import stat
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.salvage_sqlite import check_pages, salvage_rows
from kukuri_sidecar.wire.hashes import content_hash

_SETUP = """
PRAGMA secure_delete = ON;
CREATE TABLE IF NOT EXISTS messages (position BLOB PRIMARY KEY, envelope BLOB, checksum BLOB);
"""
_SELECT = "SELECT position, envelope, checksum FROM messages"

_log = logging.getLogger(__name__)


class HistoryDatabase:
    """Saves an ``Archive`` to disk. Errors are only logged, because the archive still works in memory."""

    def __init__(self, profile: Profile, name: str) -> None:
        self._profile = profile
        self._name = name
        self._path = profile.path / name
        # A copy of the rows on disk, so that a save writes only changes. It is None after a failed write,
        # which forces a full rewrite.
        self._saved: dict[bytes, bytes] | None = {}
        self._is_damaged = False  # True while a damaged file still has to be moved aside as ``*.corrupt``.
        self.warning: str | None = None

    def load(self) -> dict[bytes, bytes]:
        """Return the saved rows. A damaged file is renamed, and its intact rows go into a new file."""
        try:
            if not self._path.exists():
                return {}
            with self._transaction() as database:
                check_pages(database)
                # Use ``fetchall`` so that no cursor keeps the file open after an error. We rename a damaged
                # file, and Windows cannot rename open files.
                rows = dict(map(_checked, database.execute(_SELECT).fetchall()))
        except (sqlite3.Error, OSError, StorageError, ValueError) as exc:
            # We catch ValueError because sqlite3 raises it if a damaged schema contains invalid UTF-8.
            rows = self._salvage()
            self._set_aside(exc, rows)
            self.save(rows)
        else:
            self._saved = rows
        return rows

    def save(self, rows: dict[bytes, bytes]) -> bool:
        """Write the changed rows to disk in one transaction; return True on success."""
        if rows == self._saved:
            return True
        try:
            self._move_if_damaged()
            saved = self._saved if self._saved and self._path.exists() else {}
            with self._transaction() as database:
                if not saved:
                    database.execute("DELETE FROM messages")
                gone = [(position,) for position in saved if position not in rows]
                changed = [(*row, _checksum(*row)) for row in rows.items() if saved.get(row[0]) != row[1]]
                database.executemany("DELETE FROM messages WHERE position = ?", gone)
                database.executemany("REPLACE INTO messages VALUES (?, ?, ?)", changed)
        except (sqlite3.OperationalError, OSError, StorageError) as exc:
            if self._saved is not None:
                _log.warning("a topic's history cannot be saved (%s): check the disk", _cause(exc))
        except (sqlite3.Error, ValueError) as exc:
            self._set_aside(exc, rows)
        else:
            self._saved = rows
            return True
        self._saved = None
        return False

    @contextmanager
    def _transaction(self) -> Iterator[sqlite3.Connection]:
        if not self._path.exists():
            # Create the file ourselves, because SQLite would make it readable by other users.
            self._profile.write(self._name, b"")
        if not stat.S_ISREG(self._path.lstat().st_mode):
            raise sqlite3.DatabaseError("not a regular file")
        with closing(sqlite3.connect(self._path, timeout=0.5)) as database, database:
            database.executescript(_SETUP)
            yield database

    def _salvage(self) -> dict[bytes, bytes]:
        rows = []
        with suppress(OSError):
            if stat.S_ISREG(self._path.lstat().st_mode):
                for row in salvage_rows(self._path):
                    with suppress(sqlite3.DatabaseError):
                        rows.append(_checked(row))
        return dict(rows)

    def _set_aside(self, exc: Exception, rows: dict[bytes, bytes]) -> None:
        self.warning = (
            f"a topic's history file is damaged ({_cause(exc)}) and is kept as history-*.corrupt; "
            f"its {sum(map(bool, rows.values()))} intact messages are used"
        )
        _log.warning("%s", self.warning)
        self._is_damaged = True
        with suppress(StorageError):
            self._move_if_damaged()

    def _move_if_damaged(self) -> None:
        if self._is_damaged and os.path.lexists(self._path):
            self._profile.set_aside(self._name)
        self._is_damaged = False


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


def _cause(exc: Exception) -> str:
    """Return the error's name for logging; its text could leak a path or message content."""
    return getattr(exc, "sqlite_errorname", type(exc).__name__)
