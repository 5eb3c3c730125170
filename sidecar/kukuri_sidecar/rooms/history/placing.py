"""Decides which messages of a public topic are dated ahead, and at which time they are sorted instead.

- A message that arrives is judged by our clock, unless most neighbours' clocks are later.
- Its author is no such witness, until our clock has proved slow for a message of somebody else.
- A stored message is placed only while most neighbours confirm our clock.
- A place is for good, unless it lies in the future, or our clock proves slow in the run that gave it.
"""
# ruff: noqa: S608 - only our own constants are put into statements

from __future__ import annotations

from collections.abc import Callable
from functools import partial

from kukuri_sidecar.proto.history.limits import AHEAD_MS
from kukuri_sidecar.proto.history.store import END
from kukuri_sidecar.rooms.history.ledger import SORTED, Ledger
from kukuri_sidecar.rooms.history.places import MOVED, OTHER_FLAGS, PLACED, placed_at
from kukuri_sidecar.rooms.history.steps import Background, Steps
from kukuri_sidecar.rooms.history.store import HistoryStore
from kukuri_sidecar.rooms.replication.local_copy import LocalCopy
from kukuri_sidecar.wire.history import TIME_BYTES, position_at, time_of
from kukuri_sidecar.wire.ids import EndpointId
from kukuri_sidecar.wire.reconcile import Kind

EARLY_MS = 60_000  # Ours: twice what delivery lets a date be ahead of its author's clock.
STEP_ROWS = 1_000  # One transaction moves so many rows, so that it blocks for a few ms at most.

_SET = f"UPDATE entries SET flags = flags & {OTHER_FLAGS} | ? WHERE arrival = ?"


