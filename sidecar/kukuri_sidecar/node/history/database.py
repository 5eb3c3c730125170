"""The SQLite file of one topic's history or state.

Statements run on the event loop. In WAL mode a commit survives a kill without waiting for the disk, so only
``create`` and ``checkpoint`` block and need a thread.
"""

from __future__ import annotations

import os
import sqlite3
import stat
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager, suppress
from typing import Any

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.history.files import MAX_OPEN_FILES
from kukuri_sidecar.node.storage.profile import Profile
from kukuri_sidecar.node.storage.sqlite_damage import is_damage, result_code
from kukuri_sidecar.node.storage.sqlite_scrub import Scrubber
from kukuri_sidecar.node.storage.trouble import Trouble, trouble_of

CACHE_KIB = 192  # for each open file; the system's cache holds the rest
SPARE_PAGES = 1_024  # A file gives back the free pages beyond this many.
LONG_LOG_PAGES = 2_048  # Truncating a log of this size keeps writers waiting for about 5 ms.

ERRORS = (sqlite3.Error, OSError, StorageError, ValueError)
# ``rank`` orders evictions, and is NULL for a row that is never evicted.
_SCHEMA = """
BEGIN;
CREATE TABLE entries (arrival INTEGER PRIMARY KEY, kind INT, position BLOB, flags INT, rank INT,
    checksum BLOB, envelope BLOB);
CREATE INDEX by_position ON entries (kind, position);
CREATE UNIQUE INDEX by_number ON entries (substr(position, 7));
CREATE INDEX by_rank ON entries (substr(position, 7, 32), rank, position) WHERE rank IS NOT NULL;
CREATE TABLE blocks (kind INT, start BLOB, count INT, sum BLOB, PRIMARY KEY (kind, start)) WITHOUT ROWID;
CREATE TABLE sources (source BLOB PRIMARY KEY, low INT, high INT, count INT, time INT, evicted INT,
    evicted_time INT) WITHOUT ROWID;
CREATE INDEX sources_by_time ON sources (time);
CREATE INDEX tombstones ON sources (evicted_time) WHERE evicted > 0;
CREATE TABLE shares (author BLOB PRIMARY KEY, count INT, bytes INT, oldest INT) WITHOUT ROWID;
CREATE INDEX shares_by_count ON shares (count DESC, oldest);
CREATE INDEX shares_by_bytes ON shares (bytes DESC, oldest);
CREATE TABLE totals (json BLOB);
INSERT INTO totals VALUES ('{}');
PRAGMA user_version = 2;
COMMIT;
"""
_TROUBLES: dict[int | None, Trouble] = {
    sqlite3.SQLITE_BUSY: Trouble.BUSY,
    sqlite3.SQLITE_LOCKED: Trouble.BUSY,
    sqlite3.SQLITE_FULL: Trouble.FULL,
}

Values = tuple[Any, ...]  # the columns of a row


