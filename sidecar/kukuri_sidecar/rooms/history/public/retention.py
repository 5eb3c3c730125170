"""Holds a public history to its limits, so that a flood costs its own author first."""

from __future__ import annotations

from kukuri_sidecar.node.storage.database import execute_in_bulk
from kukuri_sidecar.proto.history.limits import MAX_FLOORS
from kukuri_sidecar.rooms.history.ledger import OF_SHARE, Stub
from kukuri_sidecar.rooms.history.public.ledger import OWN_FLAGS, PublicLedger
from kukuri_sidecar.rooms.history.retention import STEP_ROWS, Retention
from kukuri_sidecar.wire.history import TIME_BYTES
from kukuri_sidecar.wire.ids import ID_BYTES

STRANGER, FAVOURED, OWN = range(3)  # The rolling posts of a history for ever go in this order.


class PublicRetention(Retention):
    """A limited history shares its room equally among all authors, as a private one does."""

    _ledger: PublicLedger

    def __init__(self, ledger: PublicLedger) -> None:
        terms = ledger.terms
        super().__init__(ledger, terms.limits, terms.wall_ms)
        self._favoured, self._own = terms.favoured, terms.own
        if terms.limits.forever_bytes:
            self._spared_count = len(terms.favoured) + len(terms.own)

    def rebalance(self, below: int) -> int:
        """Also forget what was unwanted under other limits."""
        if self._limits.forever_bytes < self._totals.forever_bytes:
            self._ledger.forget_settled()
        return super().rebalance(below)

    def _promote(self) -> None:
        """Allowances count here too, or a restart would make a flood permanent."""
        ledger, done = self._ledger, 0
        ledger.settle()
        spared = [(one,) for one in sorted(self._own) + sorted(self._favoured)]
        first = execute_in_bulk(ledger.sql, "SELECT author FROM shares WHERE author IN ({})", spared)
        lightest = ledger.query("SELECT author FROM shares ORDER BY bytes LIMIT ?", (STEP_ROWS,))
        for (author,) in dict.fromkeys(first + lightest):
            for stub in ledger.stubs(f"{OF_SHARE} ORDER BY rank LIMIT ?", author, STEP_ROWS - done):
                room = self._permanent_room()
                if stub.size > room:
                    return
                is_open = self._limits.permanent_bytes - room + stub.size <= ledger.open_bytes
                if not (is_open or ledger.allows(author, stub.size, stub.flags, stub.arrival)):
                    break
                ledger.rerank(stub, None)
                done += 1
            if done == STEP_ROWS:
                break
        self.is_unfinished |= done > 0 and self._totals.rolling_count > 0

    def _precedence(self, author: bytes, flags: int = 0) -> int:
        if not self._limits.forever_bytes:
            return STRANGER
        if flags & OWN_FLAGS or author in self._own:
            return OWN
        return FAVOURED if author in self._favoured else STRANGER

    def _raise_floor(self, victims: list[Stub], last_share: int) -> None:
        """One heavy author must not keep us from fetching what the others have written."""
        ledger, allowance = self._ledger, self._limits.allowance_bytes
        authors = {one.position[TIME_BYTES : TIME_BYTES + ID_BYTES] for one in victims}
        rolled_out = [(one,) for one in sorted(authors & self._favoured)]
        execute_in_bulk(ledger.sql, "REPLACE INTO rolled_out VALUES {}", rolled_out)
        if victims and last_share <= allowance and self._permanent_room() < allowance:
            ledger.settle()
            oldest = ledger.query("SELECT min(oldest) FROM shares")[0][0] or 0
            self._totals.floor_ms = max(self._totals.floor_ms, min(oldest, victims[-1].rank or 0))

    def _replace_tombstones(self, dropped: dict[bytes, int]) -> None:
        """One key with many sessions must raise no floor but its own."""
        ledger = self._ledger
        keep = (
            "INSERT INTO floors VALUES {} ON CONFLICT (author) DO UPDATE SET time = max(time, excluded.time)"
        )
        execute_in_bulk(ledger.sql, keep, list(dropped.items()))
        ledger.count_floors()
        if (excess := self._totals.floors - MAX_FLOORS) <= 0:
            return
        # The topic's floor does not apply to the spared, whose posts would then come again.
        read = "SELECT author, time FROM floors ORDER BY time LIMIT ?"
        found = ledger.query(read, (excess + self._spared_count,))
        oldest = [one for one in found if self._precedence(one[0]) == STRANGER][:excess]
        execute_in_bulk(ledger.sql, "DELETE FROM floors WHERE author IN ({})", [one[:1] for one in oldest])
        self._totals.floors -= len(oldest)
        super()._replace_tombstones(dict(oldest))
