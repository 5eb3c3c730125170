"""The connections to one SQLite file: the storage thread's, which writes, and the event loop's."""

from __future__ import annotations

import os
import stat
import sys
import weakref
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager, nullcontext, suppress
from pathlib import Path, PurePath
from threading import RLock
from typing import Literal, TypeVar
from urllib.parse import quote

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage import sqlite_log
from kukuri_sidecar.node.storage.names import RESCUED_SUFFIX
from kukuri_sidecar.node.storage.profile import TEMPORARY_SUFFIX, Profile
from kukuri_sidecar.node.storage.sqlite_damage import result_code
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.node.storage.sqlite_scrub import Scrubber
from kukuri_sidecar.node.storage.trouble import Trouble
from kukuri_sidecar.node.storage.writer import Writer

ERRORS = (sqlite3.Error, OSError, StorageError, ValueError)

WRITE_CACHE_KIB, READ_CACHE_KIB = 192, 64  # The system's cache holds the rest.
# One message changes a page in each of eleven tables and indexes, so a new history gets small pages.
# The numbers of pages below are those of the usual size.
PAGE_BYTES, HISTORY_PAGE_BYTES = 4_096, 2_048
LOG_PAGES = 1_000  # A longer log is checkpointed at once, which keeps each checkpoint short.
# A log of additions waits for its checkpoint until it has this size, or so many saves have found nothing new.
WAITING_LOG_BYTES, IDLE_SAVES = 3 << 20, 10
CACHED_FILES = 8  # Only the files that were written last, or read last, keep their cache.
SPARE_PAGES, FREED_PAGES = 256, 256  # A file with more free pages gives back so many in each step.
# Our two connections lock each other for moments. Another program's reader can hold up a checkpoint for long.
BUSY_MS, CHECKPOINT_BUSY_MS = 250, 20

_T = TypeVar("_T")