class Database:
    """A connection that opens on demand. Without a profile, the database is in memory."""

    def __init__(
        self, profile: Profile | None, name: str, open_files: dict[Database, None], schema: str = _SCHEMA
    ) -> None:
        """``open_files`` is shared by all databases, and holds the most recently used last."""
        self.name = name
        self.trouble: Trouble | None = None  # Why the last statement failed, until ``create`` succeeds.
        self.damage: str | None = None  # What SQLite has called the damage.
        self.is_dirty = False  # Whether the log holds pages, perhaps with deleted text.
        self.is_checkpointing = False
        self.is_locked = False  # True while a checkpoint keeps us from writing.
        self.was_used = False
        self.reuses_log = False  # Whether deleted text may stay in a long log for one more checkpoint.
        self.on_failure: Callable[[], None] = lambda: None
        self.on_unlocked: Callable[[], None] = lambda: None
        self._profile = profile
        self._schema = schema
        self._open_files = open_files
        self._connection: sqlite3.Connection | None = None
        self._is_exclusive = False
        self._scrubber = Scrubber(profile.path / name) if profile else None

    @property
    def is_open(self) -> bool:
        """Whether a connection is open."""
        return self._connection is not None

    @property
    def needs_checkpoint(self) -> bool:
        """Whether the log has pages, or the file may have copies of what was erased."""
        return self.is_dirty or bool(self._scrubber and self._scrubber.is_due)

    def erased(self) -> None:
        """Have the next checkpoints see to it that no copy of the deleted rows stays in the file."""
        if self._scrubber:
            self._scrubber.begin()

    def create(self) -> None:
        """Make the file if it is missing, and see whether it opens. Blocks; notes a failure."""
        try:
            if self._profile and not os.path.lexists(self._profile.path / self.name):
                # SQLite would make the file readable by other users.
                self._profile.write(self.name, b"")
            self._connect().close()
        except ERRORS as exc:
            self._note(exc)
        else:
            self.trouble = None

    def query(self, statement: str, values: Sequence[object] = ()) -> list[Values]:
        """Return the rows of a statement. Raises ``ERRORS``."""
        return self._sql().execute(statement, values).fetchall()

    def cursor(self, statement: str, values: Sequence[object]) -> closing[sqlite3.Cursor]:
        """Return the rows of a statement one by one, for a ``with`` block. Raises ``ERRORS``."""
        return closing(self._sql().execute(statement, values))

    @contextmanager
    def transaction(self) -> Iterator[sqlite3.Connection]:
        """Commit all of a block's statements or none. Raises ``ERRORS``."""
        with self._sql() as sql:
            changes = sql.total_changes
            sql.execute("BEGIN IMMEDIATE")
            yield sql
        self.is_dirty |= self._profile is not None and sql.total_changes != changes

    def fail(self, exc: Exception) -> None:
        """Note why a statement has failed, and have the saver look after it."""
        self._note(exc)
        self.on_failure()

    def _note(self, exc: Exception) -> None:
        self.trouble = classify(exc)
        if is_damage(exc):
            # The error's text could leak a path or a message.
            self.damage = getattr(exc, "sqlite_errorname", type(exc).__name__)

    @property
    def can_share(self) -> bool:
        """Whether ``checkpoint`` may run in a thread, on a connection of its own."""
        return not self._is_exclusive

    def checkpoint(self, empties_log: bool) -> bool:
        """Move the log into the file and wait for the disk; return False if the log is not empty yet.

        Blocks, and raises ``ERRORS``. Nobody can write while it ``empties_log``.
        """
        if self._is_exclusive:
            return _checkpoint(self._sql(), empties_log, self._scrubber, self.reuses_log)
        with closing(self._connect()) as sql:
            return _checkpoint(sql, empties_log, self._scrubber, self.reuses_log)

    def close(self) -> None:
        """Close the file, which also empties its log. The next statement opens it again."""
        if self._connection and self._profile:
            self._open_files.pop(self, None)
            with suppress(sqlite3.Error):
                self._connection.close()
            self._connection, self.is_dirty = None, False
            if self._scrubber:
                self._scrubber.close()

    def _sql(self) -> sqlite3.Connection:
        self.was_used = True
        if self._connection is None:
            self._connection = self._connect()
        if self._profile:
            files = self._open_files
            files.pop(self, None)
            if len(files) >= MAX_OPEN_FILES:
                next(other for other in files if not other.is_checkpointing).close()
            files[self] = None
        return self._connection

    def _connect(self) -> sqlite3.Connection:
        if self._profile is None:
            return _open(":memory:", self._schema, is_exclusive=False)
        path = self._profile.path / self.name
        if not stat.S_ISREG(path.lstat().st_mode):
            raise sqlite3.DatabaseError("not a regular file")
        try:
            return _open(str(path), self._schema, is_exclusive=self._is_exclusive)
        except sqlite3.OperationalError as exc:
            if self._connection or result_code(exc) not in (sqlite3.SQLITE_IOERR, sqlite3.SQLITE_CANTOPEN):
                raise
        # A full disk and some file systems have no shared memory, which a sole user does not need.
        self._is_exclusive = True
        return _open(str(path), self._schema, is_exclusive=True)


def classify(exc: Exception) -> Trouble:
    """Tell a lock and a full disk from other failures."""
    return _TROUBLES.get(result_code(exc)) or trouble_of(exc)


def _open(path: str, schema: str, *, is_exclusive: bool) -> sqlite3.Connection:
    sql = sqlite3.connect(
        path, timeout=0, isolation_level=None, check_same_thread=False, cached_statements=40
    )
    try:
        sql.executescript(
            f"PRAGMA locking_mode = {'EXCLUSIVE' if is_exclusive else 'NORMAL'}; PRAGMA secure_delete = ON;"
            f"PRAGMA cache_size = -{CACHE_KIB}; PRAGMA wal_autocheckpoint = 0; PRAGMA temp_store = MEMORY;"
            "PRAGMA synchronous = NORMAL"
        )
        if sql.execute("PRAGMA user_version").fetchall() == [(0,)]:
            sql.executescript(f"PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL; {schema}")
    except BaseException:
        sql.close()
        raise
    return sql


def _checkpoint(
    sql: sqlite3.Connection, empties_log: bool, scrubber: Scrubber | None, reuses_log: bool
) -> bool:
    if not empties_log:
        # Each pass leaves what was written meanwhile, so a second one shortens the time of the lock.
        if sql.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()[0][1] >= LONG_LOG_PAGES:
            sql.execute("PRAGMA wal_checkpoint(PASSIVE)").fetchall()
        return True
    try:
        if sql.execute("PRAGMA freelist_count").fetchall()[0][0] > SPARE_PAGES:
            sql.executescript(f"PRAGMA incremental_vacuum({SPARE_PAGES})")
        is_busy, pages, _ = sql.execute("PRAGMA wal_checkpoint(RESTART)").fetchall()[0]
        is_reused = reuses_log and pages >= LONG_LOG_PAGES
        if is_busy or (not is_reused and sql.execute("PRAGMA wal_checkpoint(TRUNCATE)").fetchall()[0][0]):
            return False
        with sql:
            sql.execute("BEGIN IMMEDIATE")
            ((version, page_bytes),) = sql.execute(
                "SELECT * FROM pragma_user_version, pragma_page_size"
            ).fetchall()
            if scrubber and scrubber.is_due and not is_reused:
                scrubber.step(page_bytes)
                sql.execute("PRAGMA shrink_memory")  # Other connections drop their caches after our write.
            # This cuts off what a reused log has of earlier rounds.
            sql.execute(f"PRAGMA journal_size_limit = {pages * page_bytes}")
            # The first write to an empty log waits for the disk, which must not happen on the event loop.
            sql.execute(f"PRAGMA user_version = {version}")
    except sqlite3.OperationalError as exc:
        if classify(exc) is not Trouble.BUSY:
            raise
        return False
    return not is_reused
