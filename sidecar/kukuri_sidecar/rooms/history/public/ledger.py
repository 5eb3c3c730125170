"""The further tables of a public history, in one transaction. Version 0.10.0 leaves them alone."""

from __future__ import annotations

from typing import NamedTuple

from kukuri_sidecar.node.storage.database import execute_in_bulk
from kukuri_sidecar.node.storage.sqlite_library import Connection
from kukuri_sidecar.proto.history.limits import ALLOWANCE_MS, HistoryLimits
from kukuri_sidecar.proto.history.store import OUR_RETRACTION
from kukuri_sidecar.rooms.history.acked import Edges
from kukuri_sidecar.rooms.history.ledger import ALONE, OURS, Ledger, Totals
from kukuri_sidecar.wire.ids import ID_BYTES

OWN_FLAGS = OURS | ALONE | OUR_RETRACTION  # Such a row is ours, even under a key that we have rotated away.

_TABLES = {
    "allowances": "author BLOB PRIMARY KEY, bytes INT",  # What has become permanent in this period.
    "floors": "author BLOB PRIMARY KEY, time INT",  # Nothing of the author up to this date is fetched.
    "rolled_out": "author BLOB PRIMARY KEY",  # Those who have lost a post although they were favoured.
    "settled": "key BLOB PRIMARY KEY, sum BLOB",  # The parts in which nothing was wanted.
}


class Terms(NamedTuple):
    """What one commit goes by."""

    limits: HistoryLimits
    wall_ms: int
    favoured: frozenset[bytes]
    own: frozenset[bytes]
    salvaged: frozenset[int]  # The arrival numbers of rows that were permanent in a damaged file.


class PublicLedger(Ledger):
    """``wants_more`` says that the neighbours may have entries which we did not want before this commit."""

    def __init__(self, sql: Connection, totals: Totals, marks: dict[bytes, Edges], terms: Terms) -> None:
        super().__init__(sql, totals, marks)
        self.terms, self.wants_more = terms, False
        self.open_bytes = terms.limits.open_bytes
        self._used: dict[bytes, int] = {}
        if not totals.era:
            self._begin()
        if totals.period_ms and abs(terms.wall_ms - totals.period_ms) >= ALLOWANCE_MS:
            sql.execute("DELETE FROM allowances")
            totals.period_ms = 0

    def _begin(self) -> None:
        """A run of 0.10.0 drops our totals, and so outdates the tables that an earlier run of ours made."""
        for name, columns in _TABLES.items():
            self.sql.execute(f"DROP TABLE IF EXISTS {name}")
            self.sql.execute(f"CREATE TABLE {name} ({columns}) WITHOUT ROWID")
        self.sql.execute("CREATE INDEX floors_by_time ON floors (time)")
        self.forget_settled()
        if self.terms.limits.forever_bytes:  # Under 0.10.0, one flooding key could raise it.
            self.totals.floor_ms = 0

    def allows(self, author: bytes, size: int, flags: int, arrival: int) -> bool:
        """Take from the author's allowance; return False if that is used up."""
        terms = self.terms
        if flags & OWN_FLAGS or author in terms.favoured or author in terms.own or arrival in terms.salvaged:
            return True
        if author not in self._used:
            found = self.query("SELECT bytes FROM allowances WHERE author = ?", (author,))
            self._used[author] = found[0][0] if found else 0
        if self._used[author] + size > terms.limits.allowance_bytes:
            return False
        self._used[author] += size
        self.totals.period_ms = self.totals.period_ms or terms.wall_ms
        return True

    def reset_allowance(self, author: bytes) -> None:
        """Give an author whose posts are erased his whole allowance again."""
        self._used.pop(author, None)
        self.sql.execute("DELETE FROM allowances WHERE author = ?", (author,))

    def forget_settled(self) -> None:
        """Begin a new era. Its number also grows across a file that was lost."""
        totals = self.totals
        self.sql.execute("DELETE FROM settled")
        totals.era, totals.settled, totals.settled_ms = max(totals.era + 1, self.terms.wall_ms), 0, 0

    def compare_anew(self) -> None:
        """Have the whole history compared with each neighbour."""
        self.forget_settled()
        self.wants_more = True

    def reopen(self) -> None:
        """Also clear the floors of single authors."""
        super().reopen()
        self.sql.execute("DELETE FROM floors")
        self.sql.execute("DELETE FROM rolled_out")
        self.totals.floors = 0
        self.compare_anew()

    def follow_favoured(self, mark: int) -> None:
        """Let newly favoured authors have back what they have lost as strangers."""
        totals, favoured = self.totals, self.terms.favoured
        rolled_out = {author for (author,) in self.query("SELECT author FROM rolled_out")}
        gone = [(one,) for one in sorted(rolled_out - favoured)]
        execute_in_bulk(self.sql, "DELETE FROM rolled_out WHERE author IN ({})", gone)
        buried = self.query("SELECT source FROM sources WHERE evicted > 0")
        fresh = favoured - rolled_out
        for (name,) in buried:
            if name[:ID_BYTES] in fresh:
                source = self.source(name)
                source.evicted = source.evicted_ms = 0
                totals.tombstones -= 1
        if totals.floors:
            delete = "DELETE FROM floors WHERE author IN ({})"
            execute_in_bulk(self.sql, delete, [(one,) for one in sorted(fresh)])
            self.count_floors()
        totals.favoured = mark
        self.compare_anew()

    def count_floors(self) -> None:
        """Bring the totals up to date after floors have come or gone."""
        self.totals.floors = self.query("SELECT count(*) FROM floors")[0][0]

    def close(self) -> None:
        """Also write the allowances."""
        used = [one for one in self._used.items() if one[1]]
        execute_in_bulk(self.sql, "REPLACE INTO allowances VALUES {}", used)
        super().close()
