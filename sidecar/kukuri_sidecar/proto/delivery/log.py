"""The state and the recent messages of each author's session, with one memory limit for all topics."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import chain, islice
from math import inf

from msgspec import Struct, field

from kukuri_sidecar.bounded_map import BoundedMap
from kukuri_sidecar.proto.delivery.number_set import NumberSet
from kukuri_sidecar.wire.ids import ID_BYTES, EndpointId, TopicId

MAX_LOG_BYTES = 16 << 20
ENTRY_BYTES = 250  # Measured memory overhead of one logged message.
KEEP_S = 120.0
SWEEP_S = 10.0
# Finding the largest session takes a scan, so each eviction frees at least this much.
EVICTED_BYTES = 128 << 10
MAX_SESSIONS = 10_000
# Sessions without an accepted message have a table of their own, so that lies cannot evict real sessions.
MAX_UNPROVEN_SESSIONS = 2_000
MAX_DOUBTED_BYTES = 2 << 20
MAX_MARKS = 16
MARK_S = 0.1


class Logged(Struct, gc=False):
    """A verified envelope. ``round`` is None if it did not come by gossip."""

    content: bytes
    at: float
    sender: EndpointId
    round: int | None
    is_for_neighbors: bool = False
    is_late: bool = False
    id: bytes = b""  # The message id, if it is at hand and has not been released to save memory.
    offset: int = 0  # The session's ``total_bytes`` before this message.
    is_stored: bool = False  # Whether cursors will read it from the history.


class Session(Struct, eq=False):
    """One series of numbered messages: an author's process in one topic."""

    topic_id: TopicId
    key: bytes  # The author's id and the session id.
    known_from: float = -inf  # Earlier messages may have been delivered before we forgot the session.
    keep: bool = True
    is_own: bool = False
    is_logged: bool = False  # Whether the author logs its messages and reports its progress.
    messages: dict[int, Logged] = field(default_factory=dict)
    size_bytes: int = 0
    total_bytes: int = 0
    delivered: NumberSet = field(default_factory=NumberSet)
    # The numbers that our history has fetched ahead of the cursor: perhaps stored, but not delivered yet.
    fetched: NumberSet = field(default_factory=NumberSet)
    heard_at: float = -inf
    upstream: EndpointId | None = None  # The neighbour that brought the latest message.
    offset_ms: int | None = None  # The lead of the author's clock over ours, once a message is accepted.
    checked_at: float = -inf  # When we last asked for the author's clock.

    top: int = 0  # The highest accepted number.
    start: int = 0  # The first number that is due to our application; 0 until we know it.
    next: int = 0  # The number that our application gets next; 0 until we know ``start``.
    first_live: float = inf  # The lowest number that came with a fitting timestamp.
    refused: int = 0  # The highest number that was refused for its timestamp.
    first_claimed: int = 0  # The lowest number that a neighbour says is due to us.
    top_claimed: int = 0  # The highest number that a neighbour says exists.
    reported: int = 0  # The end of the latest gap that we reported on a neighbour's word.
    reported_at: float = -inf
    # A number above ``top`` that we will not fetch, but pass on for members who may be owed it.
    hearsay: int = 0
    hearsay_at: float = -inf
    left_at: int = 0  # The highest number that we had when we last left the topic.
    has_lost: bool = False  # Whether the memory limit has evicted a message before its delivery.
    is_throttled: bool = False  # While the author exceeds its rate, only repair supplies its messages.
    moved_at: float = -inf
    # Earlier values of (``moved_at``, ``next``), the denser the more recent.
    marks: list[tuple[float, int]] = field(default_factory=list)

    @property
    def author(self) -> EndpointId:
        """The author's endpoint id."""
        return EndpointId(self.key[:ID_BYTES])

    @property
    def needed_from(self) -> int:
        """The lowest number that we may still get."""
        return self.hearsay + 1 if self.hearsay and not 0 < self.next <= self.top else self.next

    def move(self, number: int, now: float) -> None:
        """Set ``next``, and remember roughly when it had its previous value."""
        marks = self.marks
        if self.moved_at > -inf and (not marks or now >= marks[-1][0] + MARK_S):
            marks.append((self.moved_at, self.next))
            if len(marks) > MAX_MARKS:
                del marks[min(range(1, MAX_MARKS), key=lambda index: _spacing(marks, index, now))]
        self.next, self.moved_at = number, now

    def next_at(self, moment: float) -> int:
        """Return a number that ``next`` had reached before ``moment``, or 0 if we know of none."""
        if -inf < self.moved_at < moment:
            return self.next
        return max((number for at, number in self.marks if at < moment), default=0)


def _spacing(marks: list[tuple[float, int]], index: int, now: float) -> float:
    return (marks[index + 1][0] - marks[index - 1][0]) / (now - marks[index][0] + MARK_S)