class SqliteFile:
    """The event loop calls ``reader`` while it holds ``read_lock``, and ``needs_create``.

    All else is for the storage thread. Every method raises ``ERRORS``. Connections open on demand; without a
    profile there is one, in memory.
    """

    def __init__(self, writer: Writer, name: str, schema: str) -> None:
        self.read_lock = RLock()
        self.is_dirty = False  # Whether a checkpoint has something to do.
        self.can_shrink = False  # Whether the last step of shrinking has left too many free pages.
        self.was_used = False
        self._pool, self._profile = writer, writer.profile
        self.name, self._schema = name, schema
        self._path = writer.profile.path / name if writer.profile else Path()
        self._writing: sqlite3.Connection | None = None
        self._reading: sqlite3.Connection | None = None
        self._is_shared = False  # Whether both threads use the connection that writes.
        self._inodes: list[int] = []
        self._scrubber = Scrubber(self._path)
        self._log = Path(f"{self._path}-wal")
        self._may_wait = False  # Whether all that makes the file dirty are commits that only added.
        self._only_adds = False  # What the running transaction has claimed.
        self._saves = 0  # Since the last change.
        self._is_log_named = False  # Whether the folder's entry of the log is flushed.

    def reader(self) -> sqlite3.Connection:
        """Return the connection to read from."""
        if self._profile is None:
            return self._open()
        self.was_used, files = True, self._pool.reading
        if self not in files:
            self._make_room_to_read()
        if not (self._reading or self._writing):
            try:
                self._reading = connect_read_only(self._path)
                self._inodes = self._read_inodes()
            except sqlite3.OperationalError as exc:
                if not _lacks_shared_memory(exc):
                    raise
                self._connect(is_shared=True)
        files.use(self)
        self._make_room_to_cache(self._pool.read_cached, lambda other: other._reading)
        return self._reading or self._open()

    def needs_create(self) -> bool:
        """Return False if ``create`` would only close another file for nothing. The event loop calls it."""
        files = self._pool.writing
        if self._profile is None or self._writing or len(files) < min(files.max_quiet, self._pool.max_files):
            return True
        if os.path.lexists(self._beside(RESCUED_SUFFIX)) or not os.access(self._path, os.W_OK):
            return True
        with self.read_lock:
            with suppress(*ERRORS):
                if not (os.path.lexists(self._log) and self._log.lstat().st_size):
                    sql = self.reader()
                    is_logged = sql.execute("PRAGMA journal_mode").fetchall() == [("wal",)]
                    if is_logged and _value(sql, "PRAGMA user_version") and not _can_shrink(sql):
                        return False
            self.disconnect()
        return True

    def create(self) -> None:
        """Make the file if it is missing, and see whether it opens."""
        self._rescue_if_replaced()
        self._may_wait = False
        if self._profile and not self._writing:
            self._take_rescued()
            if not os.path.lexists(self._path):
                self._profile.write(self.name, b"")  # SQLite would make it readable by other users.
            with suppress(FileNotFoundError):
                if self._log.stat().st_size:
                    self._take_over_log()
        with self._connection() as sql:
            self.is_dirty |= _can_shrink(sql)

    def transact(self, change: Callable[[sqlite3.Connection], _T]) -> _T:
        """Commit all of ``change`` or nothing."""
        may_wait = self._may_wait or not self.is_dirty
        self._may_wait = self._only_adds = False  # After a failure, a full disk needs the log's room.
        with self._connection() as sql, sql:
            changes = sql.total_changes
            sql.execute("BEGIN IMMEDIATE")
            result = change(sql)
            if sql.total_changes != changes:
                self.is_dirty, self._saves = True, 0
                may_wait &= self._only_adds
        self._may_wait = may_wait
        self._rescue_if_replaced()
        return result

    def only_added(self) -> None:
        """Claim that the running transaction deletes and replaces no text, so that a checkpoint may wait."""
        self._only_adds = True

    def erased(self) -> None:
        """Have the next checkpoints see to it that no copy of the deleted rows stays in the file."""
        self._scrubber.begin()
        self.is_dirty = True

    def save(self) -> Literal["checkpointed", "unchanged", "unflushed"]:
        """Make a checkpoint unless it may wait. After "unflushed", the caller must ``flush_log``."""
        self._rescue_if_replaced()
        self._saves += 1
        if self._may_wait and self._saves <= IDLE_SAVES and not (self._scrubber.is_due or self._is_shared):
            if self._saves > 1:
                return "unchanged"
            with suppress(*ERRORS), self._connection() as sql:  # The checkpoint reports a lasting failure.
                if self._log.stat().st_size < WAITING_LOG_BYTES and sqlite_log.mark(sql, self._log):
                    return "unflushed"
        self.checkpoint()
        return "checkpointed"

    def flush_log(self) -> None:
        """Another thread calls this while commits go on, but no checkpoint. If it fails, make one."""
        if self._profile and not self._is_log_named:
            self._profile.flush_names()
            self._is_log_named = True
        sqlite_log.flush(self._log)

    def checkpoint(self) -> None:
        """Flush the log into the file and empty it. Then take a step of shrinking and of scrubbing."""
        self._may_wait = False
        self._rescue_if_replaced()
        with self._connection() as sql:
            self._shrink(sql)
            sql.execute(f"PRAGMA busy_timeout = {CHECKPOINT_BUSY_MS}")
            try:
                is_held_up = _value(sql, "PRAGMA wal_checkpoint(TRUNCATE)")
            finally:
                sql.execute(f"PRAGMA busy_timeout = {BUSY_MS}")
            if is_held_up:  # SQLite does not flush a log of which it can move nothing.
                self.flush_log()
                return
            if self._scrubber.is_due:
                self._scrub(sql)
            self.is_dirty = self._scrubber.is_due or _can_shrink(sql)
        if self._is_shared and not self.is_dirty:  # The disk may have room for two connections again.
            self.disconnect()

    def shrink(self) -> None:
        """Take a further step of shrinking, which the next checkpoint completes."""
        self._may_wait = False
        with self._connection() as sql:
            self._shrink(sql)

    def _shrink(self, sql: sqlite3.Connection) -> None:
        self.can_shrink = False
        if _can_shrink(sql):
            self.is_dirty = True
            with suppress(sqlite3.OperationalError):  # A full disk needs the checkpoint first.
                sql.executescript(f"PRAGMA incremental_vacuum({_scaled(sql, FREED_PAGES)})")
                self.can_shrink = _can_shrink(sql)
            if self._scrubber.is_due:  # Pages have moved into the part that it has done.
                self._scrubber.begin()

    def close(self, *, for_good: bool = False) -> None:
        """Close the file without flushing it. The next use opens it again."""
        if self._profile:
            try:
                self._rescue_if_replaced()
            except ERRORS:
                if for_good:  # A later rescue would bring back a file that has been deleted.
                    self.disconnect()
                raise
            self.disconnect()

    # --- connections ---------------------------------------------------------------------------------------

    @contextmanager
    def _connection(self) -> Iterator[sqlite3.Connection]:
        files, self.was_used = self._pool.writing, True
        if self._writing is None:
            for other in files.surplus(self._pool.max_files):
                with suppress(*ERRORS):  # It stays open, and its own next use reports the failure.
                    other.close()
        sql = self._open()
        if self._profile:
            files.use(self)
            self._make_room_to_cache(self._pool.write_cached, lambda other: other._writing)
        with self.read_lock if self._is_shared else nullcontext():
            yield sql

    def _open(self) -> sqlite3.Connection:
        if self._writing:
            return self._writing
        with self.read_lock:
            if self._profile and not self._writing:
                self._take_rescued()
                if self._reading and self._read_inodes() != self._inodes:
                    self.disconnect()  # It would never see what we write to the new files.
            try:
                return self._writing or self._connect(is_shared=False)
            except sqlite3.OperationalError as exc:
                if self._reading or not _lacks_shared_memory(exc):
                    raise
            return self._connect(is_shared=True)

    def _connect(self, *, is_shared: bool) -> sqlite3.Connection:
        sql = _connect(
            _uri(self._path, "rw") if self._profile else ":memory:",
            f"PRAGMA locking_mode = {'EXCLUSIVE' if is_shared else 'NORMAL'}; PRAGMA secure_delete = ON;"
            "PRAGMA synchronous = NORMAL; PRAGMA checkpoint_fullfsync = ON",
        )
        try:
            if not _value(sql, "PRAGMA user_version"):
                page_bytes = HISTORY_PAGE_BYTES if self.name.startswith("history-") else PAGE_BYTES
                sql.executescript(
                    f"PRAGMA page_size = {page_bytes if self._profile else PAGE_BYTES};"
                    f"PRAGMA auto_vacuum = INCREMENTAL; PRAGMA journal_mode = WAL; {self._schema}"
                )
                self.is_dirty = True
            else:  # A copy, such as one by VACUUM INTO, is in rollback mode. The read opens the log.
                sql.executescript("PRAGMA journal_mode = WAL; PRAGMA user_version")
            # Set earlier, the cache would have as many pages as fit at the default size of a page.
            sql.executescript(f"PRAGMA cache_size = -{WRITE_CACHE_KIB}")
            sql.executescript(f"PRAGMA wal_autocheckpoint = {_scaled(sql, LOG_PAGES)}")
            # Opened later, the reader could get files that have replaced those of this connection.
            if self._profile and not (is_shared or self._reading):
                self._reading = connect_read_only(self._path)
        except BaseException:
            sql.close()
            raise
        if self._profile is None:  # It must outlast ``close``, as a node with a new key inherits it.
            weakref.finalize(self, sql.close)
        self._is_shared, self._inodes, self._writing = is_shared, self._read_inodes(), sql
        return sql

    def disconnect(self) -> None:
        """Close the file, even if another has taken its name."""
        with self.read_lock:
            # The last connection to close checkpoints and deletes the log, unless it is read-only.
            for sql in (self._writing, self._reading) if self.is_dirty else (self._reading, self._writing):
                if sql:
                    sql.close()
            self._writing = self._reading = None
            self._is_shared = self._is_log_named = False
            self._may_wait = False  # Each opening reads the whole log, and nobody guards a closed file.
            self._scrubber.close()
            self._pool.write_cached.pop(self, None)
            self._pool.read_cached.pop(self, None)
            self._pool.writing.pop(self, None)
            self._pool.reading.pop(self, None)

    def _make_room_to_cache(
        self, files: dict[SqliteFile, None], connection_of: Callable[[SqliteFile], sqlite3.Connection | None]
    ) -> None:
        files.pop(self, None)
        files[self] = None
        for other in list(files)[:-CACHED_FILES]:
            with other._if_idle() as is_idle, suppress(*ERRORS):
                if is_idle:
                    files.pop(other, None)
                    if sql := connection_of(other):
                        sql.execute("PRAGMA shrink_memory")

    def _make_room_to_read(self) -> None:
        files = self._pool.reading
        for other in files.surplus(self._pool.max_read_files):
            # On Windows even a read-only connection flushes the log, if it is the last to close.
            if other._is_shared or (sys.platform == "win32" and other.is_dirty):
                files.pop(other, None)
                self._pool.submit(other.close)
                continue
            with other._if_idle() as is_idle:
                if is_idle:
                    files.pop(other, None)
                    if other._reading and not other._writing:
                        other._reading.close()
                        other._reading = None

    @contextmanager
    def _if_idle(self) -> Iterator[bool]:
        """Hold ``read_lock`` if it is free. The other thread may hold it for as long as a flush takes."""
        is_idle = self.read_lock.acquire(blocking=False)
        try:
            yield is_idle
        finally:
            if is_idle:
                self.read_lock.release()

    # --- what SQLite does not do ---------------------------------------------------------------------------

    def _take_over_log(self) -> None:
        self.is_dirty = True
        with suppress(*ERRORS), self._connection() as sql:
            if sqlite_log.is_marked(sql, self._log):
                return
        self.erased()  # A kill may have cut an erasure short.

    def _scrub(self, sql: sqlite3.Connection) -> None:
        with sql:
            sql.execute("BEGIN IMMEDIATE")
            self._scrubber.step(_value(sql, "PRAGMA page_size"), bool(_value(sql, "PRAGMA auto_vacuum")))
            sql.execute("PRAGMA shrink_memory")  # A cached page would bring the old bytes back.
            if self._scrubber.is_due:  # A log that is not empty tells the next process to go on.
                sql.execute(f"PRAGMA user_version = {_value(sql, 'PRAGMA user_version')}")

    def _rescue_if_replaced(self) -> None:
        """Our connection still has the old files, which have lost their names but hold every commit."""
        profile, sql = self._profile, self._writing
        if profile is None or sql is None or self._read_inodes() == self._inodes:
            return
        profile.report("replaced files", Trouble.REPLACED)
        with self.read_lock if self._is_shared else nullcontext():
            _copy(sql, profile, self.name + RESCUED_SUFFIX)
        with self.read_lock:
            self.disconnect()
            self.erased()
            self._open()  # Only while it is open do we notice that the next of its files is replaced.

    def _take_rescued(self) -> None:
        """The copy has a name of its own until the foreign log is gone, so that a kill cannot mix the two."""
        if os.path.lexists(rescued := self._beside(RESCUED_SUFFIX)):
            for suffix in ("-wal", "-shm"):
                self._beside(suffix).unlink(missing_ok=True)
            rescued.replace(self._path)

    def _read_inodes(self) -> list[int]:
        inodes = []
        # Windows lets nobody replace an open file.
        for suffix in ("", "-wal", "-shm") if self._profile and sys.platform != "win32" else ():
            with suppress(FileNotFoundError):
                inodes.append(os.lstat(f"{self._path}{suffix}").st_ino)
        return inodes

    def _beside(self, suffix: str) -> Path:
        return self._path.with_name(self.name + suffix)


