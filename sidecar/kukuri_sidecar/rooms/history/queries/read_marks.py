"""What the user has read of one history. The marks are in its file, and ``mark_sharing`` passes them on."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from math import inf
from typing import NamedTuple

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.errors import LimitReached, SidecarError
from kukuri_sidecar.events import TopicMarkedEvent
from kukuri_sidecar.proto.history.store import END
from kukuri_sidecar.rooms.history.content import Content, term_of
from kukuri_sidecar.rooms.history.files import COVERED, DATES, MARK, MAX_READ_MARKS
from kukuri_sidecar.rooms.history.queries.index_lookup import Lookup
from kukuri_sidecar.rooms.history.queries.mark_sharing import MarkSharing
from kukuri_sidecar.rooms.history.queries.matching import Filter
from kukuri_sidecar.rooms.history.queries.packed_mark import PackedMark
from kukuri_sidecar.rooms.history.steps import Steps
from kukuri_sidecar.rooms.history.topic_history import TopicHistory
from kukuri_sidecar.wire.history import numbering_of, time_of
from kukuri_sidecar.wire.read_mark import NAME_BYTES, ReadMark, decode_mark, encode_whole
from kukuri_sidecar.wire.reconcile import POSITION_BYTES

STEP_SESSIONS = STEP_ROWS = 512
MAX_CACHED_BYTES = 3_000_000  # A count can name 256 marks, and the largest takes 8.5 kB.
MAX_QUESTIONS = 1_024
MAX_PLACES = 16  # These are the lists through which the user is scrolling.
NEAR_ROWS = 256  # A mark that moves in small steps notes what it covers once fewer messages follow it.
_LATEST = (1 << 62, b"")

Session = tuple[int, bytes, int]
"""A source's latest date, its name, and its highest number."""

_Arrived = tuple[int, int, bytes, int]  # A row of ``Lookup.arrived``.


class _Place(NamedTuple):
    """A mark covers the entries that are sorted up to ``position`` and had come by the number ``arrival``."""

    position: bytes
    arrival: int
    revision: int


