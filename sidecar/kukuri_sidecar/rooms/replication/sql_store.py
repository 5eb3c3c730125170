"""The base of a topic's stores. No method raises: ``database.trouble`` tells of a failure."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import TypeVar

import msgspec

from kukuri_sidecar.node.storage.database import ERRORS, Database, Values
from kukuri_sidecar.node.storage.sqlite_library import sqlite3

READ_BYTES = 512 << 10  # A read ends with the row that reaches this size.
WORK_PER_QUERY, BYTES_PER_WORK = 4, 1_024  # These cost about as much time as so many rows of an index.

_T = TypeVar("_T")


class SqlStore(ABC):
    """Reads on the event loop, and commits in the storage thread."""

    DAMAGE_WARNING: str  # What the host is told, with a place for the cause.
    KEEPS_DAMAGED_FILE: bool

    def __init__(self, database: Database) -> None:
        self.database = database
        self.work = 0
        self.is_readable = False  # False after a failed read, until ``load`` succeeds.

    @property
    def is_writable(self) -> bool:
        """Whether a commit is worth trying."""
        return self.is_readable and not self.database.trouble

    @abstractmethod
    def load(self) -> None:
        """Read the totals, again after any failure."""

    @abstractmethod
    async def salvage(self, rows: Sequence[Values]) -> bool:
        """Commit the intact ones among these rows of another file; return False if the disk has failed."""

    @abstractmethod
    def saved_sent(self) -> tuple[int, bytes]:
        """Return the arrival number up to which our entries are elsewhere, and their encoded holders."""

    @abstractmethod
    def saved_orphans(self) -> bytes:
        """Return what ``Orphans`` has saved."""

    async def settle(self) -> bool:
        """Wait until what the store has been given is committed; return False if the disk has failed."""
        await self.database.writer.drained()
        return self.is_writable

    def _read_totals(self, type_: type[_T]) -> _T | None:
        try:
            for (raw,) in self._query("SELECT (SELECT json FROM totals)", ()):
                return msgspec.json.decode(raw, type=type_)
        except (msgspec.DecodeError, TypeError):
            self._fail(sqlite3.DatabaseError("damaged totals"))
        return None

    def at_once(self, read: Callable[[], _T]) -> _T:
        """Return the result of several reads, between which no commit shows."""
        try:
            if self.is_readable:
                with self.database.snapshot():
                    return read()
        except (sqlite3.Error, OSError) as exc:
            self._fail(exc)
        return read()

    def _query(self, statement: str, values: Sequence[object]) -> list[Values]:
        if not self.is_readable:
            return []
        try:
            rows = self.database.query(statement, values)
        except ERRORS as exc:
            self._fail(exc)
            return []
        self.work += WORK_PER_QUERY + len(rows)
        return rows

    def _fail(self, exc: Exception) -> None:
        self.database.fail(exc)
        self.is_readable = False
