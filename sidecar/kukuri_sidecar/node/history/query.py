"""Answers a question to a history, in steps between which the event loop runs."""

from __future__ import annotations

from collections.abc import Awaitable, Generator, Iterator, Mapping
from typing import NamedTuple, TypeVar, cast

import anyio

from kukuri_sidecar.errors import DecodeError, StorageError, UnknownMessage, UnknownTopic
from kukuri_sidecar.node.history.index_lookup import Lookup
from kukuri_sidecar.node.history.ledger import HEARD
from kukuri_sidecar.node.history.matching import Content, Filter
from kukuri_sidecar.node.history.opening import content_of, id_of
from kukuri_sidecar.node.history.topic_history import TopicHistory
from kukuri_sidecar.proto.history.store import END, Row
from kukuri_sidecar.wire.envelope import Envelope, parse_envelope
from kukuri_sidecar.wire.history import TIME_BYTES, time_of
from kukuri_sidecar.wire.reconcile import Kind

STEP_ROWS = 512  # Opening so many takes about 5 ms.
SEARCHED_ROWS = 2_000  # A step compares the ids of so many rows.
WAIT_S, LONGEST_WAIT_S = 0.001, 0.25  # The index is looked at after growing pauses.
TIED_ROWS = 8  # The index orders by time alone, so a step reads on to the end of a millisecond.

_T = TypeVar("_T")
Steps = Generator[float, None, _T]
"""Work that yields the seconds for which it wants to pause."""


class Found(NamedTuple):
    """A message that matches."""

    row: Row
    envelope: Envelope
    content: Content


class Page(NamedTuple):
    """Messages, newest first, and the positions beyond which there are more."""

    messages: list[Found]
    before: bytes | None
    after: bytes | None


