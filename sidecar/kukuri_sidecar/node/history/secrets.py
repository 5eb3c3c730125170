"""A table in the history's file, for the secrets of private messages that have no box for this device."""

from __future__ import annotations

from sqlite3 import Connection

from kukuri_sidecar.node.replication.sums import Query
from kukuri_sidecar.node.storage.database import execute_in_bulk

TABLE = "secrets"


class Secrets:
    """Values by the author and number of a message. Put new ones into ``unsaved``, for the next commit."""

    def __init__(self, query: Query) -> None:
        self.unsaved: dict[bytes, bytes] = {}
        self._query = query
        self._has_table = False

    def load(self) -> None:
        """Look at the file, which a repair may have replaced."""
        self._has_table = bool(self._query("SELECT 1 FROM sqlite_master WHERE name = ?", (TABLE,)))

    def get(self, number: bytes) -> bytes | None:
        """Return a value."""
        if number in self.unsaved or not self._has_table:
            return self.unsaved.get(number)
        found = self._query("SELECT secret FROM secrets WHERE number = ?", (number,))
        return found[0][0] if found and isinstance(found[0][0], bytes) else None

    def write(self, sql: Connection, changes: dict[bytes, bytes]) -> None:
        """Save changes, in the storage thread."""
        if changes:
            sql.execute("CREATE TABLE IF NOT EXISTS secrets (number BLOB PRIMARY KEY, secret) WITHOUT ROWID")
            execute_in_bulk(sql, "REPLACE INTO secrets VALUES {}", list(changes.items()))

    def written(self, changes: dict[bytes, bytes]) -> None:
        """Note that these changes are committed."""
        if changes:
            self._has_table = True
            self.unsaved = {number: one for number, one in self.unsaved.items() if changes.get(number) != one}
