"""Passes a topic's stored and then its live messages to the host, once each, from a position.

Live messages go in the order of their arrival. Fetched ones arrive newest first, so each burst of them is
sorted by time. A position says how far a cursor is in both, so a replay is free to interleave them.
"""

from __future__ import annotations

from collections import deque
from itertools import accumulate
from typing import TYPE_CHECKING, Literal

import anyio
from msgspec import UNSET, Struct
from msgspec.structs import replace

from kukuri_sidecar.common_types import hex_or_none
from kukuri_sidecar.events import TopicCaughtUpEvent, TopicEntryEvent
from kukuri_sidecar.node.topics.topic import Heard, Topic
from kukuri_sidecar.proto.history.store import END, Row
from kukuri_sidecar.rooms.history.content import Content
from kukuri_sidecar.rooms.history.ledger import HEARD, LATE, PRIVATE, RULED, SORTED
from kukuri_sidecar.rooms.history.opening import content_of
from kukuri_sidecar.rooms.history.places import PLACE_BYTES, PLACED, sort_time_of, turn_of
from kukuri_sidecar.rooms.history.queries.matching import Filter
from kukuri_sidecar.rooms.history.queries.orphans import Orphans
from kukuri_sidecar.rooms.history.queries.query import Query, beside
from kukuri_sidecar.rooms.history.queries.read_marks import ReadMarks
from kukuri_sidecar.rooms.history.queries.targets import Targets
from kukuri_sidecar.rooms.history.timeline.position import Position
from kukuri_sidecar.rooms.history.topic_history import TopicHistory, Watcher
from kukuri_sidecar.wire.envelope import FLAG_LIVE_ONLY, Envelope, parse_envelope
from kukuri_sidecar.wire.hashes import message_id
from kukuri_sidecar.wire.history import TIME_BYTES
from kukuri_sidecar.wire.reconcile import POSITION_BYTES, Kind

if TYPE_CHECKING:
    from kukuri_sidecar.rooms.history.timeline.folded_rows import Folding

STEP_ROWS = 64
SORTED_ROWS = 10_000  # A burst is sorted in portions of this size.
MAX_WAITING_BYTES = 1 << 20  # Live entries beyond this do not wait for a save or for the stored ones.
ENTRY_BYTES = 400  # What a waiting entry takes besides its payload.
PAUSE_S, HOST_POLL_S, SECRET_POLL_S = 0.001, 0.02, 0.25
LAST_ARRIVAL = 10**17  # A position that is made up must not push the numbers beyond what positions can hold.

# The rows that a burst has left, newest first: turn, arrival, and the least arrival up to that row.
Burst = list[tuple[bytes, int, int]]


class Cursor(Struct, eq=False):
    """One reader. Live rows up to ``stored_until`` are read from the store, and later ones wait here."""

    number: int
    name: str | None
    position: Position
    stored_until: int
    waiting: deque[tuple[int, TopicEntryEvent]]  # with their arrival numbers, or 0
    wanted: Filter
    waiting_bytes: int = 0
    burst: Burst | None = None
    awaits_secret: bool = False
    is_announced: bool = False  # The host has heard that it is caught up.
    tied: int = 0  # Of the rows whose change follows ``position.changed``, those up to this one are passed.


