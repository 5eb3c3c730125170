"""The store of a public topic, which lacks some of its neighbours' entries on purpose.

It remembers the parts of their outlines in which it has wanted nothing, so that comparing comes to rest.

Invariants:

1. Within an *era*, an entry that is stored or unwanted is never wanted. Whatever makes one wanted again
   begins a new era in the same commit, and has the neighbours compared anew.
2. A part is remembered under the era in which its comparison began, and saved no earlier than its entries.
3. All parts are forgotten together, as one that is added up from others would outlive a false one.
"""

from __future__ import annotations

from collections.abc import Sequence
from functools import lru_cache

from kukuri_sidecar.net.clock import WallMs
from kukuri_sidecar.node.peers.authors import AuthorRules
from kukuri_sidecar.node.storage.database import Database, Values, execute_in_bulk
from kukuri_sidecar.node.storage.sqlite_library import Connection
from kukuri_sidecar.proto.history.limits import MAX_SETTLED, SETTLED_MS, HistoryLimits
from kukuri_sidecar.proto.history.store import Row
from kukuri_sidecar.rooms.history.acked import Edges
from kukuri_sidecar.rooms.history.files import DECLINED
from kukuri_sidecar.rooms.history.ledger import Ledger, Totals
from kukuri_sidecar.rooms.history.public.ledger import PublicLedger, Terms
from kukuri_sidecar.rooms.history.public.retention import PublicRetention
from kukuri_sidecar.rooms.history.retention import Retention
from kukuri_sidecar.rooms.history.store import Begin, HistoryStore
from kukuri_sidecar.rooms.replication import sums
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.history import TIME_BYTES, time_of
from kukuri_sidecar.wire.reconcile import SUM_MODULUS, Kind, fingerprint

_AUTHOR = slice(TIME_BYTES, -8)  # of a position