class ReadMarks:
    """A mark has a name, and for private messages also a person, or True for all of them."""

    def __init__(self, history: TopicHistory) -> None:
        self._history, self._store, self._context = history, history.store, history.topic.context
        self._cached: dict[tuple[str, bytes | bool], PackedMark] = {}
        self._cached_bytes = 0
        # Up to this arrival number, an earlier question has found nothing unread from this time on.
        self._read_until: dict[object, tuple[int, int]] = {}
        self._places = BoundedMap[bytes, _Place](MAX_PLACES)
        self.sharing = MarkSharing(history, self._load, self._changed)

    def is_unread(self, wanted: Filter, content: Content, sort_ms: int | None) -> bool:
        """Apply the filter ``unread``. ``sort_ms`` is the time of a placed message."""
        envelope, name = content.envelope, wanted.unread
        if envelope is None or name is None or self._history.ours.wrote(envelope):
            return False
        name = name if isinstance(name, str) else name[term_of(content.field(wanted.by or ""))]
        time_ms = envelope.ts_ms if sort_ms is None else sort_ms
        person, message = content.other_person or False, (envelope.session_key, envelope.seq, time_ms)
        return all(mark.is_unread(*message) for mark in self._applying(name, person))

    def stamp(self, wanted: Filter, name: str) -> int:
        """Return a hash of the marks that ``unread_rows`` applies."""
        persons = self._persons(wanted)
        return hash(tuple((one, mark.stamp) for one in persons for mark in self._applying(name, one)))

    def unread_rows(
        self, lookup: Lookup, wanted: Filter, name: str, start_ms: int, since: int = 0
    ) -> Iterator[list[tuple[int, int]]]:
        """Yield time and arrival number of the unread messages that came after ``since``, in batches."""
        basis = (self._history.topic.access.secret_count, self._store.revisions.voided)
        for person in self._persons(wanted):
            marks = self._applying(name, person)
            narrowed = lookup.with_person(person) if isinstance(person, bytes) else lookup
            question = (name, person, basis, hash(narrowed.question))
            read_until, from_ms = self._read_until.get(question, (0, 0))
            after = max(since, read_until if from_ms <= start_ms else 0, *(mark.covered for mark in marks))
            first_unread: float = inf
            for found in narrowed.arrived(after, max(start_ms - 1, *(mark.floor_ms for mark in marks))):
                rows = found
                for mark in marks:
                    rows = [row for row in rows if mark.is_unread(row[2], row[3], row[1])]
                if rows and self._store.places.are_used:  # The index knows only their later dates.
                    rows = self._unread_at_places(rows, marks)
                unread = [(time_ms, at) for at, time_ms, _, _ in rows]
                del found, rows  # All rooms may be counted at once, and pause here.
                first_unread = min(first_unread, unread[0][1]) if unread else first_unread
                yield unread
            if len(self._read_until) >= MAX_QUESTIONS:
                self._read_until.clear()
            if self._history.is_whole and not since:
                self._read_until[question] = int(min(lookup.until, first_unread - 1)), start_ms

    def _unread_at_places(self, rows: list[_Arrived], marks: list[PackedMark]) -> list[_Arrived]:
        times = self._store.places.sort_times([row[0] for row in rows])
        return [
            row
            for row in rows
            if row[0] not in times or all(mark.is_unread(row[2], row[3], times[row[0]]) for mark in marks)
        ]

    def mark(self, name: str, person: bytes | bool, up_to: bytes = END) -> Steps[None]:
        """Cover the saved messages up to a place. Raises LimitReached, and why we are not in the group."""
        key, store, notes = self._key(name, person), self._store, self._store.notes
        if notes.get(MARK + key) is None and len(notes.below(MARK, MAX_READ_MARKS)) >= MAX_READ_MARKS:
            text = "this topic has too many read marks: use the same names again"
            raise LimitReached(text, limit="read_marks", max=MAX_READ_MARKS, retry_at_ms=None)
        known, place = self._get(name, person), _Place(up_to, store.totals.last, store.revisions.number)
        if (seen := self._seen_since(self._places.get(key), up_to, known)) is not None:
            covered = store.arrived_before(up_to, NEAR_ROWS)
        else:
            covered = store.arrived_before(up_to)
            seen = yield from self._seen(up_to, known)
        before = self._load(key, is_shared=not person)
        after = before.merged(seen).trimmed(self._context.wall_ms())
        # Later calls look only beyond this number, so it also moves if another device has marked first.
        has_grown = self._history.is_whole and covered.to_bytes(8) > (notes.get(COVERED + key) or bytes(8))
        if has_grown:
            notes.unsaved[COVERED + key] = covered.to_bytes(8)
        if (has_grown or after != before) and (stale := self._cached.pop((name, person), None)):
            self._cached_bytes -= stale.size_bytes
        if self._history.is_whole and up_to != END:
            self._places.renew(key, place)
        if after != before:
            self._save(key, after)
            if not person:
                self.sharing.send(key)
            self._tell_host()

    def _seen_since(self, last: _Place | None, up_to: bytes, known: PackedMark) -> ReadMark | None:
        """Return what a mark gains by a short way from its last place, or None if the way is long."""
        if last is None or not self._store.revisions.holds(last.revision):
            return None
        if (positions := self._store.positions_since(last.position, last.arrival, up_to, STEP_ROWS)) is None:
            return None
        found: dict[bytes, tuple[int, int]] = {}
        for position in sorted(positions):
            (source, seq), time_ms = numbering_of(position[-POSITION_BYTES:]), time_of(position)
            if known.is_unread(source, seq, time_ms):
                name = source[-NAME_BYTES:]
                found[name] = max(seq, found.get(name, (0, 0))[0]), time_ms
        return ReadMark(0, found)

    def _seen(self, up_to: bytes, known: PackedMark) -> Steps[ReadMark]:
        """A session's dates need not rise, as its author's clock may have been corrected."""
        mark, until_ms = ReadMark(), time_of(up_to) if up_to != END else _LATEST[0]
        if self._store.places.are_used:  # A date in the future would hold a session in the mark for good.
            until_ms = min(until_ms, self._context.wall_ms())
        batches = (yield from self._sessions_since(known.covered)) if known.covered else self._sessions()
        for sessions in batches:
            found = {}
            for time_ms, source, high in sessions:
                if not known.is_unread(source, high, time_ms):
                    continue
                read = (
                    (high, time_ms) if time_ms < until_ms else (yield from self._last_by(source, high, up_to))
                )
                if read[0]:
                    found[source[-NAME_BYTES:]] = read
            mark = mark.merged(ReadMark(0, found)).trimmed(self._context.wall_ms())
            if max(mark.floor_ms, known.floor_ms) >= sessions[-1][0]:
                break
            if len(sessions) == STEP_SESSIONS:
                yield 0
        return mark

    def _last_by(self, source: bytes, high: int, up_to: bytes) -> Steps[tuple[int, int]]:
        limit = 8
        while high > 0 and (positions := self._store.positions(source, high, limit)):
            for position in positions:
                if position <= up_to:
                    return numbering_of(position)[1], time_of(position)
            if limit == STEP_ROWS:
                yield 0
            high, limit = numbering_of(positions[-1])[1] - 1, STEP_ROWS
        return 0, 0

    def _sessions(self) -> Iterator[list[Session]]:
        after = _LATEST
        while sessions := self._store.sessions(after, STEP_SESSIONS):
            yield sessions
            after = sessions[-1][:2]

    def _sessions_since(self, arrival: int) -> Steps[Iterator[list[Session]]]:
        """Return those of ``_sessions`` that have an entry with a higher arrival number."""
        found: dict[bytes, Session] = {}
        while arrival:
            sessions, arrival = self._store.sessions_since(arrival, STEP_ROWS)
            found |= {one[1]: one for one in sessions}
            if arrival:
                yield 0
        latest = sorted(found.values(), reverse=True)
        return (latest[at : at + STEP_SESSIONS] for at in range(0, len(latest), STEP_SESSIONS))

    def _persons(self, wanted: Filter) -> Iterable[bytes | bool]:
        return self._history.topic.access.persons() if wanted.with_person is True else [wanted.with_person]

    def _applying(self, name: str, person: bytes | bool) -> list[PackedMark]:
        return [self._get(name, one) for one in ((person, True) if isinstance(person, bytes) else (person,))]

    def _get(self, name: str, person: bytes | bool) -> PackedMark:
        if (known := self._cached.get((name, person))) is not None:
            return known
        try:
            key = self._key(name, person)
        except SidecarError:  # The group's first secret has not come yet.
            return PackedMark(ReadMark())
        covered = int.from_bytes(self._store.notes.get(COVERED + key) or b"")
        mark = PackedMark(self._load(key, is_shared=not person), covered)
        if self._cached_bytes + mark.size_bytes > MAX_CACHED_BYTES:
            self._cached, self._cached_bytes = {}, 0
        if self._history.is_whole and self.sharing.is_whole:
            self._cached[name, person] = mark
            self._cached_bytes += mark.size_bytes
        return mark

    def _save(self, key: bytes, mark: ReadMark) -> None:
        notes = self._store.notes
        notes.unsaved[MARK + key], dates = encode_whole(mark)
        if dates:
            notes.unsaved[DATES + key] = dates

    def _load(self, key: bytes, *, is_shared: bool = True) -> ReadMark:
        """Take over what other devices have read, so that a restore of one of them undoes nothing."""
        notes, now_ms = self._store.notes, self._context.wall_ms()
        mark = own = decode_mark(notes.get(MARK + key) or b"", notes.get(DATES + key), now_ms=now_ms)
        for shared in self.sharing.written(key) if is_shared else ():
            mark = mark.merged(shared)
        if (mark := mark.trimmed(now_ms)) != own:
            self._save(key, mark)
            self._history.save()
        return mark

    def _key(self, name: str, person: bytes | bool) -> bytes:
        """Hash the name, as the file must not show with whom we talk."""
        whom = person if isinstance(person, bytes) else bytes([person]) * 32
        return self._history.topic.access.tag(b"\0mark" + whom + name.encode("utf-8", "surrogatepass"))[:16]

    def _changed(self) -> None:
        self._cached, self._cached_bytes = {}, 0
        self._tell_host()

    def _tell_host(self) -> None:
        self._context.emit(TopicMarkedEvent(self._history.topic.topic_id.hex()))
