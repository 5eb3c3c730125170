"""The event loop's handle of one SQLite file: it reads at once, and hands changes to the storage thread."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import closing, contextmanager
from functools import partial
from itertools import chain
from typing import Any, TypeVar

from anyio.lowlevel import checkpoint

from kukuri_sidecar.node.storage.sqlite_damage import is_damage, result_code
from kukuri_sidecar.node.storage.sqlite_file import ERRORS as ERRORS
from kukuri_sidecar.node.storage.sqlite_file import SqliteFile
from kukuri_sidecar.node.storage.sqlite_library import sqlite3
from kukuri_sidecar.node.storage.trouble import Trouble, trouble_of
from kukuri_sidecar.node.storage.writer import Writer

SHRINK_STEPS = 14  # With those of its two checkpoints, a save gives back up to 16 MiB.
# Statements for so many rows. Few sizes keep the cache of statements small.
_BULK_ROWS = (64, 16, 4, 1)
_TROUBLES: dict[int | None, Trouble] = {
    sqlite3.SQLITE_BUSY: Trouble.BUSY,
    sqlite3.SQLITE_LOCKED: Trouble.BUSY,
    sqlite3.SQLITE_FULL: Trouble.FULL,
}

Values = tuple[Any, ...]  # the columns of a row
_T = TypeVar("_T")


class Database:
    """Reads raise ``ERRORS``. The other methods note a failure in ``trouble``, and call ``on_failure``."""

    def __init__(self, writer: Writer, name: str, schema: str) -> None:
        self.writer, self.name = writer, name
        self.file = SqliteFile(writer, name, schema)
        self.trouble: Trouble | None = None  # Why the last statement failed, until ``open`` succeeds.
        self.has_commit_failed = False  # Until one succeeds, as a file on a full disk still opens.
        self.damage: str | None = None  # What SQLite has called the damage.
        self.is_committing = False
        self.on_failure: Callable[[], None] = lambda: None

    def query(self, statement: str, values: Sequence[object] = ()) -> list[Values]:
        """Return the rows of a statement."""
        with self.file.read_lock:
            return self.file.reader().execute(statement, values).fetchall()

    @contextmanager
    def cursor(self, statement: str, values: Sequence[object]) -> Iterator[sqlite3.Cursor]:
        """Return the rows of a statement one by one."""
        with self.file.read_lock, closing(self.file.reader().execute(statement, values)) as rows:
            yield rows

    @contextmanager
    def snapshot(self) -> Iterator[None]:
        """Let all reads of a block see the same commits."""
        with self.file.read_lock:
            if (sql := self.file.reader()).in_transaction:
                yield
                return
            sql.execute("BEGIN")
            try:
                yield
            finally:
                sql.rollback()

    def commit(self, change: Callable[[sqlite3.Connection], _T], done: Callable[[_T | None], None]) -> None:
        """Run ``change`` in a transaction, and pass ``done`` its result or None. Make one call at a time.

        ``change`` runs in the storage thread, so it must touch nothing that the event loop uses.
        """

        def report(outcome: _T | Exception) -> None:
            self.is_committing, self.has_commit_failed = False, isinstance(outcome, Exception)
            if not isinstance(outcome, Exception):
                return done(outcome)
            if not isinstance(outcome, (*ERRORS, TypeError)):
                raise outcome
            is_mistyped = isinstance(outcome, TypeError)
            self.fail(sqlite3.DatabaseError("a value of another type") if is_mistyped else outcome)
            return done(None)

        self.is_committing = True
        self.writer.submit(partial(self.file.transact, change), report)

    async def open(self) -> None:
        """Make the file if it is missing, and end the ``trouble`` if it opens."""
        if not (self.trouble or self.file.needs_create()):
            await checkpoint()
        elif await self._attempt(self.file.create) and not self.damage:
            self.trouble = None

    async def checkpoint(self) -> None:
        """Flush what was committed, and take what was deleted off the disk."""
        profile = self.writer.profile
        if profile and self.file.is_dirty and not self.damage and await self._attempt(self.file.checkpoint):
            profile.writes += 1
            await self._shrink()

    async def flush(self) -> None:
        """Do as ``checkpoint`` does, but flush only the log while the commits have only added."""
        if not (profile := self.writer.profile) or not self.file.is_dirty or self.damage:
            return
        try:
            if (outcome := await self.writer.call(self.file.save)) == "unflushed":
                await self.writer.call(self.file.flush_log, beside=True)
            profile.writes += outcome != "unchanged"
        except ERRORS as exc:
            self.fail(exc)  # ``open`` has the next save make a checkpoint, which writes the pages anew.
        else:
            await self._shrink()

    async def _shrink(self) -> None:
        """Each step is a job of its own, so that the commits of other topics wait for one at most."""
        if not self.file.can_shrink:
            return
        for _ in range(SHRINK_STEPS):
            if self.file.can_shrink and not await self._attempt(self.file.shrink):
                return
        await self._attempt(self.file.checkpoint)

    async def close(self) -> None:
        """Close the file, after the commit that is under way."""
        await self._attempt(partial(self.file.close, for_good=True))

    def fail(self, exc: Exception) -> None:
        """Note why a statement has failed."""
        self.trouble = classify(exc)
        if is_damage(exc):
            # The error's text could leak a path or a message.
            self.damage = getattr(exc, "sqlite_errorname", type(exc).__name__)
        self.on_failure()

    async def _attempt(self, job: Callable[[], None]) -> bool:
        try:
            await self.writer.call(job)
        except ERRORS as exc:
            self.fail(exc)
            return False
        return True


def classify(exc: Exception) -> Trouble:
    """Tell a lock and a full disk from other failures."""
    return _TROUBLES.get(result_code(exc)) or trouble_of(exc)


def in_bulk(
    statement: str, rows: Sequence[Values], sizes: Sequence[int] = _BULK_ROWS
) -> Iterator[tuple[str, list[object]]]:
    """Yield statements and their values, with many rows in the place of ``{}``.

    ``executemany`` would hand the interpreter's lock to the other thread and back for each row.
    """
    at = 0
    for count in sizes:
        while len(rows) - at >= count:
            places = ",".join([f"({','.join('?' * len(rows[0]))})"] * count)
            yield statement.format(places), list(chain.from_iterable(rows[at : at + count]))
            at += count


def execute_in_bulk(sql: sqlite3.Connection, statement: str, rows: Sequence[Values]) -> list[Values]:
    """Run the statements of ``in_bulk``, and return what they yield."""
    return [found for one in in_bulk(statement, rows) for found in sql.execute(*one)]