class Log:
    """All sessions of all topics. When memory is short, the largest session loses its oldest messages."""

    def __init__(self) -> None:
        # Both tables are in the order of last use. Key: topic id and session key.
        self._proven: dict[bytes, Session] = {}
        self._unproven: BoundedMap[bytes, Session] = BoundedMap(MAX_UNPROVEN_SESSIONS)
        self._holding: dict[Session, None] = {}
        self.size_bytes = 0
        # A session of this size is safe from eviction at the present load.
        self.share_bytes = MAX_LOG_BYTES
        self.forgot_at = -inf  # When the last session that we have forgotten was last heard.
        self.doubted_bytes = 0  # The size of the messages that wait for their author's clock.
        self.accepted = 0  # Counts the valid messages of others.
        self.due = inf

    def fill(self) -> dict[str, tuple[int, int]]:
        """Return (current usage, maximum) for each limit."""
        return {
            "log_bytes": (self.size_bytes, MAX_LOG_BYTES),
            "doubted_bytes": (self.doubted_bytes, MAX_DOUBTED_BYTES),
            "author_sessions": (len(self._proven), MAX_SESSIONS),
            "unproven_sessions": (len(self._unproven), MAX_UNPROVEN_SESSIONS),
        }

    def find(self, topic_id: TopicId, key: bytes) -> Session | None:
        """Return a known session."""
        name = topic_id + key
        return self._proven.get(name) or self._unproven.get(name)

    def session(self, topic_id: TopicId, key: bytes) -> Session:
        """Return a session, which is created if it is unknown."""
        if session := self.find(topic_id, key):
            return session
        return self._unproven.add(topic_id + key, Session(topic_id, key, self.forgot_at))

    def of_topic(self, topic_id: TopicId) -> Iterator[Session]:
        """Yield a topic's sessions, those with the most recent messages first."""
        sessions = chain(reversed(self._proven.values()), reversed(self._unproven.values()))
        return (session for session in sessions if session.topic_id == topic_id)

    def touch(self, session: Session, now: float) -> None:
        """Note that a message of the session was accepted."""
        name = session.topic_id + session.key
        session.heard_at = now
        if self._proven.pop(name, None) is None:
            self._unproven.pop(name, None)
            if len(self._proven) >= MAX_SESSIONS:
                oldest = self._proven.pop(next(iter(self._proven)))
                self.forgot_at = oldest.heard_at
                self._drop(oldest, list(oldest.messages))
        self._proven[name] = session

    def add(self, session: Session, number: int, message: Logged) -> None:
        """Keep a message, and evict others if the log is full."""
        size = len(message.content) + ENTRY_BYTES
        if not session.messages:
            self._holding[session] = None
            self.due = min(self.due, message.at + KEEP_S)
        session.messages[number] = message
        message.offset = session.total_bytes
        session.total_bytes += size
        session.size_bytes += size
        self.size_bytes += size
        if number > session.top:
            session.top, session.hearsay = number, 0
        if self.size_bytes > MAX_LOG_BYTES:
            self._evict()

    def leave(self, topic_id: TopicId) -> None:
        """Drop a topic's messages and cursors, but remember what was delivered, against replays."""
        for table in (self._proven, self._unproven):
            for name, old in table.items():
                if old.topic_id == topic_id:
                    self._drop(old, list(old.messages))
                    table[name] = new = Session(
                        topic_id, old.key, old.known_from, is_own=old.is_own, delivered=old.delivered
                    )
                    new.heard_at = old.heard_at
                    new.left_at = max(old.left_at, old.top, old.delivered.highest)

    def on_deadline(self, now: float) -> None:
        """Drop the delivered messages that are older than ``KEEP_S``."""
        for session in list(self._holding):
            old = []
            for number, message in session.messages.items():
                if now < message.at + KEEP_S:
                    break
                if number < session.next:
                    old.append(number)
            self._drop(session, old)
        if self.size_bytes < MAX_LOG_BYTES // 2:
            self.share_bytes = MAX_LOG_BYTES
        self.due = now + SWEEP_S if self._holding else inf

    def _evict(self) -> None:
        by_size = sorted(self._holding, key=lambda session: session.size_bytes, reverse=True)
        self.share_bytes = by_size[0].size_bytes
        for session in by_size:
            excess = self.size_bytes - MAX_LOG_BYTES + EVICTED_BYTES
            if excess <= 0:
                return
            count = 0
            for message in session.messages.values():
                count, excess = count + 1, excess - len(message.content) - ENTRY_BYTES
                if excess <= 0:
                    break
            numbers = list(islice(session.messages, count))
            session.has_lost |= max(numbers) >= session.next
            self._drop(session, numbers)

    def _drop(self, session: Session, numbers: list[int]) -> None:
        size = sum(len(session.messages.pop(number).content) + ENTRY_BYTES for number in numbers)
        session.size_bytes -= size
        self.size_bytes -= size
        if not session.messages:
            session.messages.clear()  # This frees the hash table, which ``pop`` does not.
            self._holding.pop(session, None)
