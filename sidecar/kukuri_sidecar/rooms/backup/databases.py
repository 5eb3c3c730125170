"""Reads a database as it is at one moment, also while it is written or if its disk is full or read-only."""

from __future__ import annotations

import errno
import os
import shutil
import sys
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from functools import partial
from pathlib import Path

from kukuri_sidecar.errors import StorageError
from kukuri_sidecar.node.storage.profile import write_private
from kukuri_sidecar.node.storage.sqlite_damage import is_damage, result_code
from kukuri_sidecar.node.storage.sqlite_file import LOG_PAGES, WRITE_CACHE_KIB, connect_to
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.rooms.backup.contents import deep, size_of
from kukuri_sidecar.rooms.backup.encryption import PIECE_BYTES
from kukuri_sidecar.rooms.backup.pages import pages_of
from kukuri_sidecar.rooms.backup.scratch import temporary
from kukuri_sidecar.rooms.blobs.files import Stamp, stamp_of
from kukuri_sidecar.rooms.blobs.long_paths import shown

BUSY_MS = 10_000
IN_MEMORY_BYTES = 1 << 20  # Most databases are smaller, and need no file for their copy.
_SMALL_CACHE = f"PRAGMA cache_size = -{WRITE_CACHE_KIB}"  # SQLite's own would take 2 MB for each connection.
_UNWRITABLE = (sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_READONLY, sqlite3.SQLITE_IOERR, sqlite3.SQLITE_FULL)
_UNREADABLE = (sqlite3.SQLITE_CANTOPEN, sqlite3.SQLITE_PERM, sqlite3.SQLITE_IOERR)
_WITHOUT_LOCKS = "win32-none" if sys.platform == "win32" else "unix-none"

Content = tuple[int, Iterable[bytes]]


@contextmanager
def reading(path: Path) -> Iterator[sqlite3.Connection | None]:
    """Yield a read transaction, or None if the file is too damaged for one.

    Raises OSError if the file is gone or unreadable, and StorageError if a later attempt may succeed.
    """
    with ExitStack() as stack:
        sql: sqlite3.Connection | None = None
        try:
            connection = stack.enter_context(_connected(_for_sqlite(path)))
            connection.execute(_SMALL_CACHE)
            connection.execute("BEGIN")
            connection.execute("SELECT count(*) FROM sqlite_master").fetchall()
            sql = connection
        except (sqlite3.Error, ValueError) as exc:
            path.lstat()
            if not (is_damage(exc) and path.is_file()):
                raise _failure(path, exc) from exc
        try:
            yield sql
        except sqlite3.Error as exc:
            raise _failure(path, exc) from exc


def _failure(path: Path, exc: Exception) -> Exception:
    if result_code(exc) in _UNREADABLE or not path.is_file():
        return OSError(errno.EIO, str(exc))
    return StorageError(f"cannot read {path.name}: {exc}", operation="backup")


@contextmanager
def open_copy(path: Path) -> Iterator[sqlite3.Connection | None]:
    """Yield a database out of a backup, or None if it is too damaged. No file is made beside it."""
    try:
        sql = connect_to(_for_sqlite(path), "ro&immutable=1", "SELECT count(*) FROM sqlite_master")
    except (sqlite3.Error, ValueError) as exc:
        if not is_damage(exc):
            raise
        yield None
    else:
        with closing(sql):
            yield sql


@contextmanager
def snapshot(path: Path, scratch: Path, on_step: Callable[[], None]) -> Iterator[Content]:
    """Yield size and chunks. If ``scratch`` can take a copy, a slow target holds up no checkpoint."""
    with ExitStack() as stack:
        with reading(path) as sql:
            if not (sql and (content := _copied(sql, scratch, on_step, stack))):
                with pages_of(path) as pages:
                    yield pages
                return
        yield content


def _copied(
    sql: sqlite3.Connection, scratch: Path, on_step: Callable[[], None], stack: ExitStack
) -> Content | None:
    with suppress(OSError, sqlite3.Error), ExitStack() as attempt:
        size = sql.execute("PRAGMA page_count").fetchone()[0] * sql.execute("PRAGMA page_size").fetchone()[0]
        if size <= IN_MEMORY_BYTES and hasattr(sql, "serialize"):
            return size, [sql.serialize() if size else b""]
        if shutil.disk_usage(scratch).free >= 3 * size:  # The backup and the node need room too.
            write_private(path := attempt.enter_context(temporary(scratch)), (), "copy")
            pragmas = f"PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; {_SMALL_CACHE}"
            with closing(connect_to(_for_sqlite(path), "rw", pragmas)) as copy:
                sql.backup(copy, pages=LOG_PAGES, progress=lambda *_: on_step())
            file = attempt.enter_context(path.open("rb"))
            stack.push(attempt.pop_all())
            return os.fstat(file.fileno()).st_size, iter(partial(file.read, PIECE_BYTES), b"")
    return None


@contextmanager
def _connected(path: Path) -> Iterator[sqlite3.Connection]:
    log, stamps = deep(Path(f"{path}-wal")), None
    try:
        sql = connect_to(path, "ro", f"PRAGMA busy_timeout = {BUSY_MS}")
    except sqlite3.OperationalError as exc:
        if result_code(exc) not in _UNWRITABLE or exc.sqlite_errorcode == sqlite3.SQLITE_IOERR_READ:
            raise
        # SQLite cannot make the file that holds its locks, so we look for changes ourselves.
        stamps = _stamps(path, log)
        mode = f"ro&vfs={_WITHOUT_LOCKS}" if size_of(log) else "ro&immutable=1"
        sql = connect_to(path, mode, "PRAGMA locking_mode = EXCLUSIVE")
    with closing(sql):
        yield sql
        if stamps and stamps != _stamps(path, log):
            raise StorageError(f"{path.name} has changed meanwhile: try again", operation="backup")


def _stamps(*paths: Path) -> list[Stamp]:
    return [stamp_of(path.stat()) for path in paths if path.exists()]


def _for_sqlite(path: Path) -> Path:
    """Return the path as the node spells it, unless Windows finds it only with the prefix."""
    return plain if os.path.lexists(plain := Path(shown(path))) else path
