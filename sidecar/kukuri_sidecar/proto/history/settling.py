"""Finds the parts of a neighbour's history in which we want nothing, so that later pulls skip them.

A neighbour's word on a sum is never taken. We add up what we hold, what we remember and what it has listed,
so a false outline makes us remember only a set of entries that we really do not want.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from kukuri_sidecar.proto.history.store import Choosy
from kukuri_sidecar.wire.reconcile import MAX_LISTED, Subrange, fingerprint, term_of


class Tally(Struct, eq=False):
    """The unwanted entries of one outline so far. With a wanted entry in it, it never ends."""

    parent: Tally | None
    open: int = -1  # Its parts that are still being looked at. The outline of a whole history never ends.
    count: int = 0
    total: int = 0

    def add(self, count: int, total: int) -> None:
        """Count a part in which nothing is wanted."""
        self.count, self.total = self.count + count, self.total + total


class Settling:
    """Serves one pull."""

    def __init__(self, store: Choosy) -> None:
        self._store, self._era = store, store.era

    def sum_of(self, kind: int, part: Subrange) -> int | None:
        """Return the sum of a part that we remember."""
        total = self._store.settled(kind, part.fingerprint)
        return total if total is not None and fingerprint(part.entries, total) == part.fingerprint else None

    def outlined(self, kind: int, tally: Tally, open_parts: int) -> None:
        """Take an outline that has this many parts left to look at."""
        tally.open = open_parts + 1
        self._close(kind, tally, 0, 0)

    def listed(self, kind: int, tally: Tally | None, positions: Sequence[bytes]) -> None:
        """Take the list of one of an outline's parts, in which nothing is wanted."""
        self._close(kind, tally, len(positions), sum(map(term_of, positions)))

    def _close(self, kind: int, tally: Tally | None, count: int, total: int) -> None:
        while tally:
            tally.add(count, total)
            tally.open -= 1
            if tally.open:
                return
            count, total, tally = tally.count, tally.total, tally.parent
            if count > MAX_LISTED:
                self._store.note_settled(self._era, kind, count, total)
