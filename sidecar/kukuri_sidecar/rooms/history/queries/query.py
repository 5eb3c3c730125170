"""Answers a question to a history, in steps between which the event loop runs."""

from __future__ import annotations

from collections.abc import Iterator
from functools import partial
from itertools import accumulate
from typing import TYPE_CHECKING, NamedTuple, cast

from kukuri_sidecar.errors import DecodeError, StorageError, UnknownMessage, UnknownTopic
from kukuri_sidecar.proto.history.store import END, Row
from kukuri_sidecar.rooms.history.ledger import HEARD
from kukuri_sidecar.rooms.history.opening import Found, content_of, id_of
from kukuri_sidecar.rooms.history.places import MOVED, PLACED, place_of, sort_time_of, turn_of
from kukuri_sidecar.rooms.history.queries.index_lookup import Lookup
from kukuri_sidecar.rooms.history.queries.matching import Filter
from kukuri_sidecar.rooms.history.queries.orphans import Orphans, edited_id
from kukuri_sidecar.rooms.history.queries.read_marks import ReadMarks
from kukuri_sidecar.rooms.history.queries.targets import Targets, target_of
from kukuri_sidecar.rooms.history.steps import Steps
from kukuri_sidecar.rooms.history.store import Sieve
from kukuri_sidecar.rooms.history.topic_history import TopicHistory
from kukuri_sidecar.rooms.replication.sql_store import READ_BYTES
from kukuri_sidecar.wire.envelope import parse_envelope
from kukuri_sidecar.wire.hashes import content_hash
from kukuri_sidecar.wire.history import TIME_BYTES, time_of
from kukuri_sidecar.wire.reconcile import Kind

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.history.queries.folds import Fold, Folds
    from kukuri_sidecar.rooms.history.queries.index import Index

STEP_ROWS = 512  # Opening so many takes about 5 ms.
SEARCHED_ROWS = 2_000  # A step compares the ids of so many rows.
WAIT_S, LONGEST_WAIT_S = 0.001, 0.25  # The index is looked at after growing pauses.
TIED_ROWS = 8  # The index orders by time alone, so a step reads on to the end of a millisecond.
FEW_UNREAD = 2_048  # Beyond so many, the unread messages are not hard to find.


class Page(NamedTuple):
    """Messages, newest first, and the places beyond which there are more."""

    messages: list[Found]
    before: bytes | None
    after: bytes | None
    folds: list[Fold] | None  # One for each message, if they were asked for.


class Hit:
    """A message that has passed. A pause takes ``found`` away, and ``Query.opened`` reads it again."""

    __slots__ = ("found", "place", "position", "size_bytes")

    def __init__(self, found: Found) -> None:
        self.found: Found | None = found
        self.position, self.size_bytes = found.row.position, len(found.row.content)
        self.place = place_of(self.position, found.row.flags)


