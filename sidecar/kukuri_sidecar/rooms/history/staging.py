"""Holds our entries that no neighbour takes outside the store, until a commit has saved them.

An entry is waiting -> committing -> stored or dropped.

- No read, cursor or neighbour learns of an entry that is waiting, or that its commit has not saved.
- Entries end in the order in which they came.
- A failure drops them all, as a later number without an earlier one would be a gap.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence

from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.wire.history import TIME_BYTES

OnEnd = Callable[[Row | None], None]
"""Gets the stored row, or None if the entry is dropped."""


class Staging:
    """The entries that are waiting or committing, oldest first."""

    def __init__(self) -> None:
        self.size_bytes = 0
        self._entries: dict[bytes, tuple[Row, OnEnd]] = {}  # Key: source and number.

    def __len__(self) -> int:
        return len(self._entries)

    def __contains__(self, number: bytes) -> bool:
        return number in self._entries

    def add(self, row: Row, on_end: OnEnd) -> None:
        """Have the next commit save a row, whose number must not be staged already."""
        self._entries[row.position[TIME_BYTES:]] = row, on_end
        self.size_bytes += len(row.content)

    def rows(self, first_arrival: int) -> list[Row]:
        """Return the rows for a commit, with their arrival numbers."""
        numbered = enumerate(self._entries.values(), first_arrival)
        return [row._replace(arrival=arrival) for arrival, (row, _) in numbered]

    def stored(self, rows: Sequence[Row]) -> None:
        """End the entries that a commit has saved."""
        for row in rows:
            self.size_bytes -= len(row.content)
            self._entries.pop(row.position[TIME_BYTES:])[1](row)

    def drop(self) -> None:
        """End all entries. No commit may be under way."""
        entries, self._entries, self.size_bytes = self._entries, {}, 0
        for _, on_end in entries.values():
            on_end(None)