class TopicCursors(Watcher):
    """The cursors of one topic, each at the pace of its own reader."""

    def __init__(self, topic: Topic, history: TopicHistory | None) -> None:
        self.cursors: dict[int, Cursor] = {}
        self._topic = topic
        self._topic_hex = topic.topic_id.hex()
        self._context = topic.context
        self._history: TopicHistory | None = None
        # The cursors of many badges pass the same burst together, so within a step they share their reads.
        self._bursts: dict[tuple[int, int, bytes], tuple[int, Burst]] = {}
        self._opened: dict[int, tuple[Row, tuple[TopicEntryEvent, Content] | None] | None] = {}
        self._folding: Folding | None = None
        topic.on_heard.connect(self._heard)
        if history:
            self.watch(history)

    def watch(self, history: TopicHistory) -> None:
        """Read from this history, which a later join may have added."""
        self._history, history.watcher = history, self
        for cursor in self.cursors.values():
            cursor.stored_until = last = history.store.last
            if cursor.position == Position():
                cursor.position = Position(last, last)
            _number_after(history, cursor.position)
        self._book(0.0)

    def add(
        self, number: int, name: str | None, after: Position | None, *, past: bool, wanted: Filter | None
    ) -> Position:
        """Open a cursor, and return its position."""
        history, last = self._history, 0
        if history:
            history.save()
            last = history.store.last
        if after is None:
            burst_from = (
                min(last, history.burst_end) if history and history.last_sorted > history.burst_end else last
            )
            after = Position(last, 0, last, is_past=True) if past and last else Position(last, burst_from)
        if history:
            _number_after(history, after)
        after = replace(after, changed=max(1, after.changed or after.live) if wanted and wanted.folded else 0)
        self.cursors[number] = Cursor(number, name, replace(after), last, deque(), wanted or Filter())
        self._book(0.0)
        return after

    def drain(self, number: int) -> None:
        """Pass on what waits in a cursor that is being replaced, as the next lacks what is not stored."""
        if self._history:
            self._history.save()
        self._pass_waiting(self.cursors[number], is_forced=True)

    def close(self) -> None:
        """Stop listening."""
        self._topic.on_heard.disconnect(self._heard)
        if self._history:
            self._history.watcher = None
        self._context.timer_queue.cancel(self)

    # --- live entries --------------------------------------------------------------------------------------

    def _heard(self, heard: Heard) -> None:
        history, envelope, arrival, flags = self._history, heard.envelope, 0, 0
        if history and envelope:
            row = history.newest
            if row and row.content.endswith(envelope.signature) and not row.flags & SORTED:
                arrival, flags = row.arrival, row.flags
            elif history.holds(envelope.session_key, envelope.seq):
                return  # It comes with its burst, or was retracted.
        content = (
            content_of(self._topic.access, envelope)
            if envelope and heard.is_private
            else Content(heard.payload, envelope)
        )
        if content:
            event = self._event(heard, "message", content, is_stored=bool(arrival))
            self._queue(arrival, _with_place(event, flags), content)

    def retracted(self, row: Row) -> None:
        """Pass a retraction on."""
        if read := self._read(row):
            self._queue(row.arrival, *read, row.flags)

    def erased(self, envelope: Envelope, name: bytes, *, is_private: bool = False) -> None:
        """Pass a message that is being deleted on as a retraction, which is not stored."""
        heard = Heard(name, b"", envelope, envelope.author == self._context.secret.endpoint_id)
        event = self._event(heard, "retraction", Content(b""), is_stored=False)
        for cursor in self.cursors.values():
            if cursor.wanted.with_person or not is_private:
                self._emit(cursor, event)

    def has_room(self) -> bool:
        """Return whether all readers keep up."""
        takes = self._context.host.takes_entries
        return all(takes(self._topic_hex, one.name, False) for one in self.cursors.values())

    def _queue(self, arrival: int, event: TopicEntryEvent, content: Content, flags: int = 0) -> None:
        for cursor in self.cursors.values():
            if cursor.wanted.folded and arrival:
                continue  # It reads the row once the index has it.
            if not self._wants(cursor, event, content, flags):
                self._skip_sorted(cursor.position, arrival)
                continue
            if cursor.wanted.folded:
                if cursor.wanted.finds(content):
                    self._emit(cursor, replace(event, edited=None, reactions=[], changed=False))
                continue
            cursor.waiting.append((arrival, event))
            cursor.waiting_bytes += len(event.payload_b64) + ENTRY_BYTES
            is_full = cursor.waiting_bytes > MAX_WAITING_BYTES
            if is_full or not self._is_behind(cursor):
                self._pass_waiting(cursor, is_forced=is_full)

    def _pass_waiting(self, cursor: Cursor, *, is_forced: bool = False) -> None:
        """Pass the entries that are saved, so that a kill cannot bring them again under a new number."""
        history, position, waiting = self._history, cursor.position, cursor.waiting
        reads_store = position.is_past or position.live < cursor.stored_until
        while waiting and (is_forced or not history or waiting[0][0] <= history.store.tried):
            if waiting[0][0] and not reads_store and self._falls_behind(cursor):
                reads_store = True
                self._book(0.0)
            arrival, event = waiting.popleft()
            cursor.waiting_bytes -= len(event.payload_b64) + ENTRY_BYTES
            if arrival and reads_store:
                cursor.stored_until = arrival
                if not is_forced and waiting and not waiting[0][0]:
                    return  # An entry that is not stored keeps its place behind this one.
                continue
            if arrival:
                position.live = arrival
                self._skip_sorted(position, arrival)
            if not self._is_hidden_since(event):
                self._emit(cursor, event)

    def _is_hidden_since(self, event: TopicEntryEvent) -> bool:
        """The retraction comes with a burst, which may have overtaken the waiting message."""
        if (refused := self._topic.access.refused) and event.kind == "message":
            return bytes.fromhex(event.author or "") in refused
        hidden = self._history.hidden if self._history and event.kind == "message" else ()
        return bool(hidden) and bytes.fromhex(event.person or "") in hidden

    def _skip_sorted(self, position: Position, arrival: int) -> None:
        """Spare the next burst the live rows up to ``arrival``."""
        if self._history and self._history.last_sorted <= position.sorted and not position.until:
            position.sorted = max(position.sorted, arrival)

    def _falls_behind(self, cursor: Cursor) -> bool:
        """Leave entries in the store for a full reader, unless they could expire there without a notice."""
        is_forever = self._history is not None and self._history.store.limits.forever_bytes > 0
        return is_forever and not self._context.host.takes_entries(self._topic_hex, cursor.name, True)

    # --- stored entries ------------------------------------------------------------------------------------

    def wake(self) -> None:
        """Pass on what a save or the end of a burst has made ready."""
        for cursor in self.cursors.values():
            if not self._is_behind(cursor):
                self._pass_waiting(cursor)
        if any(map(self._has_stored, self.cursors.values())):
            self._book(0.0)
        self._announce()

    def _announce(self) -> None:
        """Positions cannot tell the host this, as a cursor also moves over rows that give no entry."""
        level = []
        for cursor in self.cursors.values():
            if self._is_caught_up(cursor):
                level.append(cursor)
            elif not cursor.wanted.folded:  # A folded one falls behind with every message.
                cursor.is_announced = False
        if not all(one.is_announced for one in level):
            for cursor in level:
                cursor.is_announced = True
            self._context.emit(TopicCaughtUpEvent(self._topic_hex, [one.number for one in level]))

    def _is_caught_up(self, cursor: Cursor) -> bool:
        """Return whether it has passed exactly the saved rows, so that all such cursors go on alike."""
        history, position = self._history, cursor.position
        if history is None:
            return True
        if self._has_stored(cursor) or history.last_sorted > history.burst_end:
            return False
        store, waiting = history.store, next((arrival for arrival, _ in cursor.waiting if arrival), None)
        is_ahead = store.tried < min(position.live, store.last)  # A full queue does not wait for the save.
        return not is_ahead and (waiting is None or waiting > store.tried)

    def _has_stored(self, cursor: Cursor) -> bool:
        history, position = self._history, cursor.position
        if history is None:
            return False
        has_burst = position.sorted < min(history.last_sorted, history.burst_end)
        is_unfolded = cursor.wanted.folded and min(position.live, position.changed) < history.store.last
        return bool(position.until) or position.live < cursor.stored_until or has_burst or is_unfolded

    def _is_behind(self, cursor: Cursor) -> bool:
        """Return whether live entries must wait. They do not wait for the bursts of a long fetch."""
        history, position = self._history, cursor.position
        if history is None or not self._has_stored(cursor):
            return False
        return position.is_past or position.live < cursor.stored_until or not history.exchange.is_fetching

    def _book(self, wait_s: float) -> None:
        self._context.timer_queue.set(self, anyio.current_time() + wait_s, self._step)

    def _step(self, _: float) -> None:
        history, is_blocked = self._history, True
        for cursor in self.cursors.values():
            if history and self._has_stored(cursor):
                may_read = self._may_read(cursor, history) and self._may_fold(cursor, history)
                is_blocked = is_blocked and not may_read
                if may_read and history.store.tried >= max(cursor.stored_until, history.burst_end):
                    self._pass_stored(cursor, history)
            if not self._is_behind(cursor):
                self._pass_waiting(cursor)
        self._bursts.clear()
        self._opened.clear()
        if self._folding:
            self._folding.end_step()
        self._announce()
        if behind := list(filter(self._has_stored, self.cursors.values())):
            is_locked = all(one.awaits_secret for one in behind)
            self._book(SECRET_POLL_S if is_locked else HOST_POLL_S if is_blocked else PAUSE_S)

    def _may_read(self, cursor: Cursor, history: TopicHistory) -> bool:
        return history.is_whole and self._context.host.takes_entries(self._topic_hex, cursor.name, False)

    def _may_fold(self, cursor: Cursor, history: TopicHistory) -> bool:
        """Let a folded cursor go as far as the index has come, and return whether that gives it work."""
        if not cursor.wanted.folded:
            return True
        if self._folding is None:
            from kukuri_sidecar.rooms.history.timeline.folded_rows import Folding

            self._folding = Folding(history)
        position, until = cursor.position, self._folding.reach()
        if until < min(history.store.last, max(cursor.stored_until, position.until, history.burst_end)):
            return False
        if position.live >= cursor.stored_until and not self._has_changes(cursor):
            cursor.stored_until = max(cursor.stored_until, until)
        has_burst = position.until or position.sorted < min(history.last_sorted, history.burst_end)
        return bool(has_burst) or position.live < cursor.stored_until or self._has_changes(cursor)

    def _has_changes(self, cursor: Cursor) -> bool:
        """They take turns with the new rows, so that neither can hold up the other for long."""
        can_fold = cursor.wanted.folded and self._folding is not None and self._folding.is_indexed
        return can_fold and cursor.position.changed < cursor.stored_until

    def _pass_changes(self, cursor: Cursor, folding: Folding) -> None:
        position = cursor.position
        changes = folding.changes(position.changed, cursor.tied, cursor.stored_until, STEP_ROWS)
        for stamp, arrival, row in changes or ():
            position.changed, cursor.tied = stamp - 1, arrival
            # A row of a burst that is still to come will be passed as it is then.
            if row and not (row.flags & SORTED and row.arrival > position.sorted):
                self._pass_row(cursor, row, is_changed=True)
        if changes is not None and len(changes) < STEP_ROWS:
            position.changed, cursor.tied = cursor.stored_until, 0

    def _pass_stored(self, cursor: Cursor, history: TopicHistory) -> None:
        """Take one step. A read that has found damage moves nothing, and is repeated after the repair."""
        position = cursor.position
        if position.is_past:
            self._pass_past(cursor, history)
        elif position.live < cursor.stored_until:
            self._pass_live(cursor, history)
        elif self._folding and not position.until and self._has_changes(cursor):
            self._pass_changes(cursor, self._folding)
        else:
            self._pass_fetched(cursor, history)

    def _pass_live(self, cursor: Cursor, history: TopicHistory) -> None:
        position = cursor.position
        rows = history.store.arrived(position.live, cursor.stored_until, STEP_ROWS)
        for row in rows if history.is_whole else ():
            is_live = not row.flags & (SORTED | HEARD)
            if is_live and _is_burst_first(cursor, history, row):
                self._pass_fetched(cursor, history, before=row)
                return
            if self._stops_at(row, cursor, history):
                return
            position.live = row.arrival
            if is_live:
                self._skip_sorted(position, row.arrival)
                self._pass_row(cursor, row)
        if not rows and history.is_whole:
            position.live = cursor.stored_until

    def _pass_fetched(self, cursor: Cursor, history: TopicHistory, before: Row | None = None) -> None:
        if cursor.burst is None:
            self._begin_burst(cursor, history)
        else:
            self._pass_burst(cursor, cursor.burst, history, before)

    def _pass_past(self, cursor: Cursor, history: TopicHistory) -> None:
        position = cursor.position
        # The index would leap over the locked rows for which we wait.
        wanted = Filter() if history.index and self._is_newest_locked(history) else cursor.wanted
        low = max(position.at + b"\0", wanted.since_ms.to_bytes(TIME_BYTES))
        query = Query(history, wanted, until=position.until)
        rows, edge = query.step(low, END, STEP_ROWS, ascending=True, by_turns=True)
        if not history.is_whole:
            return
        for row in rows:
            if self._stops_at(row, cursor, history):
                return
            position.at = turn_of(row.position, row.flags)
            if row.arrival <= position.until and not self._is_hidden(row):
                self._pass_row(cursor, row)
        if edge == END:
            _end_burst(cursor)
        elif len(edge) < POSITION_BYTES:
            size = PLACE_BYTES if history.store.places.are_used else POSITION_BYTES
            position.at = beside(edge.ljust(size, b"\0"), -1)
        else:
            position.at = edge[:-1]

    def _begin_burst(self, cursor: Cursor, history: TopicHistory) -> None:
        position = cursor.position
        key = (position.sorted, position.until, position.at)
        if key not in self._bursts:
            stubs = history.store.stubs(position.sorted, position.until or history.burst_end, SORTED_ROWS)
            until = position.until or (stubs[-1][0] if stubs else history.burst_end)
            turns = ((turn_of(at, flags), arrival) for arrival, flags, at in stubs if flags & SORTED)
            rows = sorted((one for one in turns if one[0] > position.at), reverse=True)
            firsts = accumulate((arrival for _, arrival in rows), min)
            self._bursts[key] = until, [(*row, first) for row, first in zip(rows, firsts, strict=True)]
        if history.is_whole:
            position.until, cursor.burst = self._bursts[key][0], self._bursts[key][1][:]

    def _pass_burst(self, cursor: Cursor, burst: Burst, history: TopicHistory, before: Row | None) -> None:
        start = history.store.start()
        if burst and burst[-1][1] not in self._opened:
            self._opened.clear()
        for _ in range(STEP_ROWS):
            if not burst:
                _end_burst(cursor)
                return
            if before and not _is_burst_first(cursor, history, before):
                return
            at, arrival, _ = burst[-1]
            if arrival not in self._opened:
                rows = history.store.arrived(arrival - 1, arrival, 1)
                if not history.is_whole:
                    return
                self._opened[arrival] = (rows[0], self._read(rows[0])) if rows else None
            row, read = self._opened[arrival] or (None, None)
            if row and (read is None or self._wants(cursor, *read, row.flags)):
                if not self._may_read(cursor, history) or self._stops_at(row, cursor, history):
                    return
                cursor.position.at = at
                if read and row.kind == Kind.MESSAGE and row.position >= start:
                    self._emit_row(cursor, row, *read)
            else:
                cursor.position.at, cursor.awaits_secret = at, False
            burst.pop()

    def _stops_at(self, row: Row, cursor: Cursor, history: TopicHistory) -> bool:
        """Wait for a row's secret. As that may be lost for good, it must not hold up newer messages."""
        cursor.awaits_secret = self._is_locked(row) and not cursor.waiting and self._is_newest_locked(history)
        return cursor.awaits_secret

    def _is_newest_locked(self, history: TopicHistory) -> bool:
        return all(map(self._is_locked, history.store.rows(Kind.MESSAGE, b"", END, 1)))

    def _is_locked(self, row: Row) -> bool:
        envelope = parse_envelope(row.content) if self._topic.access.has_persons else None
        return envelope is not None and self._topic.access.is_locked(envelope)

    def _is_hidden(self, row: Row) -> bool:
        """Of the hidden messages, only those that a sweep has found can have been passed before."""
        envelope = parse_envelope(row.content) if row.flags & RULED else None
        return envelope is not None and self._topic.access.hides(envelope)

    def _pass_row(self, cursor: Cursor, row: Row, *, is_changed: bool = False) -> None:
        if (read := self._read(row)) and self._wants(cursor, *read, row.flags):
            self._emit_row(cursor, row, *read, is_changed=is_changed)

    def _emit_row(
        self, cursor: Cursor, row: Row, event: TopicEntryEvent, content: Content, *, is_changed: bool = False
    ) -> None:
        if not (cursor.wanted.folded and self._folding and event.kind == "message"):
            return self._emit(cursor, event)
        payload, edited, reactions = self._folding.of(row, content, cursor.wanted.muted_reactions)
        if cursor.wanted.finds(Content(payload) if edited else content):
            folded = replace(
                event, payload_b64=payload, edited=edited, reactions=reactions, changed=is_changed
            )
            self._emit(cursor, folded)
        return None

    def _wants(self, cursor: Cursor, event: TopicEntryEvent, content: Content, flags: int) -> bool:
        """A retracted message is erased, so nothing tells whether it had matched."""
        wanted = cursor.wanted
        if flags & PRIVATE or (event.kind == "retraction" and content.other_person):
            return bool(wanted.with_person)
        if event.kind == "retraction":
            return True
        sort_ms = None if event.sort_time_ms is UNSET else event.sort_time_ms
        if wanted.has_times:
            time_ms = event.author_time_ms if sort_ms is None else sort_ms
            if time_ms is None or not wanted.takes_time(time_ms):
                return False
        # A folded row is searched later, with its present content.
        if not (wanted.selects if wanted.folded else wanted.matches)(content):
            return False
        if not wanted.folded and self._history and self._history.part(Orphans).has(content):
            return False
        expires = self._history if self._history and self._history.expiring else None
        if not wanted.folded and expires and expires.part(Targets).lacks(content, may_wait=True):
            return False
        return (
            wanted.unread is None
            or not self._history
            or self._history.part(ReadMarks).is_unread(wanted, content, sort_ms)
        )

    # --- events --------------------------------------------------------------------------------------------

    def _read(self, row: Row) -> tuple[TopicEntryEvent, Content] | None:
        envelope, is_gone = parse_envelope(row.content), row.kind == Kind.RETRACTION or self._is_hidden(row)
        if (
            envelope is None
            or (content := content_of(self._topic.access, envelope, with_hidden=is_gone)) is None
        ):
            return None
        is_own = envelope.author == self._context.secret.endpoint_id
        if is_gone:
            name = content.payload if row.kind == Kind.RETRACTION else message_id(row.content)
            heard = Heard(name, b"", envelope, is_own)
            return self._event(heard, "retraction", content, is_stored=True), content
        heard = Heard(message_id(row.content), content.payload, envelope, is_own, bool(row.flags & LATE))
        return _with_place(self._event(heard, "message", content, is_stored=True), row.flags), content

    def _event(
        self, heard: Heard, kind: Literal["message", "retraction"], content: Content, *, is_stored: bool
    ) -> TopicEntryEvent:
        envelope = heard.envelope
        return TopicEntryEvent(
            topic_id=self._topic_hex,
            cursor=0,
            position="",
            kind=kind,
            message_id=heard.message_id.hex(),
            payload_b64=heard.payload,
            author=envelope.author.hex() if envelope else None,
            author_session=envelope.session if envelope else None,
            author_seq=envelope.seq if envelope else None,
            author_time_ms=envelope.ts_ms if envelope else None,
            own=heard.is_own,
            late=heard.is_late,
            stored=is_stored,
            delivered_from=heard.sender.hex() if heard.sender else None,
            round=heard.round,
            person=hex_or_none(envelope.person) if envelope else None,
            keep=not (envelope and envelope.flags & FLAG_LIVE_ONLY),
            cursor_name=None,
            to_person=hex_or_none(content.to_person),
            delivery=None,
            other_person=hex_or_none(content.other_person),
        )

    def _emit(self, cursor: Cursor, event: TopicEntryEvent) -> None:
        # The mark is read only now, as it may have changed while the event waited.
        if event.own and event.stored and event.kind == "message" and self._history:
            number = self._context.secret.endpoint_id, event.author_session or 0, event.author_seq or 0
            event = replace(event, delivery=self._history.marks.of(*number))
        permanent = self._is_permanent(event) or UNSET
        position = str(cursor.position)
        self._context.emit(
            replace(
                event, cursor=cursor.number, cursor_name=cursor.name, position=position, permanent=permanent
            )
        )

    def _is_permanent(self, event: TopicEntryEvent) -> bool:
        history = self._history
        if not (history and history.saver and event.stored and event.kind == "message"):
            return False
        store = history.store
        if not store.limits.forever_bytes or store.totals.rolling_count or not store.is_writable:
            return False
        session, seq = event.author_session or 0, event.author_seq or 0
        return bytes.fromhex(event.author or "") + session.to_bytes(4) + seq.to_bytes(4) not in store.unsaved


