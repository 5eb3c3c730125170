"""Records who has said that it holds each of a room's files (docs/reference/files.md#receipts)."""

from __future__ import annotations

from collections.abc import Callable, Iterable
from typing import Any, NamedTuple

from kukuri_sidecar.proto.file_handover import RECENT_MS, Change
from kukuri_sidecar.wire.ids import BlobHash, EndpointId

TABLE = (
    "TABLE IF NOT EXISTS receipts (room BLOB, hash BLOB, is_keeper INT, holder BLOB, at_ms INT, "
    "PRIMARY KEY (room, hash, is_keeper)) WITHOUT ROWID"
)


class Receipt(NamedTuple):
    """A device's word that it has the whole file on its disk."""

    holder: EndpointId
    at_ms: int

    def is_recent(self, now_ms: int) -> bool:
        """Return whether a leave may rely on it."""
        return abs(now_ms - self.at_ms) < RECENT_MS


class Receipts:
    """A file has at most one of a member, and one of a keeper. This is a table of the index, so it blocks."""

    def __init__(self, sql: Callable[..., list[Any]], room: bytes) -> None:
        self._sql, self._room = sql, room

    def of(self, blob_hash: BlobHash) -> tuple[Receipt | None, Receipt | None]:
        """Return a member's receipt and a keeper's."""
        read = "SELECT is_keeper, holder, at_ms FROM receipts WHERE room = ? AND hash = ?"
        found = {
            kind: Receipt(EndpointId(one), at) for kind, one, at in self._sql(read, self._room, blob_hash)
        }
        return found.get(0), found.get(1)

    def save(self, changes: Iterable[Change], now_ms: int) -> None:
        """Add and delete receipts."""
        for one in changes:
            key = self._room, one.hash, one.is_keeper, one.holder
            if one.is_held:
                self._sql("REPLACE INTO receipts VALUES (?, ?, ?, ?, ?)", *key, now_ms)
            else:
                self._sql(
                    "DELETE FROM receipts WHERE room = ? AND hash = ? AND is_keeper = ? AND holder = ?", *key
                )

    def doubt(self, blob_hash: BlobHash, member: EndpointId, is_void: bool) -> bool:
        """Delete a member's receipt, or make it too old for a leave. Return whether there was one."""
        receipt, _ = self.of(blob_hash)
        if receipt and receipt.holder == member:
            self.save([Change(blob_hash, member, False, not is_void)], 0)
        return receipt is not None and receipt.holder == member

    def of_members(self, since_ms: int) -> list[tuple[BlobHash, EndpointId]]:
        """Return the files and givers of the members' receipts since then, newest first."""
        read = "SELECT hash, holder FROM receipts WHERE room = ? AND NOT is_keeper AND at_ms > ? "
        rows = self._sql(read + "ORDER BY at_ms DESC", self._room, since_ms)
        return [(BlobHash(one), EndpointId(holder)) for one, holder in rows]

    def holders(self) -> list[EndpointId]:
        """Return who has given any."""
        rows = self._sql("SELECT DISTINCT holder FROM receipts WHERE room = ?", self._room)
        return [EndpointId(one) for (one,) in rows]

    def void_holders(self, holders: Iterable[EndpointId]) -> None:
        """Delete the receipts of these devices."""
        for one in holders:
            self._sql("DELETE FROM receipts WHERE room = ? AND holder = ?", self._room, one)

    def void_files(self, hashes: Iterable[bytes]) -> None:
        """Delete the receipts for these files."""
        for one in hashes:
            self._sql("DELETE FROM receipts WHERE room = ? AND hash = ?", self._room, one)
