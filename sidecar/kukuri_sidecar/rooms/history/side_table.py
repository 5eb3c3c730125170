"""A table of keys and values in the history's file, which changes in the same commits as the entries."""
# ruff: noqa: S608 - only our own table names are put into statements

from __future__ import annotations

from kukuri_sidecar.node.storage.database import execute_in_bulk
from kukuri_sidecar.node.storage.sqlite_library import Connection
from kukuri_sidecar.rooms.replication.sums import Query

Changes = dict[bytes, bytes | None]
FEW_ROWS = 16  # Ours: enough for a usual room, of which a start would otherwise open the file twice.


class SideTable:
    """Put changes into ``unsaved``, for the next commit. None deletes a key."""

    def __init__(self, query: Query, name: str) -> None:
        self.name = name
        self.unsaved: Changes = {}
        self._query = query
        self._exists = False
        self._few: Changes | None = None  # All of a small table, from ``load`` until it changes.

    def load(self) -> None:
        """Look at the file, which a repair may have replaced."""
        self._exists = bool(self._query("SELECT 1 FROM sqlite_master WHERE name = ?", (self.name,)))
        rows = self._query(f"SELECT key, value FROM {self.name} LIMIT {FEW_ROWS}", ()) if self._exists else []
        sound: Changes = {key: one for key, one in rows if isinstance(key, bytes) and isinstance(one, bytes)}
        self._few = sound if len(sound) == len(rows) < FEW_ROWS else None

    def get(self, key: bytes) -> bytes | None:
        """Return a value."""
        if key in self.unsaved or not self._exists:
            return self.unsaved.get(key)
        if self._few:
            return self._few.get(key)
        found = self._query(f"SELECT value FROM {self.name} WHERE key = ?", (key,))
        return found[0][0] if found and isinstance(found[0][0], bytes) else None

    def below(self, prefix: bytes, limit: int) -> list[bytes]:
        """Return the rest of some keys that begin with a prefix, which ends in a slash."""
        read = f"SELECT key FROM {self.name} WHERE key > ? AND key < ? LIMIT ?"
        bounds = (prefix, prefix[:-1] + b"0", limit + len(self.unsaved))
        saved = self._few or ({key: b"" for (key,) in self._query(read, bounds)} if self._exists else {})
        keys = (key for key, value in (saved | self.unsaved).items() if value is not None)
        return [key[len(prefix) :] for key in keys if key.startswith(prefix)][:limit]

    def write(self, sql: Connection, changes: Changes) -> None:
        """Save changes, in the storage thread."""
        if changes:
            sql.execute(f"CREATE TABLE IF NOT EXISTS {self.name} (key BLOB PRIMARY KEY, value) WITHOUT ROWID")
            kept = [one for one in changes.items() if one[1] is not None]
            execute_in_bulk(sql, f"REPLACE INTO {self.name} VALUES {{}}", kept)
            deleted = [(key,) for key, value in changes.items() if value is None]
            execute_in_bulk(sql, f"DELETE FROM {self.name} WHERE key IN ({{}})", deleted)

    def written(self, changes: Changes) -> None:
        """Note that these changes are committed."""
        if changes:
            self._exists, self._few = True, None
            self.unsaved = dict(one for one in self.unsaved.items() if one not in changes.items())