def _with_place(event: TopicEntryEvent, flags: int) -> TopicEntryEvent:
    return replace(event, sort_time_ms=sort_time_of(flags)) if flags & PLACED else event


def _number_after(history: TopicHistory, position: Position) -> None:
    """Keep new rows behind a position, which may stem from rows that a restored backup lacks."""
    history.store.number_after(
        min(LAST_ARRIVAL, max(position.live, position.sorted, position.until, position.changed))
    )


def _is_burst_first(cursor: Cursor, history: TopicHistory, live: Row) -> bool:
    """Return whether a stored live row must wait for the next step of a burst.

    It waits for the fetched rows that arrived before it. As a fetch goes back in time, it also waits for
    the older ones that arrived later, which those may refer to.
    """
    position = cursor.position
    if cursor.wanted.folded and history.exchange.is_fetching:
        return (
            False  # It reads even the newest rows from the store, and these must not wait for a long fetch.
        )
    if cursor.burst is None:
        last = position.until or min(history.last_sorted, history.burst_end)
        return position.sorted < min(last, live.arrival - 1)
    if not cursor.burst:
        return True  # Another may follow it.
    at, arrival, first = cursor.burst[-1]
    return arrival < live.arrival or (first < live.arrival and at < turn_of(live.position, live.flags))


def _end_burst(cursor: Cursor) -> None:
    position = cursor.position
    position.sorted, position.until, position.at, position.is_past = position.until, 0, b"", False
    cursor.burst = None
