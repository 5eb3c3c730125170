"""Says whether a history's saved entries are still as they were, so that a result can be remembered."""

from __future__ import annotations

from math import inf


class Revisions:
    """``number`` grows with every change, except when entries are added after the last one.

    Only the storage thread sets ``deleting``, before its commit: readers see that before ``committed`` runs.
    """

    __slots__ = ("_deleted", "deleting", "number", "voided")

    def __init__(self) -> None:
        self.number = self.voided = 0
        # The highest arrival numbers that the running commit deletes, and that any earlier one has deleted.
        self.deleting = self._deleted = 0

    def void(self) -> None:
        """Void all that is remembered. Call it whenever saved entries may count differently than before."""
        self.number = self.voided = self.number + 1

    def committed(self) -> None:
        """Handle the end of a commit, also of one that has failed."""
        if self.deleting:
            self.number, self._deleted, self.deleting = self.number + 1, max(self._deleted, self.deleting), 0

    def holds(self, number: int, first: float = inf) -> bool:
        """Return whether a result of revision ``number`` holds, if it needs no arrival before ``first``."""
        deleted = max(self.deleting, self._deleted if number < self.number else 0)
        return number >= self.voided and first > deleted
