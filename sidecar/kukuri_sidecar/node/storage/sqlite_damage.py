"""Recognises a damaged SQLite file, and reads the rows that SQLite can still reach."""

from __future__ import annotations

import re
from collections.abc import Generator, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Literal

from kukuri_sidecar.node.storage.sqlite_library import sqlite3

# SQLITE_ERROR is what a query gets if the names in the schema are damaged.
_DAMAGE = (sqlite3.SQLITE_ERROR, sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB, sqlite3.SQLITE_CONSTRAINT)
_PASSING = (sqlite3.SQLITE_BUSY, sqlite3.SQLITE_FULL, sqlite3.SQLITE_IOERR, sqlite3.SQLITE_CANTOPEN)
_ALL_FINDINGS = (1 << 31) - 1
# The key of a table without row ids is the table itself, so the schema does not list it as an index.
_KEY_AS_TABLE = (
    "SELECT name FROM pragma_index_list(?) "
    "WHERE origin = 'pk' AND name NOT IN (SELECT name FROM sqlite_master)"
)


def result_code(exc: Exception) -> int | None:
    """Return SQLite's primary result code, or None if the error was not raised by SQLite itself."""
    code: int | None = getattr(exc, "sqlite_errorcode", None)
    return None if code is None else code & 0xFF


def is_damage(exc: Exception) -> bool:
    """Return whether ``exc`` means a damaged file, as opposed to a lock or a full or failing disk."""
    # Python raises ValueError if SQLite's message quotes a damaged schema that is not UTF-8.
    return isinstance(exc, sqlite3.Error | ValueError) and result_code(exc) in (None, *_DAMAGE)


def check_pages(database: sqlite3.Connection) -> None:
    """Raise sqlite3.DatabaseError if the structure of the file is damaged."""
    if not passes(database, "integrity_check"):
        raise sqlite3.DatabaseError("a page is damaged")


def passes(database: sqlite3.Connection, check: Literal["quick_check", "integrity_check"]) -> bool:
    """Return whether SQLite's check finds nothing that is true. Raises sqlite3.Error."""
    first = database.execute(f"PRAGMA {check}(1)").fetchall()[0][0]
    if first == "ok":
        return True
    if not _is_false_null(database, first):
        return False
    refuted = {first}  # It is repeated for each row, and real damage may come after any number of them.
    with closing(database.execute(f"PRAGMA {check}({_ALL_FINDINGS})")) as findings:
        for (finding,) in findings:
            if finding not in refuted and not _is_false_null(database, finding):
                return False
            refuted.add(finding)
    return True


def _is_false_null(database: sqlite3.Connection, finding: str) -> bool:
    """SQLite 3.40 sees NULLs in a table without row ids whose key is ordered unlike its columns."""
    if not (found := re.fullmatch(r"NULL value in (\w+)\.(\w+)", finding)):
        return False
    table, column = found.groups()
    for (key,) in database.execute(_KEY_AS_TABLE, (table,)).fetchall():
        # SQLite would answer IS NULL from the schema, and without INDEXED BY it might read another index.
        read = f"SELECT 1 FROM [{table}] INDEXED BY [{key}] WHERE typeof([{column}]) = 'null' LIMIT 1"  # noqa: S608
        return not database.execute(read).fetchall()
    return False


def readable_rows(path: Path, table: str, key: str) -> Generator[tuple[Any, ...]]:
    """Yield the rows before the first and after the last damaged page. They may repeat or be damaged.

    Raises sqlite3.Error for a lock or a disk that cannot be written, as the rows can be read later.
    """
    for order in ("ASC", "DESC"):
        with (
            _until_damage(),
            closing(sqlite3.connect(path, check_same_thread=False)) as database,
        ):
            # With this setting, SQLite also opens a file that is cut short.
            database.execute("PRAGMA writable_schema = ON")
            database.text_factory = bytes
            # The cursor is closed because it would keep the file open, which Windows then cannot rename.
            with closing(database.cursor()) as cursor:
                yield from cursor.execute(f"SELECT * FROM {table} ORDER BY {key} {order}")  # noqa: S608
            return


@contextmanager
def _until_damage() -> Iterator[None]:
    try:
        yield
    except (sqlite3.Error, ValueError) as exc:
        is_bad_sector = getattr(exc, "sqlite_errorcode", None) == sqlite3.SQLITE_IOERR_READ
        if result_code(exc) in _PASSING and not is_bad_sector:
            raise