class PublicStore(HistoryStore):
    """Also implements ``Choosy``. It takes no entry of the authors who are refused or still ``erasing``."""

    def __init__(
        self, database: Database, limits: HistoryLimits, wall_ms: WallMs, rules: AuthorRules
    ) -> None:
        super().__init__(database, limits, wall_ms)
        self.rules = rules
        self.erasing: dict[bytes, None] = {}
        self.declined: set[bytes] = set()  # The authors who have a note, as we lack entries of theirs.
        self._unsaved_parts: dict[bytes, bytes] = {}  # Sums by kind and fingerprint, all of this era.
        self._saving_parts: list[bytes] = []
        self._salvaged: frozenset[int] = frozenset()
        self._is_salvaging = False

    def load(self) -> None:
        """Also drop the unsaved parts, as a repair may lose their entries."""
        super().load()
        self._unsaved_parts = {}

    def follow(self, rules: AuthorRules) -> None:
        """Take changed lists of authors. The next commit applies them to the rows."""
        self.is_untrimmed |= rules.favoured != self.rules.favoured
        self.rules = rules

    @property
    def has_evicted(self) -> bool:
        """Whether the store refuses some entries, also those of refused authors."""
        return bool(super().has_evicted or self.totals.floors or self.declined)

    @property
    def is_saved(self) -> bool:
        """Whether ``commit`` has nothing to do, and none is under way."""
        return not self._unsaved_parts and super().is_saved

    def fits(self, limits: HistoryLimits) -> bool:
        """The file must also have our tables, and know the favoured."""
        is_current = self.totals.era and self.totals.favoured == _mark_of(self.rules.favoured)
        return bool(is_current) and super().fits(limits)

    # --- what is wanted ------------------------------------------------------------------------------------

    def limits_floor(self, kind: int) -> bytes:
        """The topic's floor does not apply to favoured authors, so ``wanted`` has to see what is below it."""
        return (
            b"\0" * TIME_BYTES
            if self.rules.favoured and self.limits.forever_bytes
            else super().limits_floor(kind)
        )

    def is_new(self, kind: int, position: bytes) -> bool:
        """Also return False for an entry of a refused author."""
        if (self.rules.refused or self.erasing) and self._declines(position[_AUTHOR]):
            return False
        return HistoryStore.is_new(self, kind, position)

    def _declines(self, author: bytes) -> bool:
        if self._is_salvaging or not (author in self.rules.refused or author in self.erasing):
            return False
        if author not in self.declined:
            self.declined.add(author)
            if self.notes.get(DECLINED + author) is None:
                self.notes.unsaved[DECLINED + author] = b""
        return True

    def _are_above_floors(self, positions: Sequence[bytes]) -> list[bool]:
        floor, rules = super().limits_floor(Kind.MESSAGE), self.rules
        above = [one > floor for one in positions]
        if self.limits.forever_bytes and not all(above):
            spared = (one[_AUTHOR] in rules.favoured or one[_AUTHOR] in rules.own for one in positions)
            above = [any(pair) for pair in zip(above, spared, strict=True)]
        if not self.totals.floors:
            return above
        floors: dict[bytes, int] = {}
        for author in dict.fromkeys(one[_AUTHOR] for one in positions):
            floors.update(self._query("SELECT author, time FROM floors WHERE author = ?", (author,)))
        pairs = zip(above, positions, strict=True)
        return [is_above and time_of(one) > floors.get(one[_AUTHOR], -1) for is_above, one in pairs]

    def decline(self, positions: Sequence[bytes]) -> None:
        """Claim the numbers of refused authors in later requests. These entries must be verified."""
        refused = sorted(one[TIME_BYTES:] + one for one in positions if self._declines(one[_AUTHOR]))
        if last := {one[:36]: one[40:] for one in refused}:  # by source, the position with the highest number
            self.bury(list(last.values()))

    # --- parts in which nothing is wanted ------------------------------------------------------------------

    @property
    def era(self) -> int:
        """The present era, or 0 while nothing is remembered."""
        return self.totals.era if self.limits.forever_bytes and not self._has_old_parts else 0

    @property
    def _has_old_parts(self) -> bool:
        totals = self.totals
        return bool(totals.settled) and not 0 <= self.wall_ms() - totals.settled_ms < SETTLED_MS

    def settled(self, kind: int, mark: bytes) -> int | None:
        """Return the sum of the part with this fingerprint, if we have wanted nothing in it."""
        key = bytes([kind]) + mark
        found: object = self._unsaved_parts.get(key)
        if found is None and self.totals.settled:
            found = next(
                (one for (one,) in self._query("SELECT sum FROM settled WHERE key = ?", (key,))), None
            )
        return int.from_bytes(found) if isinstance(found, bytes) and self.era else None

    def note_settled(self, era: int, kind: int, count: int, total: int) -> None:
        """Remember a part, each of whose entries we have seen and not wanted."""
        mark, has_room = fingerprint(count, total), len(self._unsaved_parts) < MAX_SETTLED
        if era == self.era and has_room and self.is_writable and self.settled(kind, mark) is None:
            self._unsaved_parts[bytes([kind]) + mark] = (total % SUM_MODULUS).to_bytes(32)

    def split(self, kind: int, low: bytes, high: bytes) -> list[bytes]:
        """Split by content, so that an asker meets the same parts again, and at other neighbours too."""
        self.commit()
        bounds = sums.split_by_content(self._query, kind, low, high) if self.limits.forever_bytes else []
        return bounds or super().split(kind, low, high)

    def expire(self, confirmed_ms: int | None, held_arrival: int) -> None:
        """Also have the remembered parts forgotten when their time is up."""
        super().expire(confirmed_ms, held_arrival)
        self.is_untrimmed |= self._has_old_parts

    # --- writing -------------------------------------------------------------------------------------------

    async def salvage(self, rows: Sequence[Values]) -> bool:
        """What was permanent stays so. Rows of a refused author come too, as they may be our own."""
        self._salvaged = frozenset(one[0] for one in rows if len(one) > 4 and one[4] is None)
        self._is_salvaging = True
        try:
            return await super().salvage(rows)
        finally:
            self._salvaged, self._is_salvaging = frozenset(), False

    def skip_arrival(self) -> None:
        """Use up an arrival number, so that the index and folded cursors look at what deletions changed."""
        arrival = self._last = self._next_arrival
        self.number_after(arrival)

        def chore(ledger: Ledger, _: Retention) -> None:
            ledger.totals.last = max(ledger.totals.last, arrival)

        self.add_chore(chore)

    def _beginning(self, limits: HistoryLimits, wall_ms: int) -> Begin:
        terms = Terms(limits, wall_ms, self.rules.favoured, self.rules.own, self._salvaged)
        mark, is_old, parts = _mark_of(terms.favoured), self._has_old_parts, list(self._unsaved_parts.items())
        self._saving_parts = list(self._unsaved_parts)

        def begin(sql: Connection, totals: Totals, marks: dict[bytes, Edges]) -> tuple[Ledger, Retention]:
            ledger = PublicLedger(sql, totals, marks, terms)
            if parts:
                execute_in_bulk(sql, "REPLACE INTO settled VALUES {}", parts)
                totals.settled, totals.settled_ms = totals.settled + len(parts), totals.settled_ms or wall_ms
            if totals.favoured != mark:
                if limits.forever_bytes:
                    ledger.follow_favoured(mark)
                totals.favoured = mark
            if is_old:
                ledger.compare_anew()
            elif totals.settled > MAX_SETTLED:
                ledger.forget_settled()
            return ledger, PublicRetention(ledger)

        return begin

    def _committed(self, ledger: Ledger, rows: list[Row]) -> None:
        is_new_era = ledger.totals.era != self.totals.era
        super()._committed(ledger, rows)
        for key in self._saving_parts:
            self._unsaved_parts.pop(key, None)
        if is_new_era:
            self._unsaved_parts.clear()
            self._sources.clear()
        self.wants_more |= isinstance(ledger, PublicLedger) and ledger.wants_more

    def _is_outdated(self, limits: HistoryLimits) -> bool:
        return super()._is_outdated(limits) or self.totals.favoured != _mark_of(self.rules.favoured)


@lru_cache(maxsize=2)
def _mark_of(favoured: frozenset[bytes]) -> int:
    """Return what stands for a list of favoured authors in the totals."""
    return int.from_bytes(content_hash(b"".join(sorted(favoured)))[:7]) if favoured else 0
