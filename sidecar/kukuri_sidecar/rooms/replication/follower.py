"""Reads a history or a state in the order of arrival, for an index that saves how far it has come."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Generic, Protocol, TypeVar
from zlib import crc32

from kukuri_sidecar.rooms.replication.local_copy import LocalCopy

STEP_ROWS = 128
OVERLAP = 1_024  # Numbers that are read again, as the row at the cursor may have got its old one by chance.


class _Positioned(Protocol):
    @property
    def position(self) -> bytes: ...


_Row = TypeVar("_Row", bound=_Positioned)


class Follower(Generic[_Row]):
    """Save ``cursor`` together with what was made of the rows. A row may come more than once.

    ``arrived(after, limit)`` returns rows with their arrival numbers, and ``last()`` the highest number.
    """

    def __init__(
        self,
        copy: LocalCopy,
        arrived: Callable[[int, int], Sequence[tuple[int, _Row]]],
        last: Callable[[], int],
        cursor: int,
    ) -> None:
        self.cursor = cursor
        self.is_at_end = False  # after the latest step
        self._copy, self._arrived, self._last = copy, arrived, last
        self._is_doubted = self._owes_overlap = False
        self._imports = self._mark = 0

    @property
    def is_behind(self) -> bool:
        """Whether ``step`` has something to read."""
        return self._copy.is_whole and (self._last() != self.cursor or self._is_repaired)

    @property
    def mark(self) -> int:
        """Stands for the row at the cursor. Save it for a state, which reuses numbers after a power cut."""
        return 0 if self._is_doubted else self._mark

    def compare(self, mark: int) -> None:
        """Before the first step, check the cursor against its saved ``mark``."""
        if mark and self._copy.is_whole and mark == self._mark_in(self._arrived(self.cursor - 1, 1)):
            self._mark, self._owes_overlap = mark, True
        else:
            self._is_doubted = self.cursor > 0

    def verify(self) -> None:
        """Go back as far as ``compare`` has found that unread rows may lie below the cursor."""
        self._go_back()
        if self._is_doubted:
            self._is_doubted, self.cursor = False, 0

    def step(self) -> Sequence[tuple[int, _Row]]:
        """Return the next rows."""
        copy, last, self.is_at_end = self._copy, self._last(), False
        if not copy.is_whole:
            return ()
        if self.cursor != last or self._is_repaired:
            self._go_back()
        if self._is_repaired or self.cursor > last:
            self._imports, self._is_doubted, self.cursor = copy.saver.imports if copy.saver else 0, False, 0
        rows = self._arrived(self.cursor, STEP_ROWS)
        end = rows[-1][0] if rows else last
        # Reads also find a commit that ``last`` does not count yet.
        is_at_end = end >= last and not (rows and self._arrived(end, 1))
        if copy.store.is_readable:
            self.cursor, self.is_at_end = min(end, last), is_at_end
            self._mark = self._mark_in(rows) or self._mark
        return rows

    def _go_back(self) -> None:
        """The overlap can wait while the cursor stays, since the next start would then owe the same."""
        if self._owes_overlap:
            self._owes_overlap, self.cursor, self._mark = False, max(0, self.cursor - OVERLAP), 0

    def _mark_in(self, rows: Sequence[tuple[int, _Row]]) -> int:
        return next((crc32(row.position + at.to_bytes(8)) for at, row in rows if at == self.cursor), 0)

    @property
    def _is_repaired(self) -> bool:
        return self._copy.saver is not None and self._copy.saver.imports != self._imports
