"""The part of a history on which an author may rely."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import pairwise

from kukuri_sidecar.node.topics.topic import Topic
from kukuri_sidecar.rooms.history.store import HistoryStore
from kukuri_sidecar.rooms.replication import sums
from kukuri_sidecar.wire.history import position_at

SCANNED_ROWS = 1_024  # Ours: two blocks. A longer range is divided instead of searched for rolling rows.

_IN_RANGE = "FROM entries WHERE kind = ? AND position >= ? AND position < ?"


class Vouched:
    """Implements ``Shown`` with the committed rows, except those in the last tenth of a keeper."""

    def __init__(self, store: HistoryStore, topic: Topic) -> None:
        self._store, self._topic = store, topic

    def listed(self, kind: int, low: bytes, high: bytes, most: int) -> list[bytes] | None:
        """Return the positions of a range, newest first; None if it must be divided."""
        self._store.commit()  # The author asks again for what is missing.
        hides = self._hides_rolling
        limit = SCANNED_ROWS if hides else most + 1
        read = f"SELECT position, rank {_IN_RANGE} ORDER BY 1 DESC LIMIT ?"
        rows = self._store.query(read, (kind, low, high, limit))
        kept = [position for position, rank in rows if rank is None or not hides]
        return kept if len(rows) < limit and len(kept) <= most else None

    def split(self, kind: int, low: bytes, high: bytes) -> list[bytes]:
        """Return ascending bounds that divide a range."""
        return sums.split(self._store.query, kind, low, high, [])

    def sums(self, kind: int, bounds: Sequence[bytes]) -> list[tuple[int, int]]:
        """A part that may have hidden rows gets a sum that matches nobody's, so the asker looks into it."""

        def read() -> list[tuple[int, int]]:
            parts = zip(sums.sums(self._store.query, kind, bounds, []), pairwise(bounds), strict=True)
            return [(count, total + self._may_hide(kind, *ends, count)) for (count, total), ends in parts]

        return self._store.at_once(read)

    @property
    def _hides_rolling(self) -> bool:
        """A member's rows roll under the same limits as the author's, and with an age limit all rows do."""
        return self._topic.access.name == "keeper" and self._store.limits.forever_bytes > 0

    def _may_hide(self, kind: int, low: bytes, high: bytes, count: int) -> bool:
        store = self._store
        # No rolling row is dated before its rank.
        oldest = (
            store.query("SELECT oldest FROM shares ORDER BY 1 LIMIT 1", ()) if self._hides_rolling else []
        )
        if not oldest or high <= position_at(oldest[0][0]):
            return False
        if count > SCANNED_ROWS:
            return True
        store.work += count
        return bool(store.query(f"SELECT 1 {_IN_RANGE} AND +rank IS NOT NULL LIMIT 1", (kind, low, high)))