def connect_to(path: Path, mode: str, pragmas: str) -> sqlite3.Connection:
    """Open an existing file. Further parameters of SQLite's URIs may follow ``mode``."""
    return _connect(_uri(path, mode), pragmas)


def _uri(path: Path, mode: str) -> str:
    if not stat.S_ISREG(path.lstat().st_mode):
        raise sqlite3.DatabaseError("not a regular file")
    return uri_of(path, mode)


def uri_of(path: PurePath, mode: str) -> str:
    """Return SQLite's URI for an absolute path. The server of a UNC path stays a part of the path."""
    # Since Python 3.14, Path.as_uri imports an HTTP client, which the frozen program lacks.
    quoted = quote(os.fsencode(path.as_posix()), safe="/:")
    return f"file:///{quoted.removeprefix('/')}?mode={mode}"


def _connect(uri: str, pragmas: str) -> sqlite3.Connection:
    sql = sqlite3.connect(
        uri,
        timeout=BUSY_MS / 1000,
        isolation_level=None,
        check_same_thread=False,
        cached_statements=48,
        uri=True,
    )
    try:
        sql.executescript(f"{pragmas}; PRAGMA temp_store = MEMORY; PRAGMA user_version")
    except BaseException:
        sql.close()
        raise
    return sql


def connect_read_only(path: Path) -> sqlite3.Connection:
    """Open a database that another connection, or another process, may be writing."""
    return _connect(_uri(path, "ro"), f"PRAGMA cache_size = -{READ_CACHE_KIB}")


def _copy(sql: sqlite3.Connection, profile: Profile, name: str) -> None:
    temporary = profile.path / f".{name}{TEMPORARY_SUFFIX}"
    profile.write(temporary.name, b"")
    try:
        with closing(_connect(_uri(temporary, "rw"), "PRAGMA journal_mode = OFF")) as copy:
            sql.backup(copy)
        temporary.replace(profile.path / name)
    finally:
        temporary.unlink(missing_ok=True)


def _value(sql: sqlite3.Connection, statement: str) -> int:
    return int(sql.execute(statement).fetchall()[0][0])


def _scaled(sql: sqlite3.Connection, pages: int) -> int:
    return pages * PAGE_BYTES // _value(sql, "PRAGMA page_size")


def _can_shrink(sql: sqlite3.Connection) -> bool:
    return _value(sql, "PRAGMA freelist_count") > _scaled(sql, SPARE_PAGES) and bool(
        _value(sql, "PRAGMA auto_vacuum")
    )


def _lacks_shared_memory(exc: sqlite3.OperationalError) -> bool:
    return result_code(exc) in (sqlite3.SQLITE_IOERR, sqlite3.SQLITE_CANTOPEN)
