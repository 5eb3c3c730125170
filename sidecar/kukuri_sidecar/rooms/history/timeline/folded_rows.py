"""Gives the folded cursors of one history its rows as they are now, and the rows that have changed."""

from __future__ import annotations

from math import inf

import anyio

from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.rooms.history.content import Content
from kukuri_sidecar.rooms.history.opening import Found
from kukuri_sidecar.rooms.history.queries.folds import Fold, Folds
from kukuri_sidecar.rooms.history.queries.index import keep_index
from kukuri_sidecar.rooms.history.topic_history import TopicHistory

GATHER_S = (
    0.02  # The index is brought up to date at most this often, which also gathers the changes of a row.
)


class Folding:
    """Call ``reach`` before anything else in a step of the cursors, and ``end_step`` after it."""

    def __init__(self, history: TopicHistory) -> None:
        self._history, self._store = history, history.store
        self._until: int | None = None
        self._folds: Folds | None = None
        self._wanted, self._asked_at = 0, -inf
        self.is_indexed = False

    def reach(self) -> int:
        """Return the arrival number up to which rows can be passed. A full disk must not hold them up."""
        if self._until is None:
            index = keep_index(self._history, is_timeline=True)
            if (now := anyio.current_time()) >= self._asked_at + GATHER_S and self._wanted < self._store.last:
                self._wanted, self._asked_at = self._store.last, now
            until, keys = index.reach(self._wanted)
            self._folds = Folds(self._history, self._store.query, keys) if keys else None
            self.is_indexed = index.is_working
            self._until = until if self.is_indexed else self._store.tried
        return self._until

    def end_step(self) -> None:
        """Forget what a commit can change."""
        self._until = self._folds = None

    def of(self, row: Row, content: Content, muted: frozenset[bytes]) -> Fold:
        """Fold a message, without the reactions of ``muted``."""
        if self._folds and content.envelope:
            return self._folds.of([Found(row, content.envelope, content)], muted)[0]
        return Fold(content.payload, None, [])

    def changes(
        self, after: int, tied: int, until: int, limit: int
    ) -> list[tuple[int, int, Row | None]] | None:
        """Return stamp, arrival number and row of the next changed messages; None if the read has failed."""
        read = """SELECT changed, arrival FROM terms WHERE changed NOT NULL AND (changed, arrival) > (?, ?)
            AND changed <= ? ORDER BY 1, 2 LIMIT ?"""
        store, changes = self._store, []
        for stamp, arrival in store.query(read, (after + 1, tied, until, limit)) if self._folds else ():
            rows = [row for row in store.each([arrival])[0] if row.position >= store.start()]
            changes.append((stamp, arrival, rows[0] if rows else None))
        return changes if self._history.is_whole else None
