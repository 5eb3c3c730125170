"""Records to whom this device has given receipts, as a file's adder counts as its holder at our leave.

Only a device that has added a file asks us to hold it without the flag of a leave.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from kukuri_sidecar.wire.ids import BlobHash, EndpointId

TABLE = (
    "TABLE IF NOT EXISTS given (room BLOB, hash BLOB, asker BLOB, at_ms INT, is_void INT, "
    "PRIMARY KEY (room, hash, asker)) WITHOUT ROWID"
)


class Adder(NamedTuple):
    """A device that has added a file, with the time of our last receipt to it.

    It ``is_void`` for good once it has asked for a leave or without a profile, or has said that it lacks
    the file.
    """

    device: EndpointId
    at_ms: int
    is_void: bool


class Adders:
    """The rows of one room. This is a table of the index, so it blocks."""

    def __init__(self, sql: Callable[..., list[Any]], room: bytes) -> None:
        self._sql, self._room = sql, room

    def of(self, blob_hash: BlobHash) -> tuple[Adder, ...]:
        """Return all who have got our receipt for a file."""
        read = "SELECT asker, at_ms, is_void FROM given WHERE room = ? AND hash = ?"
        rows = self._sql(read, self._room, blob_hash)
        return tuple(Adder(EndpointId(one), at_ms, bool(is_void)) for one, at_ms, is_void in rows)

    def note(self, blob_hash: BlobHash, asker: EndpointId, now_ms: int, is_void: bool) -> bool:
        """Save a receipt of ours. Return whether it replaces one that counts, which must not come back."""
        before = next((one for one in self.of(blob_hash) if one.device == asker), None)
        if before and before.is_void:
            return False
        self._sql("REPLACE INTO given VALUES (?, ?, ?, ?, ?)", self._room, blob_hash, asker, now_ms, is_void)
        return before is not None

    def void(self, blob_hash: BlobHash, device: EndpointId) -> None:
        """Stop counting on a device for a file."""
        key = self._room, blob_hash, device
        self._sql("UPDATE given SET is_void = 1 WHERE room = ? AND hash = ? AND asker = ?", *key)

    def forget(self, hashes: Iterable[bytes]) -> None:
        """Delete the rows of files that nothing names."""
        for one in hashes:
            self._sql("DELETE FROM given WHERE room = ? AND hash = ?", self._room, one)