class Query:
    """One question. It covers all that was stored when it was made, or raises StorageError."""

    def __init__(
        self, history: TopicHistory, wanted: Filter, *, allows_holes: bool = False, until: int | None = None
    ) -> None:
        self._history, self._store, self._access = history, history.store, history.topic.access
        self._wanted, self._allows_holes = wanted, allows_holes
        self._last = history.store.last if until is None else min(until, history.store.last)
        self._asked_at = self._last
        self._is_impossible = not all(wanted.where.values()) or bool(
            wanted.with_person and not self._access.has_persons
        )
        self._lookup: Lookup | None = None  # It holds until the next pause.
        self._work = history.store.work
        if wanted.with_person and not self._is_impossible:
            history.keep_index()  # Trying to open everybody's private messages takes too long.

    def page(self, pivot: bytes, limit: int, max_bytes: int, *, older: bool, newer: bool) -> Steps[Page]:
        """Take messages in turns from below ``pivot`` and from there on, as far as each side is wanted."""
        yield from self._trimmed()
        start, share = self._store.start(), limit // (older + newer) + 2
        sides = (
            self._matches(start, pivot, share if older else 1, ascending=False),
            self._matches(max(start, pivot), END, share if newer else 1, ascending=True),
        )
        heads = [(yield from _next(sides[0])), (yield from _next(sides[1]))]
        taken: tuple[list[Found], list[Found]] = ([], [])
        side = 1
        for _ in range(limit):
            side = 1 - side if (older, newer)[1 - side] and heads[1 - side] else side
            head = heads[side] if (older, newer)[side] else None
            if head is None or (max_bytes := max_bytes - len(head.row.content)) < 0:
                break
            taken[side].append(head)
            heads[side] = yield from _next(sides[side])
        found = taken[1][::-1] + taken[0]
        before = (found[-1].row.position if found else pivot) if heads[0] else None
        after = (found[0].row.position if found else beside(pivot, -1)) if heads[1] else None
        if self._store.last != self._last:  # A message may have been retracted since we read it.
            found = [
                one for one in found if self._store.kind_of(one.row.position[TIME_BYTES:]) == Kind.MESSAGE
            ]
            self._require_whole()
        return Page(found, before, after)

    def around(self, name: bytes, limit: int, max_bytes: int) -> Steps[Page]:
        """Return the page that has a message in its middle. Raises UnknownMessage."""
        row = yield from self.find(name)
        return (yield from self.page(beside(row.position, 1), limit, max_bytes, older=True, newer=True))

    def count(self, read: Mapping[bytes, int], *, others_only: bool) -> Steps[int]:
        """Count the messages that are later than their author's time in ``read``."""
        yield from self._trimmed()
        wait_s = WAIT_S
        # All badges wait for one pass of the index, rather than each reading the whole history.
        while (index := self._history.index) and index.is_kept and not self._is_impossible:
            if lookup := self._look():
                unread = lookup.unread(time_of(self._store.start()), read, others_only=others_only)
                if (counted := (yield from self._count_among(unread, lookup))) is not None:
                    return counted
            elif index.is_working:
                yield from self._pause(wait_s := min(LONGEST_WAIT_S, 1.2 * wait_s))
            else:
                break
        ours, count = self._history.ours, 0
        for one in self._matches(self._store.start(), END, STEP_ROWS, ascending=False):
            if not isinstance(one, Found):
                yield one
            elif not (others_only and ours.wrote(one.envelope)):
                count += one.envelope.ts_ms > read.get(one.envelope.author, -1)
        return count

    def find(self, name: bytes) -> Steps[Row]:
        """Return the row of a message, or else that of its retraction. Raises UnknownMessage."""
        claim = None
        for rows in self._may_have_id(name):
            for row in rows:
                if id_of(self._access, row) != name:
                    continue
                if row.kind == Kind.MESSAGE or not row.flags & HEARD:
                    return row
                # Anybody can name any id in a retraction of a message that we never had.
                claim = min(claim or row, row)
            yield from self._breathe()
        self._require_whole()
        if claim is None:
            raise UnknownMessage("the history of this node has no message with this id")
        return claim

    def _count_among(self, unread: Iterator[list[int]], lookup: Lookup) -> Steps[int | None]:
        """Return None if the index was replaced meanwhile."""
        count = 0
        for arrivals in unread:
            if lookup.is_exact:
                count += len(arrivals)
            else:
                for rows in self._each(arrivals):
                    count += sum(self._match(row) is not None for row in rows)
                    yield from self._breathe()
            yield from self._breathe()
            if (now := self._look()) is None or now.keys.seal != lookup.keys.seal:
                return None
        return count

    def _each(self, arrivals: list[int]) -> Iterator[list[Row]]:
        while arrivals:
            rows, rest = self._store.each(arrivals[:STEP_ROWS])
            arrivals = rest + arrivals[STEP_ROWS:]
            yield rows

    def _may_have_id(self, name: bytes) -> Iterator[list[Row]]:
        store, before = self._store, self._store.last + 1
        yield list(store.unsaved.values())
        while before:
            if lookup := self._look():
                yield from self._each(lookup.with_id(name))
                break
            rows, before = store.search(name, before, SEARCHED_ROWS)
            yield rows
        after, last = self._last, store.last
        while rows := store.arrived(after, last, STEP_ROWS):  # It may have been retracted meanwhile.
            after = rows[-1].arrival
            yield rows

    def _matches(self, low: bytes, high: bytes, size: int, *, ascending: bool) -> Iterator[Found | float]:
        """Yield the messages of a range, and pauses. The caller expects to take ``size``."""
        needed = size
        while low < high and not self._is_impossible:
            yield from self._breathe()
            rows, edge = self.step(low, high, size, ascending=ascending)
            self._require_whole()
            hits = 0
            for found in filter(None, map(self._match, rows)):
                hits += 1
                yield found
            low, high = (edge, high) if ascending else (low, edge)
            needed -= hits
            size = min(STEP_ROWS, needed * size // hits + 1 if hits and needed > 0 else 2 * size)

    def step(self, low: bytes, high: bytes, size: int, *, ascending: bool) -> tuple[list[Row], bytes]:
        """Return rows that may match, and the bound of the rest of the range."""
        index, wanted = self._history.index, self._wanted
        is_indexed = index and (wanted.with_person or not wanted.where.keys().isdisjoint(index.fields))
        lookup = self._look() if is_indexed else None
        if lookup and (step := self._leap(lookup, low, high, size + TIED_ROWS, ascending=ascending)):
            return step
        sieve = self._may_match if wanted.words and not wanted.with_person else None
        rows = self._store.rows(Kind.MESSAGE, low, high, size, ascending=ascending, sieve=sieve)
        self._work -= 2 * (size - len(rows)) if sieve else 0  # The store counts only what it returns.
        if not rows:
            return rows, high if ascending else low
        return rows, rows[-1].position + b"\0" * ascending

    def _leap(
        self, lookup: Lookup, low: bytes, high: bytes, size: int, *, ascending: bool
    ) -> tuple[list[Row], bytes] | None:
        """Take a step by the index; return None if one millisecond has too much for that."""
        low_ms, high_ms = time_of(low), time_of(high) - (len(high) == TIME_BYTES)
        while True:
            arrivals, edge_ms = lookup.window(low_ms, high_ms, size, ascending=ascending)
            if edge_ms == (low_ms if ascending else high_ms):
                return None
            rows, rest = self._store.each(arrivals)
            if not rest:
                break
            size = len(rows) + 1 if len(rows) + 1 < size else size - 1  # The messages are large.
        rows = [row for row in rows if low <= row.position < high]
        rows.sort(key=lambda row: row.position, reverse=not ascending)
        if edge_ms is None:
            return rows, high if ascending else low
        return rows, (edge_ms + (not ascending)).to_bytes(TIME_BYTES)

    def _look(self) -> Lookup | None:
        """Return the index, if it has all that this query must cover."""
        index = self._history.index
        if self._lookup is None and index and (keys := index.covering(self._last)):
            self._lookup = Lookup(self._store.query, keys, self._wanted)
        return self._lookup

    def _breathe(self) -> Steps[None]:
        """Pause if a step's worth of work is done."""
        self._require_whole()
        if self._store.work - self._work >= 2 * STEP_ROWS:
            yield from self._pause(0)

    def _pause(self, pause_s: float) -> Steps[None]:
        yield pause_s
        self._lookup, self._work = None, self._store.work
        self._require_whole()

    def _may_match(self, content: bytes) -> bool:
        """Rule out an envelope whose checksum has not been compared. What may be damaged passes."""
        try:
            envelope = parse_envelope(content)
        except DecodeError:
            return True
        payload = self._access.open(envelope) if envelope else None
        return payload is None or self._wanted.may_have_words(payload)

    def _match(self, row: Row) -> Found | None:
        if (envelope := parse_envelope(row.content)) is None:
            return None
        content = content_of(self._access, envelope, with_private=bool(self._wanted.with_person))
        return Found(row, envelope, content) if content and self._wanted.matches(content) else None

    def _trimmed(self) -> Steps[None]:
        """Wait for the commit that evicts what is over the limits, and for the secrets that have come."""
        store, opener = self._store, self._history.opener
        while self._wanted.with_person and opener and opener.is_before(self._asked_at):
            yield from self._pause(WAIT_S)
            self._last = store.last  # A message that it opens arrives anew.
        for _ in range(1 + store.database.is_committing if store.is_over_limits else 0):
            totals = store.totals
            store.commit()
            while store.database.is_committing and store.totals is totals:
                yield from self._pause(WAIT_S)

    def _require_whole(self) -> None:
        if self._history.is_closed:
            raise UnknownTopic("this topic has been left")
        if not (self._history.is_whole or self._allows_holes):
            raise StorageError(
                "the history cannot be read just now, or is being repaired: ask again in a few seconds",
                operation="read",
            )


def run(steps: Steps[_T], turn: anyio.Lock) -> _T | Awaitable[_T]:
    """Return the result at once if it takes only one step."""
    try:
        next(steps)
    except StopIteration as end:
        return cast("_T", end.value)
    return finish(steps, turn)


async def finish(steps: Steps[_T], turn: anyio.Lock) -> _T:
    """Take the steps. Of all work that shares ``turn``, one step runs in each pass of the event loop."""
    while True:
        async with turn:
            try:
                pause_s = next(steps)
            except StopIteration as end:
                return cast("_T", end.value)
        if pause_s:
            await anyio.sleep(pause_s)


def beside(position: bytes, by: int) -> bytes:
    """Return the next position above or below."""
    return min(max(0, int.from_bytes(position) + by), (1 << 8 * len(position)) - 1).to_bytes(len(position))


def _next(matches: Iterator[Found | float]) -> Steps[Found | None]:
    for one in matches:
        if isinstance(one, Found):
            return one
        yield one
    return None