class Query:
    """One question. It covers all that was stored when it was made, or raises StorageError.

    It holds no rows while it pauses, as all rooms may be searched at once.
    """

    def __init__(
        self, history: TopicHistory, wanted: Filter, *, allows_holes: bool = False, until: int | None = None
    ) -> None:
        self._history, self._store, self._access = history, history.store, history.topic.access
        self._wanted, self._allows_holes = wanted, allows_holes
        self._last = history.store.last if until is None else min(until, history.store.last)
        self._asked_at = self._last
        self._start = history.store.start()  # No message with an earlier position is wanted.
        self._is_impossible = (
            wanted.senders == frozenset()
            or not all(wanted.where.values())
            or bool(wanted.with_person and not self._access.has_persons)
        )
        self._shuns_index = wanted.with_hidden and self._access.has_hides  # It lacks the hidden messages.
        self._lookup: Lookup | None = None  # It holds until the next pause.
        self._work = history.store.work
        self._scanned: Folds | None = None
        self._opened: list[Hit] = []  # since the last pause
        self._keep_index()

    def page(self, pivot: bytes, limit: int, max_bytes: int, *, older: bool, newer: bool) -> Steps[Page]:
        """Take messages in turns from below ``pivot`` and from there on, as far as each side is wanted."""
        yield from self.ready()
        if self._wanted.folded:
            yield from self.indexed()
        self._start = max(self._store.start(), (yield from self._first_unread(pivot, limit)))
        share = limit // (older + newer) + 2
        sides = (
            self.matches(b"", pivot, share if older else 1, ascending=False),
            self.matches(pivot, END, share if newer else 1, ascending=True),
        )
        heads = [(yield from _next(sides[0])), (yield from _next(sides[1]))]
        taken: tuple[list[Hit], list[Hit]] = ([], [])
        side = 1
        for _ in range(limit):
            side = 1 - side if (older, newer)[1 - side] and heads[1 - side] else side
            head = heads[side] if (older, newer)[side] else None
            if head is None or (max_bytes := max_bytes - head.size_bytes) < 0:
                break
            taken[side].append(head)
            heads[side] = yield from _next(sides[side])
        hits = taken[1][::-1] + taken[0]
        before = (hits[-1].place if hits else pivot) if heads[0] else None
        after = (hits[0].place if hits else beside(pivot, -1)) if heads[1] else None
        folds = (yield from self.folds()) if self._wanted.folded and hits else None
        found = self.opened(hits)
        if self._store.last != self._last:  # The target of an edit may have been retracted since we read it.
            found = [one for one in found if not self._history.part(Orphans).has(one.content)]
        page = Page(found, before, after, folds.of(found, self._wanted.muted_reactions) if folds else None)
        self._require_whole()
        return page

    def around(self, name: bytes, limit: int, max_bytes: int) -> Steps[Page]:
        """Return the page that has a message in its middle. Raises UnknownMessage."""
        row = yield from self.find(name)
        pivot = beside(place_of(row.position, row.flags), 1)
        return (yield from self.page(pivot, limit, max_bytes, older=True, newer=True))

    def find(self, name: bytes, *, likely: Kind = Kind.MESSAGE) -> Steps[Row]:
        """Return the row of a message, or else that of its retraction. Raises UnknownMessage."""
        claim = None
        for rows in self._may_have_id(name, likely):
            for row in rows:
                if id_of(self._access, row) != name:
                    continue
                if row.kind == Kind.MESSAGE or not row.flags & HEARD:
                    return row
                # Anybody can name any id in a retraction of a message that we never had.
                claim = min(claim or row, row)
            rows.clear()
            yield from self.breathe()
        self._require_whole()
        if claim is None:
            raise UnknownMessage("the history of this node has no message with this id")
        return claim

    def indexed(self) -> Steps[Lookup | None]:
        """Wait for the index, if the history has one that works. All badges then share one pass of it."""
        wait_s = WAIT_S
        while not self._is_impossible and not (lookup := self.look()):
            if self._shuns_index or not (
                (index := self._history.index) and index.is_kept and index.is_working
            ):
                break
            yield from self._pause(wait_s := min(LONGEST_WAIT_S, 1.2 * wait_s))
        return None if self._is_impossible else lookup

    def folds(self) -> Steps[Folds]:
        """Return the edits and reactions. If the disk has no room for the index, that reads everything."""
        from kukuri_sidecar.rooms.history.queries.folds import Folds, scan

        if self._scanned is None:
            if lookup := (yield from self.indexed()):
                return Folds(self._history, self._store.query, lookup.keys)
            self._drop_rows()
            self._scanned = yield from scan(self._history, self._all_rows())
            self._lookup = None
            self._require_whole()
        return self._scanned

    def matching(self, rows: list[Row]) -> Steps[list[Hit]]:
        """Return the messages among these rows that pass. It empties the list."""
        hits = [Hit(found) for found in map(self._match, rows) if found]
        self._opened += hits
        rows.clear()
        if not self._wanted.folded:
            if self._history.expiring:
                hits = yield from self._with_targets(hits)
            return (yield from self._without_orphans(hits))
        if not (self._wanted.search and hits):
            return hits
        contents = (yield from self.folds()).contents(self.opened(hits))
        hits = [one for one in hits if one.found]
        return [one for one, now in zip(hits, contents, strict=True) if self._wanted.finds(now)]

    def opened(self, hits: list[Hit]) -> list[Found]:
        """Return the messages, except those that have been retracted or deleted during a pause."""
        for hit in hits:
            if hit.found is None:
                number = hit.position[TIME_BYTES:]
                row = self._store.unsaved.get(number) or self._store.message(number)
                if row and row.kind == Kind.MESSAGE and row.position == hit.position:
                    hit.found = self._match(row)
                    self._opened.append(hit)
                self._require_whole()
        return [hit.found for hit in hits if hit.found]

    def _with_targets(self, hits: list[Hit]) -> Steps[list[Hit]]:
        if not any(target_of(self._history, one.content) for one in self.opened(hits)):
            return hits
        targets = self._history.part(Targets)
        while targets.read_on():
            yield from self._pause(0)
        self.opened(hits)
        return [one for one in hits if one.found and not targets.lacks(one.found.content)]

    def _without_orphans(self, hits: list[Hit]) -> Steps[list[Hit]]:
        if not any(edited_id(one.content) for one in self.opened(hits)):
            return hits
        orphans = self._history.part(Orphans)
        while orphans.read_on():
            yield from self._pause(0)
        self.opened(hits)
        return [one for one in hits if one.found and not orphans.has(one.found.content)]

    def each(self, arrivals: list[int], *, is_sifted: bool = False) -> Iterator[list[Row]]:
        """Yield the entries with these arrival numbers, in batches; if sifted, those that may match."""
        while arrivals:
            sieve = self._sieve() if is_sifted else None
            rows, rest = self._store.each(arrivals[:STEP_ROWS], sieve)
            arrivals = rest + arrivals[STEP_ROWS:]
            yield rows

    def _all_rows(self) -> Iterator[list[Row]]:
        after = 0
        while rows := self._store.arrived(after, self._store.last, STEP_ROWS):
            after = rows[-1].arrival
            yield rows

    def _first_unread(self, pivot: bytes, limit: int) -> Steps[bytes]:
        """Return a bound below which nothing is unread. A page would otherwise read on to the beginning.

        If the first batch has more than ``limit`` matches below ``pivot``, the page needs no bound.
        """
        if not isinstance(name := self._wanted.unread, str) or not (lookup := (yield from self.indexed())):
            return b""
        times: list[int] = []
        marks, start_ms = self._history.part(ReadMarks), time_of(self._store.start())
        all_match = self._wanted == Filter(unread=name, folded=self._wanted.folded)
        for number, found in enumerate(marks.unread_rows(lookup, self._wanted, name, start_ms)):
            times += (time_ms for time_ms, _ in found)
            # A longer search is finished, as the next one then skips what it has found to be read.
            if all_match and number == 0 and sum(one < time_of(pivot) for one in times) > limit:
                return b""
            yield from self.breathe()
            if len(times) > FEW_UNREAD or not self.still_has(lookup):
                return b""
        return min(times).to_bytes(TIME_BYTES) if times else END

    def _may_have_id(self, name: bytes, likely: Kind) -> Iterator[list[Row]]:
        """Look at one kind after the other, as a retraction must be opened to see which id it names."""
        store, kinds = self._store, sorted(Kind, key=lambda kind: kind != likely)
        before = end = store.last + 1
        yield list(store.unsaved.values())
        while kinds:
            if lookup := self.look():
                yield from self.each(lookup.with_id(name))
                break
            arrivals, before = store.search(kinds[0], name, before, SEARCHED_ROWS)
            yield from (store.arrived(one - 1, one, 1) for one in arrivals)
            yield []
            if not before:
                kinds, before = kinds[1:], end
        after, last = self._last, store.last
        while rows := store.arrived(after, last, STEP_ROWS):  # It may have been retracted meanwhile.
            after = rows[-1].arrival
            yield rows

    def matches(self, low: bytes, high: bytes, size: int, *, ascending: bool) -> Iterator[Hit | float]:
        """Yield the messages of a range of places, and pauses. The caller expects to take ``size``."""
        needed, low = size, max(low, self._wanted.since_ms.to_bytes(TIME_BYTES))
        if (until_ms := self._wanted.until_ms) is not None:
            high = min(high, until_ms.to_bytes(TIME_BYTES))
        while low < high and not self._is_impossible:
            yield from self.breathe()
            rows, edge = self.step(low, high, size, ascending=ascending)
            self._require_whole()
            hits = 0
            for hit in (yield from self.matching(rows)):
                hits += 1
                yield hit
            low, high = (edge, high) if ascending else (low, edge)
            needed -= hits
            size = min(STEP_ROWS, needed * size // hits + 1 if hits and needed > 0 else 2 * size)

    def step(
        self, low: bytes, high: bytes, size: int, *, ascending: bool, by_turns: bool = False
    ) -> tuple[list[Row], bytes]:
        """Return rows that may match, and the bound of the rest of a range of places, or else of turns."""
        index, wanted = self._history.index, self._wanted
        is_special = wanted.with_person or wanted.needs_timeline
        is_indexed = is_special or (index and not wanted.where.keys().isdisjoint(index.fields))
        lookup = self.look() if is_indexed else None
        if not self._store.places.are_used:
            return self._by_date(lookup, low, high, size, ascending=ascending)
        return self._store.at_once(
            lambda: self._with_placed(lookup, low, high, size, ascending=ascending, by_turns=by_turns)
        )

    def _with_placed(
        self, lookup: Lookup | None, low: bytes, high: bytes, size: int, *, ascending: bool, by_turns: bool
    ) -> tuple[list[Row], bytes]:
        """Merge the placed rows with the others, as far as both have been read."""
        store = self._store
        placed = store.places.between(low, high, size, ascending=ascending)
        sizes = accumulate(one.size_bytes for one in placed)
        count = max(1, sum(total < READ_BYTES for total in sizes))
        if count < len(placed) or len(placed) == size:
            last = placed[count - 1].place
            low, high = (low, last + b"\0") if ascending else (last, high)
        end = high if by_turns else min(high, store.places.dated_end())
        rows, edge = self._by_date(lookup, low, end, size, ascending=ascending)
        low, high = (low, high if edge == end else edge) if ascending else (edge, high)
        rows = [row for row in rows if not row.flags & PLACED or (by_turns and row.flags & MOVED)]
        arrivals = {
            one.arrival
            for one in placed
            if low <= one.place < high and one.position >= self._start and not (by_turns and one.is_moved)
        }
        if lookup and arrivals:
            arrivals = lookup.among(sorted(arrivals))
        unsaved = [row for row in store.unsaved.values() if row.arrival in arrivals]
        if saved := arrivals - {row.arrival for row in unsaved}:
            rows += store.each(sorted(saved))[0]
        key = turn_of if by_turns else place_of
        rows = sorted(rows + unsaved, key=lambda row: key(row.position, row.flags), reverse=not ascending)
        return rows, high if ascending else low

    def _by_date(
        self, lookup: Lookup | None, low: bytes, high: bytes, size: int, *, ascending: bool
    ) -> tuple[list[Row], bytes]:
        end, low = high if ascending else low, max(low, self._start)
        if low >= high:
            return [], end
        if (
            lookup
            and lookup.finds_pages
            and (step := self._leap(lookup, low, high, size + TIED_ROWS, ascending=ascending))
        ):
            return step
        rows = self._store.rows(Kind.MESSAGE, low, high, size, ascending=ascending, sieve=self._sieve())
        if not rows:
            return rows, end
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
            rows, rest = self._store.each(arrivals, self._sieve())
            if not rest:
                break
            size = min(len(arrivals) - len(rest) + 1, size - 1)  # The messages are large.
        rows = [row for row in rows if low <= row.position < high]
        rows.sort(key=lambda row: row.position, reverse=not ascending)
        if edge_ms is None:
            return rows, high if ascending else low
        return rows, (edge_ms + (not ascending)).to_bytes(TIME_BYTES)

    def look(self) -> Lookup | None:
        """Return the index, if it has all that this query must cover."""
        if self._lookup is None and not self._shuns_index:
            self._keep_index()
            index = cast("Index | None", self._history.index)
            if index and (keys := index.covering(self._last)):
                self._lookup = Lookup(self._store.query, keys, self._wanted, self._access, self._last)
        return self._lookup

    def still_has(self, lookup: Lookup) -> bool:
        """Return whether a look-up from before a pause is still of use."""
        return (now := self.look()) is not None and now.keys.seal == lookup.keys.seal

    def _keep_index(self) -> None:
        """Without an index, each such query would open the whole history."""
        if (self._wanted.with_person or self._wanted.needs_timeline) and not self._is_impossible:
            from kukuri_sidecar.rooms.history.queries.index import keep_index

            keep_index(self._history, is_timeline=self._wanted.needs_timeline)

    def breathe(self) -> Steps[None]:
        """Pause if a step's worth of work is done."""
        self._require_whole()
        if self._store.work - self._work >= 2 * STEP_ROWS:
            yield from self._pause(0)

    def _pause(self, pause_s: float) -> Steps[None]:
        self._drop_rows()
        yield pause_s
        self._lookup, self._work = None, self._store.work
        self._require_whole()

    def _drop_rows(self) -> None:
        for hit in self._opened:
            hit.found = None
        self._opened = []

    def _sieve(self) -> Sieve | None:
        """Return what spares a search most rows, until the next pause. A folded one needs the index."""
        if not self._wanted.search or self._wanted.with_person:
            return None
        if not self._wanted.folded:
            return lambda contents, _: list(map(self._may_match, contents))
        if not (lookup := self.look()):
            return None
        from kukuri_sidecar.rooms.history.queries.folds import Folds

        return partial(self._sift_folded, Folds(self._history, self._store.query, lookup.keys))

    def _sift_folded(self, folds: Folds, contents: list[bytes], checksums: list[bytes]) -> list[bool]:
        """The words may be in an edit. A damaged row passes, as its edits are not found by its hash."""
        names = list(map(content_hash, contents))
        edited = folds.named_by_edits(names)
        return [
            at in edited or names[at][:8] != checksums[at][:8] or self._may_match(content)
            for at, content in enumerate(contents)
        ]

    def _may_match(self, content: bytes) -> bool:
        """Rule out an envelope whose checksum has not been compared. What may be damaged passes."""
        try:
            envelope = parse_envelope(content)
        except DecodeError:
            return True
        payload = self._access.open(envelope) if envelope else None
        return payload is None or not self._wanted.search or self._wanted.search.may_match(payload)

    def _match(self, row: Row) -> Found | None:
        """Leave the search of a folded query to ``matching``."""
        wanted, envelope = self._wanted, parse_envelope(row.content)
        if envelope is None or not wanted.takes_author(envelope):
            return None
        content = content_of(
            self._access, envelope, with_private=bool(wanted.with_person), with_hidden=wanted.with_hidden
        )
        if not (content and (wanted.selects if wanted.folded else wanted.matches)(content)):
            return None
        is_read = wanted.unread is not None and not self._history.part(ReadMarks).is_unread(
            wanted, content, sort_time_of(row.flags)
        )
        return None if is_read else Found(row, envelope, content)

    def ready(self) -> Steps[None]:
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


def beside(position: bytes, by: int) -> bytes:
    """Return the next position above or below."""
    return min(max(0, int.from_bytes(position) + by), (1 << 8 * len(position)) - 1).to_bytes(len(position))


def _next(matches: Iterator[Hit | float]) -> Steps[Hit | None]:
    for one in matches:
        if isinstance(one, Hit):
            return one
        yield one
    return None
