"""Holds a history to its limits: whoever takes most of the rolling rows loses its oldest one first."""

from __future__ import annotations

from collections.abc import Iterator
from heapq import heappop, heappush
from math import inf
from operator import itemgetter

from kukuri_sidecar.proto.history.limits import MAX_TOMBSTONES, HistoryLimits
from kukuri_sidecar.rooms.history.ledger import OF_SHARE, Ledger, Stub
from kukuri_sidecar.wire.history import TIME_BYTES, position_at, time_of

STEP_ROWS = 1_000  # One transaction changes about this many rows, so that it blocks for a few ms at most.


class Retention:
    """Applies ``limits`` in one transaction. ``is_unfinished`` then says that another one must follow."""

    def __init__(self, ledger: Ledger, limits: HistoryLimits, wall_ms: int) -> None:
        self.is_unfinished = False
        self._ledger = ledger
        self._totals = ledger.totals
        self._limits = limits
        self._wall_ms = wall_ms
        self._spared_count = 0  # The authors whose ``_precedence`` is above 0.

    def rebalance(self, below: int) -> int:
        """Follow changed limits. Rows before the arrival number ``below`` are rolling; return the new one."""
        ledger, totals, limits = self._ledger, self._totals, self._limits
        if limits.forever_bytes > totals.forever_bytes:  # There is room for what was evicted.
            ledger.reopen()
        totals.forever_bytes = limits.forever_bytes
        if self._permanent_room() < 0:
            stubs = ledger.stubs("arrival >= ? ORDER BY arrival LIMIT ?", below, STEP_ROWS)
            for stub in stubs:
                if stub.rank is None and self._permanent_room() < 0:
                    ledger.rerank(stub, min(time_of(stub.position), self._wall_ms))
            self.is_unfinished = bool(stubs) and self._permanent_room() < 0
            return stubs[-1].arrival + 1 if self.is_unfinished else 0
        if totals.rolling_count and limits.forever_bytes:
            self._promote()
        return 0

    def _promote(self) -> None:
        """Make rolling rows permanent while there is room."""
        ledger = self._ledger
        # This order reads the index of rolling rows.
        for stub in ledger.stubs("rank IS NOT NULL ORDER BY substr(position, 7, 32) LIMIT ?", STEP_ROWS):
            if stub.size > self._permanent_room():
                return
            ledger.rerank(stub, None)
        self.is_unfinished = self._totals.rolling_count > 0

    def evict(self) -> None:
        """Delete what exceeds the limits. Eviction leaves a tombstone, so that nothing comes again."""
        totals = self._totals
        start_ms = self._limits.start_ms(self._wall_ms)
        if self._is_over() and totals.oldest_ms < start_ms:
            for stub in self._older(start_ms):
                if self._is_over():
                    self._ledger.delete([stub])
        for by_bytes in (False, True):
            if self._excess(by_bytes) > 0:
                self._evict_shares(by_bytes)
                self._ledger.evicted_by.append("max_bytes" if by_bytes else "max_messages")
        self.is_unfinished |= self._is_over() and totals.rolling_count > 0
        if totals.tombstones > MAX_TOMBSTONES:
            self._replace_tombstones(self._drop_tombstones(inf, totals.tombstones - MAX_TOMBSTONES))

    def _replace_tombstones(self, dropped: dict[bytes, int]) -> None:
        """Keep out what dropped tombstones stood for: of each author, all up to a time."""
        newest_ms = max(dropped.values(), default=0)
        self._totals.floor_ms = max(self._totals.floor_ms, min(newest_ms, self._wall_ms) + 1)

    def expire(self, before_ms: int, held_arrival: int) -> None:
        """Delete the hidden rows that are dated before ``before_ms``, or have arrived by ``held_arrival``.

        Age leaves no tombstone, because our date may be wrong.
        """
        start_ms = self._limits.start_ms(self._wall_ms)
        stubs = self._older(
            start_ms, "AND (position < ? OR arrival <= ?)", position_at(before_ms), held_arrival
        )
        self._ledger.delete(stubs)
        self.is_unfinished |= len(stubs) == STEP_ROWS
        if self._totals.tombstones:
            self._drop_tombstones(before_ms, STEP_ROWS)

    def _permanent_room(self) -> int:
        return self._limits.permanent_bytes - (self._totals.size_bytes - self._totals.rolling_bytes)

    def _excess(self, by_bytes: bool) -> int:
        totals, limits = self._totals, self._limits
        if by_bytes:
            room = limits.capacity_bytes - limits.permanent_bytes + max(0, self._permanent_room())
            return totals.rolling_bytes - room
        return 0 if limits.forever_bytes else totals.rolling_count - limits.max_messages

    def _is_over(self) -> bool:
        return self._excess(False) > 0 or self._excess(True) > 0

    def _older(self, start_ms: int, also: str = "", *values: object) -> list[Stub]:
        condition = f"kind IN (0, 1) AND position < ? {also} ORDER BY kind, position LIMIT ?"
        return self._ledger.stubs(condition, position_at(start_ms), *values, STEP_ROWS)

    def _evict_shares(self, by_bytes: bool) -> None:
        ledger, excess, column = self._ledger, self._excess(by_bytes), "bytes" if by_bytes else "count"
        ledger.settle()
        most = STEP_ROWS if by_bytes else min(excess, STEP_ROWS)
        read = f"SELECT -{column}, oldest, author FROM shares ORDER BY {column} DESC, oldest LIMIT ?"  # noqa: S608
        shares = ledger.query(read, (most + self._spared_count,))
        has_all = len(shares) < most + self._spared_count
        heap = sorted((self._precedence(author), weight, oldest, author) for weight, oldest, author in shares)
        lines: dict[bytes, tuple[Iterator[Stub], Stub | None]] = {}
        victims: list[Stub] = []
        likely = 16 if by_bytes else most // max(1, len(heap)) + 1
        last_share = 0
        while heap and excess > 0 and len(victims) < most:
            precedence, weight, oldest, author = heappop(heap)
            if precedence and victims and not has_all:
                break  # The shares that we have not read may go first.
            line, stub = lines.get(author) or (line := self._oldest_first(author, likely), next(line, None))
            if stub is None:
                raise ValueError("a share without rows")
            if stub.flags and (higher := self._precedence(author, stub.flags)) > precedence:
                lines[author] = (line, stub)
                heappush(heap, (higher, weight, oldest, author))
                continue
            victims.append(stub)
            last_share = -weight
            amount, following = stub.size if by_bytes else 1, next(line, None)
            excess -= amount
            if following:
                lines[author] = (line, following)
                heappush(heap, (precedence, weight + amount, following.rank, author))
        ledger.delete(victims)
        positions = [stub.position for stub in victims]
        # Of each source, only the latest date and the highest number make its tombstone.
        for ordered in (sorted(positions), sorted(positions, key=itemgetter(slice(TIME_BYTES, None)))):
            for position in {one[TIME_BYTES:-4]: one for one in ordered}.values():
                ledger.bury(position)
        if self._limits.forever_bytes:
            self._raise_floor(victims, last_share)

    def _precedence(self, author: bytes, flags: int = 0) -> int:
        """Return a number for an author, or his row with these flags. Lower ones are evicted first."""
        return 0

    def _raise_floor(self, victims: list[Stub], last_share: int) -> None:
        """Comparing what both sides have evicted differently would not end.

        ``last_share`` is how much the author of the last victim had.
        """
        self._totals.floor_ms = max([self._totals.floor_ms, *(stub.rank or 0 for stub in victims)])

    def _oldest_first(self, author: bytes, count: int) -> Iterator[Stub]:
        skipped = 0
        condition = f"{OF_SHARE} ORDER BY rank, position LIMIT ? OFFSET ?"
        while stubs := self._ledger.stubs(condition, author, count, skipped):
            yield from stubs
            skipped, count = skipped + count, 4 * count

    def _drop_tombstones(self, before_ms: float, most: int) -> dict[bytes, int]:
        """Drop the oldest tombstones, and return for each author the latest time that they stood for."""
        ledger = self._ledger
        ledger.write_sources()
        read = (
            "SELECT source FROM sources WHERE evicted > 0 AND evicted_time < ? ORDER BY evicted_time LIMIT ?"
        )
        newest_ms: dict[bytes, int] = {}
        for (name,) in ledger.sql.execute(read, (before_ms, most)).fetchall():
            source = ledger.source(name)
            newest_ms[name[:32]], source.evicted, source.evicted_ms = source.evicted_ms, 0, 0
            self._totals.tombstones -= 1
        return newest_ms