class Placing:
    """A part of a public topic's history. ``clock_ms`` returns the time that a peer has told, if any."""

    def __init__(
        self,
        history: LocalCopy,
        store: HistoryStore,
        save: Callable[[], None],
        clock_ms: Callable[[EndpointId], int | None],
    ) -> None:
        self._topic, self._store, self._save, self._clock_ms = history.topic, store, save, clock_ms
        self._places, self._work = store.places, Background(history)
        self._last_at_start = store.last
        self._is_slow = False
        self._must_undo_until_ms = 0
        self._closest: tuple[int, bytes] | None = None  # The least lead of a placed message, and its author.
        # A fetch goes back in time, so its messages share their times, and their dates keep them in order.
        self._fetched_ms = 0
        self._held_ms: int | None = None

    def flags(self, kind: int, position: bytes, flags: int) -> int:
        """Return the flags of an entry that arrives, with its place if it needs one."""
        if kind != Kind.MESSAGE:  # A page or a mark can still name the message that a retraction has erased.
            return flags | self._places.flags_of(position) if self._places.are_used else flags
        date_ms, wall_ms = int.from_bytes(position[:TIME_BYTES]), self._store.wall_ms()
        if date_ms <= wall_ms + EARLY_MS:
            return flags
        author = position[TIME_BYTES:-8]
        now_ms = max(wall_ms, self._witnessed_ms(but=b"" if self._is_slow else author) or 0)
        if date_ms <= now_ms + EARLY_MS:
            self._prove_slow(now_ms)
            return flags
        closest = (date_ms - wall_ms, author)
        self._closest = min(closest, self._closest or closest)
        return flags | placed_at(self._fetched_at(date_ms, now_ms) if flags & SORTED else now_ms)

    def end_fetch(self) -> None:
        """Let the next fetched message get a time of its own."""
        self._fetched_ms, self._held_ms = 0, None

    def check(self) -> None:
        """Compare our clock with the neighbours', and correct the stored messages accordingly."""
        wall_ms, witnessed_ms = self._store.wall_ms(), self._witnessed_ms()
        if witnessed_ms is not None and witnessed_ms <= wall_ms + EARLY_MS:
            self._is_slow = False
            self._work.start(self._correct())
        elif self._closest:  # The witnesses may have come after the message.
            lead_ms, author = self._closest
            if (now_ms := self._witnessed_ms(but=author)) and wall_ms + lead_ms <= now_ms + EARLY_MS:
                self._prove_slow(now_ms)

    def _witnessed_ms(self, but: bytes = b"") -> int | None:
        """Return the latest time that more than half of the neighbours' clocks have reached."""
        clocks = (self._clock_ms(one) for one in self._topic.join.neighbors if one != but)
        known = sorted(one for one in clocks if one is not None)
        return known[(len(known) - 1) // 2] if known else None

    def _fetched_at(self, date_ms: int, now_ms: int) -> int:
        if date_ms <= now_ms + AHEAD_MS:
            if not now_ms - EARLY_MS <= self._fetched_ms <= now_ms:
                self._fetched_ms = now_ms
            return self._fetched_ms
        # Such a message may be of any age, and would otherwise greet every newcomer.
        if self._held_ms is None or self._held_ms > now_ms:
            end = position_at(now_ms + 1)
            dated = [position for position, _ in self._store.sizes(Kind.MESSAGE, b"", end, 1)]
            placed = [one.place for one in self._places.between(b"", end, 1, ascending=False)]
            self._held_ms = max(map(time_of, dated + placed), default=0)
        return self._held_ms

    def _prove_slow(self, now_ms: int) -> None:
        if not self._is_slow:
            self._is_slow, self._closest, self._must_undo_until_ms = True, None, now_ms + EARLY_MS
            self._work.start(self._correct())

    # --- stored messages -----------------------------------------------------------------------------------

    def _correct(self) -> Steps[None]:
        begun_ms = self._store.wall_ms()  # All steps give this time, so that the dates keep their order.
        while True:
            now_ms, witnessed_ms = self._store.wall_ms(), self._witnessed_ms()
            is_confirmed = witnessed_ms is not None and witnessed_ms <= now_ms + EARLY_MS
            if until_ms := self._must_undo_until_ms:
                self._must_undo_until_ms = 0
                yield from self._undo(until_ms)
            elif is_confirmed and not self._is_slow and self._has_future(now_ms):
                self._places.are_used = True
                yield from self._commit(partial(_place_stored, now_ms, min(begun_ms, now_ms)))
            else:
                return

    def _has_future(self, now_ms: int) -> bool:
        low = position_at(now_ms + EARLY_MS + 1)
        is_dated = self._store.sizes(Kind.MESSAGE, low, self._places.dated_end(), 1)
        return bool(is_dated or self._places.between(low, END, 1, ascending=True))

    def _undo(self, until_ms: int) -> Steps[None]:
        """Sort by their dates the messages that only our slow clock has taken for early."""
        low = b""
        while self._places.are_used and (some := self._places.between(low, END, STEP_ROWS, ascending=True)):
            low = some[-1].place + b"\0"
            recent = (one for one in some if one.is_moved or one.arrival > self._last_at_start)
            if wrong := [one.arrival for one in recent if time_of(one.position) <= until_ms]:
                yield from self._commit(partial(_unplace, wrong))
            yield 0

    def _commit(self, change: Callable[[Ledger], None]) -> Steps[None]:
        store, ran = self._store, []

        def chore(ledger: Ledger, _: object) -> None:
            change(ledger)
            ran.append(store.totals)

        store.add_chore(chore)
        self._save()
        # The totals are replaced when a commit is reported.
        while not ran or ran[-1] is store.totals:
            yield 0
        store.revisions.void()


def _unplace(arrivals: list[int], ledger: Ledger) -> None:
    ledger.sql.executemany(_SET, [(0, one) for one in arrivals])


def _place_stored(now_ms: int, at_ms: int, ledger: Ledger) -> None:
    """Take a step through the messages that are sorted in the future, from the last one down."""
    low = position_at(now_ms + EARLY_MS + 1)
    dated = ledger.stubs(
        "kind = 0 AND position >= ? AND position <= (SELECT position FROM placed_edge) "
        "ORDER BY position DESC LIMIT ?",
        *(low, STEP_ROWS),
    )
    ahead = "arrival IN (SELECT arrival FROM placed WHERE time > ? LIMIT ?)"
    stubs = [one for one in dated if not one.flags & PLACED]
    changes = []
    for one in stubs + ledger.stubs(ahead, now_ms + EARLY_MS, STEP_ROWS - len(stubs)):
        is_ageless = one.flags & SORTED and time_of(one.position) > now_ms + AHEAD_MS
        # Arrival numbers begin at the time in microseconds at which the history was opened.
        time_ms = min(at_ms, one.arrival // 1000) if is_ageless else at_ms
        changes.append((placed_at(time_ms) | MOVED, one.arrival))
    ledger.sql.executemany(_SET, changes)
    edge = dated[-1].position if len(dated) == STEP_ROWS else low[:TIME_BYTES]
    ledger.sql.execute("UPDATE placed_edge SET position = min(position, ?)", (edge,))
